#!/bin/sh
# An exercise on replication lag: every message between nodes is delayed by 250 ms. Counts stale reads, and shows how to avoid them. Prints
# PASS or FAIL at the end.
set -eu
name=replica-lag
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/replica-lib.sh
. "$root/scripts/replica-lib.sh"
begin_replicas
delay=${DELAY_MS:-250}
rounds=${ROUNDS:-4}
timeout=2000ms..2500ms

# write_and_read NODE VALUE [WAIT]: writes a value to the leader, and reads it from NODE. Prints each answer and its duration in seconds.
write_and_read() {
    from=$(url "$1")/key/counter wait=${3:-}
    set -- -s --max-time 30 -w ' %{time_total} ' -X PUT -d "$2" "$(url "$leader")/key/counter"
    if [ -n "$wait" ]; then
        curl "$@" | tee "$work/write"
        curl -s --max-time 30 -w ' %{time_total}' "$from?after=$(jq -s '.[0].offset' "$work/write")&timeout=20s"
    else
        # One process sends both requests, because starting a second one can take longer than the delay.
        curl "$@" --next -s --max-time 30 -w ' %{time_total}' "$from"
    fi
}
# count_stale NODE [WAIT]: repeatedly writes to the leader and then reads from NODE, and counts the stale reads. With WAIT, each read waits
# until NODE has reached the offset of the write.
count_stale() {
    stale=0 read_ms=0
    : >"$work/write_ms"
    round=0
    while [ "$round" -lt "$rounds" ]; do
        round=$((round + 1))
        write_and_read "$1" "$round" "${2:-}" >"$work/answers" || fail "$1 did not answer"
        jq -rs '"\(.[0].success) \(.[1] * 1000 | round) \(.[2].value) \(.[3] * 1000 | round)"' "$work/answers" >"$work/result"
        read -r written write_ms seen took <"$work/result"
        [ "$written" = true ] || fail "$leader rejected a write"
        echo "$write_ms" >>"$work/write_ms"
        read_ms=$((read_ms + took))
        [ "$seen" = "$round" ] || stale=$((stale + 1))
    done
    read_ms=$((read_ms / rounds))
}
median() { sort -n "$work/write_ms" | awk '{ all[NR] = $1 } END { print all[int((NR + 1) / 2)] }'; }
least() { sort -n "$work/write_ms" | head -n 1; }
row() { printf '%-34s %14s %14s %14s\n' "$@"; }

step "Three nodes with a network delay of $delay ms"
ask "One client writes to the leader, and right after that another client reads from a follower. How often does it get the old value?"
fresh async lowest async "$timeout" "--replication-delay ${delay}ms"
leader=$(leader)
follower=$(others "$leader" | head -n 1)
level() { [ "$(status_of "$leader" '| [.lag[] | select(.entries == 0 and .inSync)] | length')" -eq 2 ]; }
check "$leader leads, and both followers have the same data" eventually level
count_stale "$follower"
async_stale=$stale async_ms=$(median) async_read=$read_ms
row '' 'stale reads' 'ms per write' 'ms per read'
row "read at $follower at once" "$stale of $rounds" "$async_ms" "$read_ms"
check "some reads at $follower are stale" [ "$async_stale" -gt 0 ]
eventually has "$follower" counter "$rounds" || fail "the last write does not reach $follower"
check "a follower reports the age of its data" [ "$(ask_of "$follower" /key/counter | jq '.lagMs | type == "number"')" = true ]

step "Read your writes"
ask "The answer to each write has an offset. What happens if the client sends this offset with its next read?"
count_stale "$follower" wait
row "read at $follower, ?after=OFFSET" "$stale of $rounds" "$(median)" "$read_ms"
check "no read is stale" [ "$stale" -eq 0 ]
echo "      the reads wait for the write: $read_ms ms instead of $async_read ms"
ahead=$(($(status_of "$leader" lastOffset) + 1000))
check "a read that waits for an offset that does not exist times out with 504" [ "$(code_of "$follower" "/key/counter?after=$ahead&timeout=200ms")" = 504 ]

step "How far the followers are behind"
ask "A client writes without a pause. How far are the followers behind, in entries, bytes and milliseconds?"
warn_of_speed
forget_writes
touch "$work/writing"
while [ -e "$work/writing" ]; do put_many "$leader" burst 20; done 2>/dev/null &
writer=$!
printf '%8s   %s\n' ms 'followers: entries, bytes, ms behind'
begun=$(now_ms)
most=0
# Succeeds if a follower is behind, and stores by how many entries.
is_behind() { ask_of "$leader" /status >"$work/status" && behind=$(jq '[.lag[].entries] | max' "$work/status") && [ "$behind" -gt 0 ]; }
for _ in 1 2 3 4 5 6 7 8; do
    eventually is_behind || fail "no follower is behind"
    printf '%8s   %s\n' $(($(now_ms) - begun)) \
        "$(jq -r '[.lag[] | "\(.id) \(.entries), \(.bytes), \(.ms // "-")"] | join("; ")' "$work/status")"
    [ "$behind" -le "$most" ] || most=$behind
    sleep 0.05
done
rm "$work/writing"
wait "$writer"
pass "the followers were behind, by up to $most entries"
check "they catch up when the writes stop" eventually level
is_close() { [ "$(code_of "$follower" '/replica?lag=0')" = 200 ]; }
check "GET /replica?lag=0 returns 200 again, so a load balancer sends reads to $follower" eventually is_close

step "Semi-sync waits for a follower"
ask "The leader acknowledges a write only when the disk of a follower has it, too. How long does a write take, and can a read at a follower still be stale?"
fresh semi-sync vote semi-sync "$timeout" "--replication-delay ${delay}ms"
leader=$(leader)
follower=$(others "$leader" | head -n 1)
check "$leader leads, and both followers have the same data" eventually level
count_stale "$follower"
row '' 'stale reads' 'ms per write' 'ms per read'
row "async, read at $follower" "$async_stale of $rounds" "$async_ms" "$async_read"
row "semi-sync, read at $follower" "$stale of $rounds" "$(median)" "$read_ms"
check "every write takes at least $delay ms: the fastest took $(least) ms" [ "$(least)" -ge "$delay" ]
check "writes with async do not wait for a follower: $async_ms ms instead of $(median) ms" [ "$async_ms" -lt "$(median)" ]
count_stale "$follower" wait
row "semi-sync, ?after=OFFSET" "$stale of $rounds" "$(median)" "$read_ms"
check "no read with ?after= is stale; reads without it can be" [ "$stale" -eq 0 ]
verdict
