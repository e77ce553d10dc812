#!/bin/sh
# Compares builds of netbelt with each other. The first build is the reference, and its tools generate the load for all builds.
# Usage: benches/compare.sh DIR DIR...     (each DIR contains the tools of one build; name the first DIR twice to see the noise)
# Environment: ROUNDS (15); LOADS (raft replica echo pool netsim); BENCH_DIR, the directory for the data (default: target).
# With a directory in memory, the writes vary less and depend more on the build.
set -eu

name=compare.sh
root=$(cd "$(dirname "$0")/.." && pwd)
export build_profile=dist
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
[ $# -ge 2 ] || fail "name at least two directories with tools: benches/compare.sh DIR DIR..."
need jq curl
reference=$1
loads=${LOADS:-raft replica echo pool netsim}
case $loads in *replica*) find_load ;; esac
mkdir -p "${BENCH_DIR:-$root/target}"
dir=$(mktemp -d "${BENCH_DIR:-$root/target}/compare.XXXXXX")
pids=''
stop_servers() {
    # shellcheck disable=SC2086  # one word for each process
    [ -z "$pids" ] || { kill $pids && wait $pids; } 2>/dev/null || true
    pids=''
    rm -rf "$dir/data"
    sync -f "$dir"
}
clean() {
    stop_servers
    rm -rf "$dir"
}
end_with clean

# record LOAD RATE: stores the operations per second of the current build in the current round.
record() {
    [ -n "$2" ] || fail "$1 failed with $bin"
    printf '%s\t%s\t%s\t%s\n' "$1" "$build" "$round" "$2" >>"$dir/rates"
}
rate() { jq "select(.event == \"summary\" and .errors == 0) | .$1"; }
# Each start has new ports, because the system may keep the previous ones for a while.
port=$((20000 + $$ % 5000))
addr() { echo "127.0.0.1:$((port + $1))"; }
# start_cluster TOOL NODES
start_cluster() {
    port=$((port + 3))
    for node in $(seq "$2"); do
        peers=$(for other in $(seq "$2"); do [ "$other" = "$node" ] || echo "--peer n$other=$(addr "$other")"; done)
        # shellcheck disable=SC2086  # several options
        "$bin/$1" -q --id "n$node" --listen "$(addr "$node")" $peers --data-dir "$dir/data/n$node" >/dev/null &
        pids="$pids $!"
    done
    for node in $(seq "$2"); do
        within 200 curl -sf "http://$(addr "$node")/readyz" || fail "$bin/$1 is not ready"
    done
}
# per_second COUNT COMMAND...: divides COUNT by the duration of the command.
per_second() {
    count=$1 began=$(date +%s%N)
    shift
    "$@" >/dev/null 2>&1 && echo $((count * 1000000000 / (($(date +%s%N) - began) / 1000))) | awk '{ print $1 / 1000 }'
}

measure_raft() {
    start_cluster raft-node 3
    for load in writes:0 reads:1; do
        for clients in 1 64; do
            record "raft-node, ${load%:*}, clients: $clients" "$("$reference/raft-ctl" --nodes "$(addr 1),$(addr 2),$(addr 3)" bench \
                --json --clients $clients --reads "${load#*:}" --value 256 --warm-up 100ms --duration 700ms | rate ops_per_s)"
        done
    done
}
measure_replica() {
    start_cluster replica-node 2
    for clients in 1 64; do
        record "replica-node, writes, clients: $clients" "$("$WRITE_LOAD" replica "$(addr 1)" $clients 1 256 | cut -f 1)"
    done
}
measure_echo() {
    port=$((port + 3))
    "$bin/tcp-echo" serve -q --listen "$(addr 1)" >/dev/null &
    pids=$!
    eventually "$reference/tcp-echo" send "$(addr 1)" x || fail "$bin/tcp-echo is not ready"
    for conns in 1 64; do
        record "tcp-echo, connections: $conns" "$("$reference/tcp-echo" bench "$(addr 1)" --json --conns $conns --size 64 \
            --warm-up 100ms --duration 700ms | rate msgs_per_s)"
    done
}
measure_pool() { record "worker-pool" "$(seq 2000 | per_second 2000 "$bin/worker-pool" -j 2 -- true)"; }
# This compares speeds only if the builds simulate about the same number of events for a seed.
measure_netsim() { record "netsim raft" "$(per_second 50 "$bin/netsim" raft --seeds 0..50)"; }

for round in $(seq "${ROUNDS:-15}"); do
    for measure in $loads; do
        # The order is random, because a build may disturb the next one.
        for build in $(seq $# | shuf); do
            bin=$(printf '%s\n' "$@" | sed -n "${build}p")
            "measure_$measure"
            stop_servers
        done
    done
done

echo "Speed divided by that of $reference in the same round: median (lower quartile..upper quartile)"
shift
echo "Columns: $*"
jq -rRn '[inputs | split("\t") | {load: .[0], build: (.[1] | tonumber), round: .[2], rate: (.[3] | tonumber)}]
    | def at(part): .[(length - 1) * part | round] * 1000 | round / 1000;
      group_by(.load)[] | (map(select(.build == 1) | {(.round): .rate}) | add) as $reference
    | [(.[0].load + " " * 40)[:36]]
      + (group_by(.build)[1:] | map(map(.rate / $reference[.round]) | sort | "\(at(0.5)) (\(at(0.25))..\(at(0.75)))"))
    | join("\t")' "$dir/rates"
