#!/bin/sh
# Measures how a replica-node follower catches up after it was stopped. All nodes run on one machine.
# Part 1: the follower misses WRITES small writes that are all still in the leader's log (--backlog). It must receive only these writes.
# Part 2: the log is too short, so the follower receives a full copy of the data. Compares the write latency during the copy with the
# latency when the follower is in sync or stopped. With CHECK=1, fails if the copy more than doubles the p99 latency.
set -eu

name=replica-resync.sh
root=$(cd "$(dirname "$0")/.." && pwd)
export build_profile=release
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
writes=${WRITES:-1000000}
rounds=${ROUNDS:-3}
seconds=${SECONDS_EACH:-5}
clients=${CLIENTS:-64}
value=${VALUE:-16}
# The number and size of the keys that are written first, to make the full copy large.
keys=${KEYS:-10000}
key_bytes=${KEY_BYTES:-16384}
backlog=${BACKLOG:-4GiB}
short_backlog=${SHORT_BACKLOG:-1MiB}
first_port=${REPLICA_PORT:-$((20000 + $$ % 10000))}
need curl jq
find_tools replica-node
find_load

# Store the data on a real disk, because fdatasync costs nothing in a memory file system.
mkdir -p "${BENCH_DIR:-$root/target}"
dir=$(mktemp -d "${BENCH_DIR:-$root/target}/replica-resync.XXXXXX")
clean_up_here() {
    for number in 1 2; do stop $number; done
    rm -rf "$dir"
}
end_with clean_up_here

addr() { echo "127.0.0.1:$((first_port + $1 - 1))"; }
metric() { curl -sf --max-time 10 "http://$(addr "$1")/metrics" | awk -v name="netbelt_replica_$2" '$1 == name { print $2 }'; }
# start NUMBER BACKLOG
start() {
    other=$((3 - $1))
    "$NETBELT_BIN/replica-node" --id "n$1" --listen "$(addr "$1")" --peer "n$other=$(addr $other)" --backlog "$2" \
        --data-dir "$dir/n$1" >>"$dir/n$1.log" 2>&1 &
    echo $! >"$dir/n$1.pid"
}
stop() {
    [ -f "$dir/n$1.pid" ] || return 0
    kill -9 "$(cat "$dir/n$1.pid")" 2>/dev/null || true
    wait "$(cat "$dir/n$1.pid")" 2>/dev/null || true
    rm -f "$dir/n$1.pid"
}
leads() { curl -sf --max-time 2 -o "$dir/leader" "http://$(addr 1)/leader"; }
give_up() { fail "$1; the logs end: $(tail -n 2 "$dir"/n*.log)"; }
# has NUMBER OFFSET: succeeds if the node's log has reached OFFSET.
has() {
    at=$(metric "$1" last_offset) && [ -n "$at" ] && [ "$at" -ge "$2" ]
}
is_whole() { taken=$(metric 2 whole_resyncs_total) && [ "${taken:-0}" -ge 1 ]; }
in_sync() {
    [ "$(curl -sf --max-time 5 "http://$(addr 1)/status" | jq '[.lag[] | select(.inSync and (.resyncs | not))] | length')" = 1 ]
}
load() { "$WRITE_LOAD" replica "$(addr 1)" "$clients" "$1" "$value" || give_up "the load fails"; }
# Prints the number of bytes that a node has received on its open TCP connections, or 0 if ss is not installed.
received() {
    if command -v ss >/dev/null; then
        ss -tnHip | awk -v pid="pid=$(cat "$dir/n$1.pid")," '
            /^[A-Z]/ { ours = index($0, pid) }
            ours && match($0, /bytes_received:[0-9]+/) { sum += substr($0, RSTART + 15, RLENGTH - 15) }
            END { print sum + 0 }'
    else
        echo 0
    fi
}
both_anew() { # BACKLOG
    for number in 1 2; do stop $number; done
    rm -rf "$dir/n1" "$dir/n2"
    for number in 1 2; do start $number "$1"; done
    within 300 leads || give_up "no leader"
    within 300 in_sync || give_up "the follower is not in sync"
}

echo "$(nproc) processors, fdatasync on, data in ${BENCH_DIR:-$root/target}; values of $value bytes, $clients clients"

step "Away for $writes writes, all of them in the log ($backlog)"
both_anew "$backlog"
load 1 >"$dir/last"
within 100 in_sync || give_up "the follower is not in sync"
stop 2
from=$(metric 1 last_offset)
while to=$(metric 1 last_offset) && [ $((to - from)) -lt "$writes" ]; do
    load "$seconds" >"$dir/last"
    [ "$(metric 1 last_offset)" -gt "$to" ] || give_up "the leader takes no writes"
done
entries=$(metric 1 'follower_lag_entries{peer="n2"}') bytes=$(metric 1 'follower_lag_bytes{peer="n2"}')
kept=$(metric 1 log_kept_bytes)
whole=$(metric 1 whole_sent_total)
begun=$(now_ms)
start 2 "$backlog"
within 6000 has 2 "$to" || give_up "the follower has not caught up within ten minutes"
took=$(($(now_ms) - begun))
got=$(received 2)
whole=$(($(metric 1 whole_sent_total) - whole)) taken=$(metric 2 whole_resyncs_total)
awk -v entries="$entries" -v bytes="$bytes" -v kept="$kept" -v got="$got" -v took="$took" -v whole="$whole" 'BEGIN {
    printf "%-34s %14d\n", "entries that it lacked", entries
    printf "%-34s %14d\n", "bytes of log that it lacked", bytes
    printf "%-34s %14d\n", "bytes of log that the leader had", kept
    if (got && bytes) printf "%-34s %14d  (%.2f of that log)\n", "bytes that it received", got, got / bytes
    printf "%-34s %14d\n", "whole copies sent", whole
    printf "%-34s %14.1f\n", "seconds, its start included", took / 1000
    printf "%-34s %14.0f\n", "entries a second", entries * 1000 / took
}'
[ "$whole $taken" = "0 0" ] || fail "a whole copy was sent"
# The received bytes are printed but not checked. An entry is larger in the log than on the network, and the leader resends entries if a
# slow follower does not confirm them in time.
pass "the gap alone"

step "Away for longer than the log ($short_backlog): a whole copy, while $clients clients write"
both_anew "$short_backlog"
head -c "$key_bytes" /dev/zero | tr '\0' x | sed 's/.*/"&"/' >"$dir/value"
curl -sf --no-progress-meter --max-time 600 --parallel --parallel-max 32 -X PUT -d "@$dir/value" -o /dev/null "http://$(addr 1)/key/fill-[1-$keys]" ||
    give_up "the leader cannot be filled"
[ "$(metric 1 keys)" -ge "$keys" ] || fail "the leader has $(metric 1 keys) keys of $keys"
within 600 in_sync || give_up "the follower is not in sync"
echo "state: $keys keys of $key_bytes bytes"

# copies_until PID: makes the follower receive one full copy after another until the process PID exits. The first copy is needed because the
# follower is too far behind. The later copies are forced by deleting its data.
copies_until() {
    while kill -0 "$1" 2>/dev/null; do
        begun=$(now_ms)
        start 2 "$short_backlog"
        while kill -0 "$1" 2>/dev/null && ! { is_whole && in_sync; }; do sleep 0.05; done
        if is_whole && in_sync; then echo $(($(now_ms) - begun)) >>"$dir/copies"; fi
        if kill -0 "$1" 2>/dev/null; then
            stop 2
            rm -rf "$dir/n2"
        fi
    done
}
: >"$dir/copies"
sent=0
round=0
while [ "$round" -lt "$rounds" ]; do
    round=$((round + 1))
    within 1200 in_sync || give_up "the follower is not in sync"
    load "$seconds" >>"$dir/in-sync"
    whole=$(metric 1 whole_sent_total)
    stop 2
    load "$seconds" >>"$dir/away"
    load "$seconds" >>"$dir/copy" &
    writer=$!
    copies_until $writer
    wait $writer || exit 1
    sent=$((sent + $(metric 1 whole_sent_total) - whole))
    [ "$(metric 1 whole_sent_total)" -gt "$whole" ] || fail "no whole copy was sent"
done
within 1200 in_sync || give_up "the follower is not in sync in the end"
same() { curl -sf --max-time 60 -X POST "http://$(addr 1)/verify?timeout=30s" | grep -q '"same":true'; }
check "in the end both have the same" same

median() { cut -f "$2" "$1" | sort -g | awk '{ all[NR] = $1 } END { print all[int((NR + 1) / 2)] }'; }
printf '%-24s %12s %10s %10s %12s\n' 'follower' 'writes/s' 'p50 us' 'p99 us' 'longest us'
for which in in-sync away copy; do
    case $which in in-sync) what='in sync' ;; away) what=away ;; *) what='gets a whole copy' ;; esac
    printf '%-24s %12.0f %10.0f %10.0f %12.0f\n' "$what" "$(median "$dir/$which" 1)" "$(median "$dir/$which" 2)" \
        "$(median "$dir/$which" 3)" "$(median "$dir/$which" 4)"
done
echo "$sent whole copies begun, $(wc -l <"$dir/copies") taken to their end under load, the quickest in $(sort -n "$dir/copies" | head -n 1) ms"
awk -v with="$(median "$dir/copy" 3)" -v without="$(median "$dir/in-sync" 3)" \
    'BEGIN { printf "p99 with a whole copy on its way: %.2f times that without\n", with / without }'
if [ "${CHECK:-0}" = 1 ]; then
    within_twice() { awk -v with="$(median "$dir/copy" 3)" -v without="$(median "$dir/in-sync" 3)" 'BEGIN { exit !(with <= 2 * without) }'; }
    check "with a whole copy on its way the p99 is at most twice that without" within_twice
fi
