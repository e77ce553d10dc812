#!/bin/sh
# Benchmarks three raft-node processes on one machine. Measures writes and reads with 1, 64 and 256 clients. Then measures the
# longest write during snapshots, and the restart time and memory use of a follower.
# Environment: see lib.sh; SECONDS_EACH (3); VALUE, in bytes (256); FILL, the time for the snapshots (30s); KEYS, written then (1000000)
set -eu

name=raft.sh
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=benches/lib.sh
. "$root/benches/lib.sh"
need jq curl
fill=${FILL:-30s}
keys=${KEYS:-1000000}
seconds=${SECONDS_EACH:-3}
value=${VALUE:-256}
first_port=${RAFT_PORT:-$port}
find_tools raft-node raft-ctl
bin=$NETBELT_BIN

addr() { echo "127.0.0.1:$((first_port + $1))"; }
nodes=$(addr 1),$(addr 2),$(addr 3)

start() { # NUMBER
    peers=''
    for other in 1 2 3; do
        [ "$other" = "$1" ] || peers="$peers --peer n$other=$(addr "$other")"
    done
    # shellcheck disable=SC2086  # one word a peer
    "$bin/raft-node" --id "n$1" --listen "$(addr "$1")" $peers --data-dir "$dir/n$1" >>"$dir/n$1.log" 2>&1 &
    echo $! >"$dir/n$1.pid"
    pids="$pids $!"
}
for number in 1 2 3; do start "$number"; done
within 100 "$bin/raft-ctl" --nodes "$nodes" leader || {
    echo "raft.sh: no leader within 10 s:" >&2
    tail -n 3 "$dir"/n*.log >&2
    exit 6
}

leader() { "$bin/raft-ctl" --nodes "$nodes" leader | tr -d n; }
metric() { # NUMBER NAME
    curl -sf "http://$(addr "$1")/metrics" | awk -v name="netbelt_raft_$2" '$1 == name { print $2 }'
}

# Each load is CLIENTS:SHARE_OF_READS. Every round runs all loads, so that other work on the machine affects them equally.
loads='1:0 64:0 256:0 1:1 64:1 256:1 64:0.5'
for _ in $(seq "$rounds"); do
    for load in $loads; do
        syncs=$(metric "$(leader)" fsync_seconds_count)
        "$bin/raft-ctl" --nodes "$nodes" bench --json --clients "${load%:*}" --reads "${load#*:}" --value "$value" \
            --warm-up 0s --duration "${seconds}s" >"$dir/last"
        syncs=$(($(metric "$(leader)" fsync_seconds_count) - syncs))
        jq -er --argjson syncs "$syncs" --arg row "clients: ${load%:*}, share of reads: ${load#*:}" '
            select(.event == "summary" and .errors == 0)
            | {"per second": .ops_per_s, "p50, us": (.write_p50_us // .read_p50_us), "p99, us": (.write_p99_us // .read_p99_us),
               "max, us": (.write_max_us // .read_max_us), "writes per fdatasync": (if $syncs > 0 then .writes / $syncs else 0 end)}
            | to_entries[] | ["\($row): \(.key)", "raft-node", .value] | @tsv' "$dir/last" >>"$dir/results" || fail "errors in the load $load"
    done
done
[ "$rounds" = 0 ] || report

# Write many keys, which causes a snapshot after every 64 MiB. Then restart a follower with its existing data.
"$bin/raft-ctl" --nodes "$nodes" bench --json --clients 256 --reads 0 --value "$value" --keys "$keys" --warm-up 0s \
    --duration "$fill" >"$dir/last"
first=$(leader)
held=$(metric "$first" keys)
jq -r --arg keys "$held" --arg snapshot "$(metric "$first" snapshot_index)" \
    '"filled with \($keys) keys, \(.writes_per_s) writes/s, latest snapshot at \($snapshot); p99 \(.write_p99_us / 1000 | round) ms, longest write \(.write_max_us / 1000 | round) ms, longest time without any \(.write_pause_us / 1000 | round) ms"' "$dir/last"
follower=$((first % 3 + 1))
commit=$(metric "$first" commit_index)
pid=$(cat "$dir/n$follower.pid")
kill "$pid"
wait "$pid" 2>/dev/null || true
caught_up() { [ "$(metric "$follower" applied_index)" -ge "$commit" ]; }
began=$(date +%s%N)
start "$follower"
within 600 caught_up || {
    echo "raft.sh: n$follower has not caught up within a minute; its log ends:" >&2
    tail -n 3 "$dir/n$follower.log" >&2
    exit 1
}
resident=$(awk '/VmRSS/ { print $2 * 1024 }' "/proc/$(cat "$dir/n$follower.pid")/status")
awk -v ms="$((($(date +%s%N) - began) / 1000000))" -v resident="$resident" -v keys="$held" -v value="$value" \
    'BEGIN { data = keys * (value + 12); printf "started anew in %.1f s, %.0f MB resident, %.2f times the data\n", ms / 1000, resident / 1e6, resident / data }'
