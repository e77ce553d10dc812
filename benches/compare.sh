#!/bin/sh
# Compares builds of netbelt with each other. The first build is the reference, and its tools generate the load for all builds.
# Usage: benches/compare.sh DIR DIR...     (each DIR contains the tools of one build; name the first DIR twice to see the noise)
# Environment: ROUNDS (15); TURNS in each round (6); LOADS (raft replica echo pool netsim); BENCH_DIR, the directory for the data (default:
# target). If BENCH_DIR is in memory, the write rates vary less and depend more on the build. CLIENTS (1 64). KEYED, the
# position of a DIR whose raft-node runs with a key file; the raft-ctl of that DIR then generates its load.
#
# The speed of a shared machine changes within seconds. Therefore the servers of all builds run at the same time, and receive load in short
# turns. Each round starts new servers, because the memory layout of a process affects its speed.
set -eu

name=compare.sh
root=$(cd "$(dirname "$0")/.." && pwd)
export build_profile=release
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
# Use new ports for each start, because the previous ports may still be in use for a while.
port=$((20000 + $$ % 5000))
addr() { echo "127.0.0.1:$((port + 3 * build + $1))"; }
[ -z "${KEYED:-}" ] || "$(printf '%s\n' "$@" | sed -n "${KEYED}p")/raft-node" keygen >"$dir/key"
is_keyed() { [ "$load" = raft ] && [ "$build" = "${KEYED:-}" ]; }
# start_cluster TOOL NODES
start_cluster() {
    mkdir -p "$dir/data/$build"
    for node in $(seq "$2"); do
        peers=$(for other in $(seq "$2"); do [ "$other" = "$node" ] || echo "--peer n$other=$(addr "$other")"; done)
        # shellcheck disable=SC2086  # several options
        "$bin/$1" -q --id "n$node" --listen "$(addr "$node")" $peers --data-dir "$dir/data/$build/n$node" >/dev/null &
        pids="$pids $!"
    done
}
# await_cluster NODES
await_cluster() {
    for node in $(seq "$1"); do
        within 200 curl -sfk "$(is_keyed && echo https || echo http)://$(addr "$node")/readyz" || fail "the cluster of $bin is not ready"
    done
}
# per_second COUNT COMMAND...: divides COUNT by the duration of the command.
per_second() {
    count=$1 began=$(date +%s%N)
    shift
    "$@" >/dev/null 2>&1 && echo $((count * 1000000000 / (($(date +%s%N) - began) / 1000))) | awk '{ print $1 / 1000 }'
}

start() {
    case $load in
    raft) start_cluster raft-node 3 ;;
    replica) start_cluster replica-node 2 ;;
    echo)
        "$bin/tcp-echo" serve -q --listen "$(addr 1)" >/dev/null &
        pids="$pids $!"
        ;;
    esac
}
await() {
    case $load in
    raft) await_cluster 3 ;;
    replica) await_cluster 2 ;;
    echo) eventually "$reference/tcp-echo" send "$(addr 1)" x || fail "$bin/tcp-echo is not ready" ;;
    esac
}
# measure KIND CLIENTS: measures the current build for one turn.
measure() {
    case $load in
    raft)
        # With a key, each client needs time for its handshake.
        if [ -n "${KEYED:-}" ]; then warm_up=$((20 + 2 * $2)); else warm_up=20; fi
        record "raft-node, $1, clients: $2" "$("$client/raft-ctl" --nodes "$(addr 1),$(addr 2),$(addr 3)" bench --json \
            --clients "$2" --reads "$([ "$1" = reads ] && echo 1 || echo 0)" --value 256 --warm-up "${warm_up}ms" --duration 100ms | rate ops_per_s)"
        ;;
    replica) record "replica-node, writes, clients: $2" "$("$WRITE_LOAD" replica "$(addr 1)" "$2" 0.1 256 | cut -f 1)" ;;
    echo)
        record "tcp-echo, connections: $2" "$("$reference/tcp-echo" bench "$(addr 1)" --json --conns "$2" --size 64 \
            --warm-up 20ms --duration 100ms | rate msgs_per_s)"
        ;;
    pool) record "worker-pool" "$(seq 400 | per_second 400 "$bin/worker-pool" -j 2 -- true)" ;;
    # This compares speeds only if the builds simulate about the same number of events for a seed.
    netsim) record "netsim raft" "$(per_second 10 "$bin/netsim" raft --seeds 0..10)" ;;
    *) fail "LOADS contains $load, which is not a load" ;;
    esac
}
printf '%s\n' "$@" >"$dir/builds"
builds=$#
# for_each_build COMMAND...: runs COMMAND for each build. The order is random, because a build may disturb the next one.
for_each_build() {
    for build in $(seq $builds | shuf); do
        bin=$(sed -n "${build}p" "$dir/builds")
        if is_keyed; then export NETBELT_KEY_FILE="$dir/key" client="$bin"; else export NETBELT_KEY_FILE='' client="$reference"; fi
        "$@"
    done
}

for round in $(seq "${ROUNDS:-15}"); do
    for load in $loads; do
        port=$((port + 3 * builds))
        case $load in
        raft) kinds=$(for clients in ${CLIENTS:-1 64}; do echo "writes:$clients reads:$clients"; done) ;;
        replica | echo) kinds='writes:1 writes:64' ;;
        *) kinds=jobs:2 ;;
        esac
        for_each_build start
        for_each_build await
        for kind in $kinds; do
            for _ in $(seq "${TURNS:-6}"); do for_each_build measure "${kind%:*}" "${kind#*:}"; done
        done
        stop_servers
    done
done

echo "Speed divided by that of $reference: geometric mean of the rounds, and twice its standard error"
shift
echo "Columns: $*"
jq -rRn '[inputs | split("\t") | {load: .[0], build: (.[1] | tonumber), round: .[2], rate: (.[3] | tonumber)}]
    | def mean: add / length;
      def shown: . * 1000 | round / 1000;
      def rounds: group_by(.round) | map(map(.rate) | mean);
      group_by(.load)[] | (map(select(.build == 1)) | rounds) as $reference
    | [(.[0].load + " " * 40)[:36]]
      + (group_by(.build)[1:] | map([rounds, $reference] | transpose | map(.[0] / .[1] | log) | mean as $mean
          | "\($mean | exp | shown) +-\((map(pow(. - $mean; 2)) | mean) / ([length - 1, 1] | max) | sqrt * 2 | shown)"))
    | join("\t")' "$dir/rates"
