#!/bin/sh
# Replication exercise 2: each node crashes in turn, two of three nodes crash, and the leader is disconnected from its followers. Counts
# the lost writes. Needs curl and jq.
# shellcheck disable=SC2016,SC2154  # `show` evaluates the command lines, which set variables
set -eu
name=replica-faults
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/replica-lib.sh
. "$root/scripts/replica-lib.sh"
begin_replica_exercise
timeout=${TIMEOUT:-800ms..1000ms}
writes=${WRITES:-100}
with_code="curl -s -w '%{http_code}\\n'"

step "Each node crashes in turn"
ask "One of three nodes crashes. Which nodes accept writes and serve reads, and what happens when the node returns?"
show_up lowest async "$timeout"
show_put before 0
show_converged
for node in n1 n2 n3; do
    echo
    show "netbelt cluster kill $node"
    show_leader
    show_put "without-$node" 1
    for other in n1 n2 n3; do
        [ $other != $node ] || continue
        show_until "curl -fs \$$other/key/without-$node" '"value":1,'
        assert "$other has the earlier write" [ "$(ask_of $other /key/before | jq .value)" = 0 ]
    done
    show "netbelt cluster restart $node"
    show_until "curl -fs \$$node/key/without-$node" '"value":1,'
    assert "$id is still the leader" leads "$id"
    show_converged
done
answer "Both survivors serve reads, and the leader accepts writes. If the leader has crashed, writes fail until the election timeout" \
    "causes a failover. The node returns as a follower, and catches up from the leader's log."

kill_followers() { show 'for node in n1 n2 n3; do [ $node = $id ] || netbelt cluster kill $node; done'; }
recover() {
    show 'netbelt cluster --kind replica up -q' '^3 nodes'
    show_put together 3
    show_converged
    show 'netbelt cluster destroy'
}

step "Both followers crash: --rule lowest"
ask "Only the leader is left, and its rule needs no votes. Does it accept writes?"
kill_followers
show_until 'curl -s $leader/status | jq -r .warning | grep "a second leader"'
show "$with_code -X PUT -d 1 \$leader/key/alone" '200$'
show "$with_code \$leader/key/before" '200$'
recover
answer "Yes, this rule favours availability. But the write is on one disk, and the leader cannot distinguish crashed followers from a" \
    "partition, in which they would elect a second leader."

step "Both followers crash: --rule vote"
ask "This leader needs the votes of a majority. Does it accept writes alone?"
show_up vote semi-sync "$timeout"
show_put before 0
show_leader
kill_followers
show_until 'netbelt cluster leader 2>&1 | grep "no leader"'
show "$with_code -X PUT -d 1 \$leader/key/alone" '503$'
show "$with_code \$leader/leader" '503$'
show "$with_code \$leader/key/before" '200$'
recover
answer "No, this rule favours consistency. Without a quorum, the leader steps down and rejects writes. It still serves reads, which can be stale."

# puts VARIABLE PREFIX COUNT [QUERY]: prints a command that writes COUNT keys to the address in VARIABLE, and saves the responses.
puts() { echo "curl -s -X PUT -d 1 \"\$$1/key/$2-[1-$3]${4:-}\" >$2.json"; }
# partition RULE MODE: writes to both sides of a partition. Lists keys in the files `acknowledged`, `lost` and `saved`.
partition() {
    show_up "$1" "$2" "$timeout"
    show_leader
    show "$(puts leader before 100)"
    assert "the leader acknowledges all writes before the partition" [ "$(jq .success before.json | grep -c true)" = 100 ]
    # With semi-sync, each write may time out, so the timeout is short. With async, a slow disk would exceed it, and the node would save
    # more writes than the client has counted.
    if [ "$2" = async ]; then query=''; else query='?timeout=200ms'; fi
    show "write_keys() { $(puts leader during "$writes" "$query"); }"
    show 'write_keys & netbelt cluster cut $id; wait $!'
    show_successor
    show "$(puts leader old 50 "$query")"
    show "jq -r '.error // \"acknowledged\"' during.json old.json | sort | uniq -c"
    show "$(puts successor new "$writes")"
    show 'curl -s -X PUT -d 1 $successor/key/last' '"success":true'
    show 'netbelt cluster heal'
    show_converged
    show "jq -r 'select(.success).key' before.json during.json old.json new.json | sort >acknowledged"
    show 'curl -fsS $successor/keys | jq -r .key | sort | comm -13 - acknowledged >lost'
    show 'for node in n1 n2 n3; do replica-node rejected .replica-cluster/$node --json; done >rejected.json'
    show "jq -r 'select(.acknowledged).key' rejected.json | sort >saved"
    show 'grep -c . acknowledged lost saved'
    assert "rejected/ has exactly the lost writes" cmp lost saved
}

step "A network partition: --rule lowest --replication async"
ask "The leader is cut off, and clients write on both sides. Which writes remain after the partition?"
partition lowest async
assert "acknowledged writes were lost" [ -s lost ]
show 'curl -s "$leader/rejected?limit=1"'
output_fits '.files == 1 and (.writes | length == 1) and .more'
show 'netbelt cluster destroy'
answer "Two leaders acknowledged writes (split brain), and the log with the higher term wins. The old leader rolled back $(lines lost) of" \
    "the $(lines acknowledged) acknowledged writes, and saved them in its directory rejected/."

step "The same partition with the defaults: --rule vote --replication semi-sync"
ask "A leader needs a majority, and a write needs two disks. What do the clients of the old leader get, and are writes lost?"
partition vote semi-sync
assert "no acknowledged write is lost" [ ! -s lost ]
assert "the old leader acknowledges no write alone" [ "$(jq 'has("error")' old.json | grep -c true)" = 50 ]
show 'netbelt cluster destroy'
answer "They get errors: a timeout with an unknown outcome (504), and a rejection (503) once the leader has stepped down. None of the" \
    "$(lines acknowledged) acknowledged writes is lost, because every majority includes a node that has them."
verdict
