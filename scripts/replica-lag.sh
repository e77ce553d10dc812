#!/bin/sh
# Replication exercise 3: every message between nodes is delayed. Counts stale reads, and shows how to avoid them. Needs curl and jq.
# shellcheck disable=SC2016,SC2154  # `show` evaluates the command lines, which set variables
set -eu
name=replica-lag
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/replica-lib.sh
. "$root/scripts/replica-lib.sh"
begin_replica_exercise
delay=${DELAY_MS:-250}
rounds=${ROUNDS:-4}

# start RULE MODE
start() {
    show_up "$1" "$2" 2000ms..2500ms "--replication-delay ${delay}ms"
    show_caught_up
    show_leader
    show 'if [ $id = n3 ]; then follower=$n2; else follower=$n3; fi'
}

# write_and_read COMMANDS: repeats COMMANDS, which write $i to the leader and read from the follower. Sets `stale`, and `write_ms` to the
# median.
write_and_read() {
    show "for i in \$(seq $rounds); do $1; done >responses"
    show "jq -c '{wrote: .value, write_seconds: input, read: input.value, read_seconds: input}' responses"
    assert "the leader acknowledges every write" [ "$(jq '.success?' responses | grep -c true)" = "$rounds" ]
    stale=$(output | jq -s 'map(select(.wrote != .read)) | length')
    write_ms=$(output | jq -s 'map(.write_seconds) | sort | .[(length - 1) / 2 | floor] * 1000 | round')
}

step "Three nodes with a network delay of $delay ms"
ask "A client writes to the leader, and at once reads from a follower. How often does it get an old value?"
start lowest async
show "seconds='%{time_total} '"
show_function put 'curl -s -w "$seconds" -X PUT $leader/key/counter "$@"'
# One curl process sends both requests, because starting a second one can take longer than the delay.
show_function put_and_get 'put -d $1 --next -m 60 -s -w "$seconds" $follower/key/counter'
read_at_once='put_and_get $i'
write_and_read "$read_at_once"
async_ms=$write_ms
assert "some reads are stale" [ "$stale" -gt 0 ]
show_until "curl -s \$follower/key/counter | grep '\"value\":$rounds,'" '"lagMs":[0-9]'
answer "$stale of $rounds reads were stale. With asynchronous replication, the leader acknowledges a write before a follower has it." \
    "The follower catches up later (eventual consistency)."

step "Read your writes"
ask "The response to a write has an offset. What happens if the client sends this offset with its next read?"
show_function get_after 'curl -s -w "$seconds" "$follower/key/counter?after=$1&timeout=20s"'
read_after='put -d $i | tee write; get_after $(jq ".offset?" write)'
write_and_read "$read_after"
assert "no read is stale" [ "$stale" -eq 0 ]
show "curl -s -w '%{http_code}\\n' \"\$follower/key/counter?after=1000000&timeout=200ms\"" '504$'
answer "No read is stale, but a read can take longer: the follower waits until it has applied that offset, or times out with 504. This is" \
    "read-your-writes consistency."

step "Replication lag"
ask "A client writes without a pause. How far are the followers behind?"
warn_of_speed
show 'touch writing'
show 'while [ -e writing ]; do curl -s -X PUT -d 1 "$leader/key/burst-[1-20]"; done >/dev/null 2>&1 &'
show_function behind "curl -s \$leader/status | jq -c '.lag[0] | select(.entries > 0)'"
show 'for i in $(seq 8); do until behind | grep entries; do sleep 0.1; done; sleep 0.05; done'
most=$(output | jq -s 'map(.entries) | max')
show 'rm writing; wait $!'
show_caught_up
show_until 'curl -fs "$follower/replica?lag=0"'
show 'netbelt cluster destroy'
answer "Up to $most entries here, which is the write rate times the lag in time. A crash of the leader can lose these writes. When" \
    "the writes stop, the lag drops to 0, which a load balancer can check with /replica?lag=0."

step "Semi-synchronous replication"
ask "The leader acknowledges a write only after one follower has stored it. How long does a write take, and can a read still be stale?"
start vote semi-sync
write_and_read "$read_at_once"
assert "every write takes at least $delay ms" [ "$(output | jq -s "all(.write_seconds * 1000 >= $delay)")" = true ]
assert "asynchronous writes are faster" [ "$async_ms" -lt "$write_ms" ]
semi_sync_stale=$stale
write_and_read "$read_after"
assert "no read with ?after= is stale" [ "$stale" -eq 0 ]
show 'netbelt cluster destroy'
answer "A write waits for a round trip: $write_ms ms instead of $async_ms ms. Without ?after=, a read can still be stale" \
    "($semi_sync_stale of $rounds here), because a follower applies a write only after the leader has announced its commit. It waits" \
    "only 50 ms for that."
verdict
