#!/bin/sh
# Compares replica-node with Redis on one machine. Each has a leader and one follower, and syncs every write to disk before it acknowledges
# the write. Uses values of 256 bytes with 1 and 64 clients, and prints the medians of several rounds.
#
# Needs redis-server (Debian: redis-server). Both Redis servers use `appendonly yes` and `appendfsync always`. For Redis, `async` means SET,
# and `semi-sync` means SET followed by WAIT 1. WAIT does not wait for the follower's disk, but replica-node does.
# With CHECK=1, fails if replica-node has a lower write rate than Redis in any row.
set -eu

name=replica.sh
root=$(cd "$(dirname "$0")/.." && pwd)
export build_profile=dist
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
rounds=${ROUNDS:-3}
seconds=${SECONDS_EACH:-3}
value=${VALUE:-256}
first_port=${REPLICA_PORT:-$((20000 + $$ % 10000))}
find_tools replica-node
for tool in redis-server redis-cli curl jq; do
    command -v $tool >/dev/null || {
        echo "replica.sh: $tool is not installed" >&2
        exit 6
    }
done
find_load

# Store the data on a real disk, because fdatasync costs nothing in a memory file system.
dir=$(mktemp -d "${BENCH_DIR:-$root/target}/replica-bench.XXXXXX")
pids=''
stop_all() {
    # shellcheck disable=SC2086  # one word a process
    [ -z "$pids" ] || kill $pids 2>/dev/null || true
    # shellcheck disable=SC2086
    [ -z "$pids" ] || wait $pids 2>/dev/null || true
    pids=''
}
clean_up_here() {
    stop_all
    rm -rf "$dir"
}
end_with clean_up_here

port=$first_port
# Use two new ports for each start, because the previous ports may still be in use for a while.
next_ports() { port=$((port + 2)); }

has_follower() { [ "$(curl -sf "http://127.0.0.1:$port/status" | jq '[.lag[] | select(.inSync)] | length')" = 1 ]; }
has_replica() { redis-cli -p "$port" info replication | grep -q 'state=online'; }

start_replica() { # MODE
    next_ports
    for number in 1 2; do
        other=$((3 - number))
        "$NETBELT_BIN/replica-node" --id "n$number" --listen "127.0.0.1:$((port + number - 1))" \
            --peer "n$other=127.0.0.1:$((port + other - 1))" --replication "$1" --data-dir "$dir/replica-$port-$number" \
            >>"$dir/replica.log" 2>&1 &
        pids="$pids $!"
    done
    within 200 curl -sf "http://127.0.0.1:$port/leader" || fail "no leader: $(tail -n 3 "$dir/replica.log")"
    within 100 has_follower || fail "no follower"
}
start_redis() {
    next_ports
    for number in 0 1; do
        mkdir -p "$dir/redis-$port-$number"
        of=''
        [ $number = 0 ] || of="--replicaof 127.0.0.1 $port"
        # shellcheck disable=SC2086  # several words
        redis-server --port $((port + number)) --bind 127.0.0.1 --dir "$dir/redis-$port-$number" --save '' \
            --appendonly yes --appendfsync always $of >>"$dir/redis.log" 2>&1 &
        pids="$pids $!"
    done
    within 300 has_replica || fail "Redis has no replica: $(tail -n 3 "$dir/redis.log")"
}

echo "$rounds rounds of $seconds s, values of $value bytes, $(nproc) processors, fdatasync on, data in ${BENCH_DIR:-$root/target}; $(redis-server --version | cut -d ' ' -f 3)"
round=0
while [ "$round" -lt "$rounds" ]; do
    for mode in async semi-sync; do
        start_replica $mode
        for clients in 1 64; do
            "$WRITE_LOAD" replica "127.0.0.1:$port" $clients "$seconds" "$value" >>"$dir/netbelt.$mode.$clients"
        done
        stop_all
        case $mode in async) ask=redis ;; *) ask=redis-wait ;; esac
        start_redis
        for clients in 1 64; do
            "$WRITE_LOAD" $ask "127.0.0.1:$port" $clients "$seconds" "$value" >>"$dir/redis.$mode.$clients"
        done
        stop_all
        rm -rf "$dir"/replica-* "$dir"/redis-*
    done
    round=$((round + 1))
done

median() { cut -f "$2" "$1" | sort -g | awk '{ all[NR] = $1 } END { print all[int((NR + 1) / 2)] }'; }
slower=''
printf '%-24s %12s %10s %10s %12s %10s %10s %8s\n' 'mode, clients' 'writes/s' 'p50 us' 'p99 us' 'Redis' 'p50 us' 'p99 us' 'ratio'
for mode in async semi-sync; do
    for clients in 1 64; do
        ours=$dir/netbelt.$mode.$clients theirs=$dir/redis.$mode.$clients
        awk -v what="$mode, $clients" -v ours="$(median "$ours" 1)" -v p50="$(median "$ours" 2)" -v p99="$(median "$ours" 3)" \
            -v theirs="$(median "$theirs" 1)" -v rp50="$(median "$theirs" 2)" -v rp99="$(median "$theirs" 3)" \
            'BEGIN { printf "%-24s %12.0f %10.0f %10.0f %12.0f %10.0f %10.0f %7.2fx\n", what, ours, p50, p99, theirs, rp50, rp99, ours / theirs }'
        awk -v ours="$(median "$ours" 1)" -v theirs="$(median "$theirs" 1)" 'BEGIN { exit !(ours >= theirs) }' ||
            slower="$slower; $mode with $clients"
    done
done
if [ "${CHECK:-0}" = 1 ]; then
    [ -z "$slower" ] || fail "slower than Redis: ${slower#; }"
    pass "at least as many writes a second as Redis in every row"
fi
