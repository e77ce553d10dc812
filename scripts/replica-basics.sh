#!/bin/sh
# The first replica-node exercise: starts three nodes that are configured by environment variables, and sends requests with curl. Prints
# each command before running it, and PASS or FAIL at the end.
set -eu
name=replica-basics
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/replica-lib.sh
. "$root/scripts/replica-lib.sh"

need curl jq
chosen_port=${REPLICA_PORT:-}
begin_demo replica-node
explain_pasting
one=$port two=$((port + 1)) three=$((port + 2))
# The default election timeout of 6 s is too slow for a script.
node='replica-node --heartbeat 200ms --election-timeout 2s'

# `start` prints a command and runs it in the background. `run` prints a command, runs it, and stores its output in `said`.
start() {
    printf '$ %s &\n' "$*"
    sh -c "exec env $*" >>"$work/log" 2>&1 </dev/null &
}
run() {
    printf '$ %s\n' "$*"
    said=$(sh -c "$*" 2>"$work/progress") || fail "'$*' fails: $(tail -n 1 "$work/progress")"
    printf '%s\n' "$said"
}
# Succeeds if the jq expression $1 is true for the output of the last `run`.
says() { printf '%s' "$said" | is "$1"; }

step "Three nodes that know each other by URL"
ask "Each node starts with the addresses of the others, but without their IDs. How can the node with the lowest ID lead?"
start "NODE_ID=node-1 PORT=$one PEERS=http://localhost:$two,http://localhost:$three $node"
first=$!
start "NODE_ID=node-2 PORT=$two PEERS=http://localhost:$one,http://localhost:$three $node"
start "NODE_ID=node-3 PORT=$three PEERS=http://localhost:$one,http://localhost:$two $node"
leads_at() { curl -sf -o "$work/leader" "http://localhost:$1/leader" && [ "$(jq -r .leaderId "$work/leader")" = "$2" ]; }
eventually leads_at "$one" node-1 || { tail -n 3 "$work/log" >&2; fail "node-1 does not lead"; }
pass "node-1 is the leader"
run "curl http://localhost:$one/status"
check "its status names its role, leader and term" says '.nodeId == "node-1" and .role == "leader" and .leaderId == "node-1" and .term >= 1'
check "its status says that an acknowledged write may be lost" says '.guarantee | contains("may be lost")'
follows() { curl -s "http://localhost:$1/status" | is '.role == "follower" and .leaderId == "node-1"'; }
check "node-2 follows node-1" eventually follows $two
check "node-3 follows node-1" eventually follows $three

step "Writes at the leader, reads at any node"
ask "A client writes to node-1. When can a client read this write from node-3?"
run "curl -X PUT http://localhost:$one/key/name -H 'Content-Type: application/json' -d '\"Alice\"'"
check "the leader acknowledges the write" says '.success and .key == "name" and .value == "Alice" and .leaderId == "node-1" and .acks >= 1'
offset=$(printf '%s' "$said" | jq .offset)
run "curl -X PUT http://localhost:$one/key/user:1 -H 'Content-Type: application/json' -d '{\"name\":\"Bob\",\"age\":[4,2]}'"
check "a value can be any JSON" says '.success and .value == {"name":"Bob","age":[4,2]}'
run "curl http://localhost:$one/key/name"
check "the leader returns the value" says '. | .key == "name" and .value == "Alice" and .nodeRole == "leader"'
run "curl 'http://localhost:$three/key/name?after=$offset&timeout=5s'"
check "node-3 returns it, because the read waits for the offset of the write" says '.value == "Alice" and .nodeRole == "follower" and .offset >= '"$offset"
run "curl 'http://localhost:$two/key/name?after=$offset&timeout=5s'"
check "node-2 returns it, too" says '.value == "Alice"'

step "Requests that fail"
ask "One client writes to a follower, one reads a key that does not exist, and one sends invalid JSON. Which answers do they get?"
run "curl -s -w ' %{http_code}' -X PUT http://localhost:$two/key/name -d '\"Eve\"'"
check "a follower rejects the write and names the leader" [ "$(printf '%s' "$said" | jq -sc '[.[0].error, .[0].currentRole, .[0].leaderId, .[1]]')" = '["Not the leader","follower","node-1",503]' ]
run "curl -s -w ' %{http_code}' http://localhost:$one/key/nothing"
check "a key that does not exist is not found" [ "$(printf '%s' "$said" | jq -sc '[.[0].error, .[0].key, .[1]]')" = '["Key not found","nothing",404]' ]
run "curl -s -w ' %{http_code}' -X PUT http://localhost:$one/key/name -d 'Alice'"
check "invalid JSON is rejected" [ "$(printf '%s' "$said" | jq -sc '[.[0].error, .[1]]')" = '["Invalid JSON",400]' ]
run "curl -s -w ' %{http_code}' http://localhost:$one/somewhere"
check "an unknown path is not found" [ "$(printf '%s' "$said" | jq -sc '[.[0].error, .[1]]')" = '["Not found",404]' ]
run "curl -s -i -X OPTIONS -H 'Origin: http://page.example' http://localhost:$one/key/name | tr -d '\\r' | grep -i access-control-allow-origin"
check "web pages can read" [ "$said" = 'access-control-allow-origin: *' ]

step "A deletion is also a write"
ask "Some simple programs do not send deletions to the followers. What do their followers return after a deletion?"
run "curl -X DELETE http://localhost:$one/key/name"
check "the leader acknowledges the deletion" says '.success and .key == "name" and .leaderId == "node-1"'
offset=$(printf '%s' "$said" | jq .offset)
for at in $one $two $three; do
    run "curl -s -w ' %{http_code}' 'http://localhost:$at/key/name?after=$offset&timeout=5s'"
    check "the node at port $at does not have the key" [ "$(printf '%s' "$said" | jq -sc '.[1]')" = 404 ]
done
run "curl -s -w ' %{http_code}' -X DELETE http://localhost:$one/key/name"
check "a second deletion does not find the key" [ "$(printf '%s' "$said" | jq -sc '[.[0].error, .[1]]')" = '["Key not found",404]' ]

step "The leader crashes"
ask "node-1 has the lowest ID, and it crashes. Which node takes over, and after how long?"
printf '$ kill -9 %s   # node-1\n' "$first"
begun=$(now_ms)
kill -9 "$first"
check "node-2 takes over" eventually leads_at $two node-2
echo "      $(ms "$begun") after the kill; the election timeout is 2 s to 2.5 s"
run "curl -X PUT http://localhost:$two/key/name -H 'Content-Type: application/json' -d '\"Carol\"'"
check "it acknowledges a write" says '.success and .leaderId == "node-2" and .term >= 2'
run "curl 'http://localhost:$two/key/user:1'"
check "it has the earlier writes" says '.value.name == "Bob"'

step "The old leader returns"
ask "node-1 has the lowest ID again. Does it take over, and what would happen to writes if it did so at once?"
start "NODE_ID=node-1 PORT=$one PEERS=http://localhost:$two,http://localhost:$three $node"
offset=$(curl -s "http://localhost:$two/status" | jq .offset)
caught_up() { curl -sf "http://localhost:$one/key/name?after=$offset&timeout=1s" | is '.value == "Carol" and .nodeRole == "follower"'; }
check "it follows node-2 and has the write that it missed" eventually caught_up
run "curl http://localhost:$one/status"
check "node-2 is still the leader" says '.role == "follower" and .leaderId == "node-2" and .totalKeys == 2'
verdict
