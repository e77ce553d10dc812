#!/bin/sh
# Compares the write rates and the memory of replica-node and Redis. Each has a leader and its followers, and the leader calls fdatasync
# before it acknowledges (Redis: `appendfsync always`).
#
# For Redis, `async` means SET, and `semi-sync` means SET followed by WAIT 1. WAIT does not wait for the follower's disk; replica-node does.
# Environment: see lib.sh; MODES (async semi-sync); CLIENTS (1 64); SECONDS_EACH (6, so that each run includes a hash); VALUE, in bytes (256);
# NODES (2; up to 3, of which a majority is the leader and one follower)
set -eu

name=replica.sh
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=benches/lib.sh
. "$root/benches/lib.sh"
need curl jq
find_tools replica-node
find_load
nodes=${NODES:-2}

has_follower() { [ "$(curl -sf "http://127.0.0.1:$port/status" | jq '[.lag[] | select(.inSync)] | length')" = $((nodes - 1)) ]; }
# A new replica is listed as online before it receives writes, so wait until it acknowledges one.
has_replica() { [ "$(printf 'SET ready 1\nWAIT %s 100\n' $((nodes - 1)) | redis-cli -p "$port" | tail -n 1)" = $((nodes - 1)) ]; }

start_replica() {
    for number in $(seq "$nodes"); do
        set --
        for other in $(seq "$nodes"); do [ "$other" = "$number" ] || set -- "$@" --peer "n$other=127.0.0.1:$((port + other - 1))"; done
        spawn "$(executable "$server")" --id "n$number" --listen "127.0.0.1:$((port + number - 1))" "$@" \
            --rule vote --replication "$mode" --data-dir "$dir/data/$number"
    done
    await curl -sf "http://127.0.0.1:$port/leader"
    await has_follower
    program=$server protocol=replica
}
start_redis() {
    set -- --bind 127.0.0.1 --save '' --appendonly yes --appendfsync always --repl-diskless-sync-delay 0
    spawn redis-server --port "$port" --dir "$dir/data/1" "$@"
    await redis-cli -p "$port" ping
    for number in $(seq 2 "$nodes"); do
        spawn redis-server --port $((port + number - 1)) --dir "$dir/data/$number" "$@" --replicaof 127.0.0.1 "$port"
    done
    await has_replica
    program=Redis protocol=redis
    [ "$mode" = async ] || protocol=redis-wait
}

# Records the node with the most of each. The load writes to 10,000 keys.
record_costs() {
    sleep 3
    record "$mode: MiB of memory afterwards" "$program" "$(most_of status VmRSS 1024)"
    record "$mode: MiB of memory at the peak" "$program" "$(most_of status VmHWM 1024)"
    writes=$(awk -F '\t' -v seconds="${SECONDS_EACH:-6}" '{ sum += $1 * seconds } END { print sum }' "$dir/rates")
    record "$mode: bytes written for each write" "$program" "$(most_of io write_bytes "$writes")"
    rm "$dir/rates"
}
# most_of FILE FIELD DIVISOR
most_of() { for pid in $pids; do awk -v field="$2:" -v by="$3" '$1 == field { print $2 / by }' "/proc/$pid/$1"; done | sort -g | tail -n 1; }

servers=$(builds replica-node)
if has_program redis-server && has_program redis-cli; then
    servers="$servers redis"
    redis-server --version | cut -d ' ' -f 1-3
fi
for round in $(seq "$rounds"); do
    for mode in ${MODES:-async semi-sync}; do
        # shellcheck disable=SC2086  # one word for each server
        for server in $(in_order "$round" $servers); do
            mkdir -p "$dir/data/1" "$dir/data/2" "$dir/data/3"
            if [ "$server" = redis ]; then start_redis; else start_replica; fi
            for clients in ${CLIENTS:-1 64}; do
                record_writes "$mode, clients: $clients" "$program" \
                    "$protocol" "127.0.0.1:$port" "$clients" "${SECONDS_EACH:-6}" "${VALUE:-256}"
                cat "$dir/load" >>"$dir/rates"
            done
            record_costs
            [ "$server" = redis ] || for clients in ${CLIENTS:-1 64}; do
                record "$mode, clients: $clients: reads/s of the leader" "$program" \
                    "$("$WRITE_LOAD" replica-read "127.0.0.1:$port" "$clients" 2 0 | cut -f 1)"
            done
            stop_with KILL
            rm -rf "$dir/data"
        done
    done
done
report
