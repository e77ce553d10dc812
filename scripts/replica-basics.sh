#!/bin/sh
# Replication exercise 1: starts three nodes that are configured by environment variables, and sends requests. Needs curl and jq.
# shellcheck disable=SC2016,SC2154  # `show` evaluates the command lines, which set variables
set -eu
name=replica-basics
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/replica-lib.sh
. "$root/scripts/replica-lib.sh"
begin_replica_exercise

# start NUMBER PEER PEER
start() {
    settings="NODE_ID=node-$1 PORT=$((port + $1 - 1)) PEERS=http://localhost:$((port + $2 - 1)),http://localhost:$((port + $3 - 1))"
    show_wrapped "$settings" "replica-node --allow-origin http://page.example >>log 2>&1 & pid$1=\$!"
}
# request ARGUMENTS JQ-EXPRESSION
request() {
    show "curl -s $1"
    output_fits "$2"
}
# bad_request ARGUMENTS STATUS JQ-EXPRESSION
bad_request() {
    request "-w '%{http_code}\\n' $1" "$3"
    output_has "$2\$"
}

step "Three nodes elect a leader"
ask "Each node starts with the addresses of the others, but without their IDs. How can the node with the lowest ID lead?"
start 1 2 3
start 2 1 3
start 3 1 2
show_until 'curl -fs $n1/leader' '"leaderId":"node-1"'
show_function summary "jq -c '{nodeId, role, leaderId, term, totalKeys}'"
request '$n1/status | summary' '.nodeId == "node-1" and .role == "leader" and .leaderId == "node-1" and .term >= 1'
for id in n2 n3; do show_until "curl -s \$$id/status | summary | grep node-1" '"role":"follower"'; done
show 'curl -s $n1/status | jq -r .guarantee' 'on a majority of disks'
answer "The nodes exchange their IDs when they connect. The node with the newest data asks for votes, and the lowest ID breaks a tie."

step "Write to the leader, and read from any node"
ask "A client writes to node-1. When can a client read this write from node-3?"
request "-X PUT -d '\"Alice\"' \$n1/key/name | tee write" '.success and .key == "name" and .value == "Alice" and .leaderId == "node-1" and .acks >= 2'
request "-X PUT -d '{\"name\":\"Bob\",\"age\":[4,2]}' \$n1/key/user:1" '.success and .value == {"name":"Bob","age":[4,2]}'
request '$n1/key/name' '.key == "name" and .value == "Alice" and .nodeRole == "leader"'
show 'offset=$(jq .offset write)'
for id in n2 n3; do
    request "\"\$$id/key/name?after=\$offset\"" '.value == "Alice" and .nodeRole == "follower" and .offset >= '"$offset"
done
answer "Only after node-3 has replicated it. The leader waits for a majority, which need not include node-3. With ?after=OFFSET, a read" \
    "waits for that position of the log."

step "Requests that fail"
ask "One client writes to a follower, one reads a missing key, and one sends invalid JSON. Which responses do they get?"
bad_request "-X PUT -d '\"Eve\"' \$n2/key/name" 503 '.error == "Not the leader" and .currentRole == "follower" and .leaderId == "node-1"'
bad_request '$n1/key/nothing' 404 '.error == "Key not found" and .key == "nothing"'
bad_request '-X PUT -d Alice $n1/key/name' 400 '.error == "Invalid JSON"'
bad_request '$n1/somewhere' 404 '.error == "Not found"'
answer "The follower returns 503 with the leader's address, where the client can retry. A missing key or path is 404, and invalid JSON is 400."

step "Web pages of the origins in --allow-origin may read and write (CORS)"
show "curl -si -X OPTIONS -H 'Origin: http://page.example' \$n1/key/name | grep -i allow-origin" '^access-control-allow-origin: \*'

step "Delete a key"
ask "A client deletes a key on the leader. Do the followers still return it?"
request '-X DELETE $n1/key/name | tee write' '.success and .key == "name" and .leaderId == "node-1"'
for id in n1 n2 n3; do bad_request "\"\$$id/key/name?after=\$(jq .offset write)\"" 404 '.error == "Key not found"'; done
bad_request '-X DELETE $n1/key/name' 404 '.error == "Key not found"'
answer "Only until they reach its offset. A deletion is a log entry, and is replicated like any other write."

step "The leader crashes"
ask "node-1 crashes. Which node takes over, and after how long?"
begun=$(now_ms)
show 'kill -9 $pid1'
show_until 'curl -fs $n2/leader' '"leaderId":"node-2"'
took=$(($(now_ms) - begun))
request "-X PUT -d '\"Carol\"' \$n2/key/name | tee write" '.success and .leaderId == "node-2" and .term >= 2'
request '$n2/key/user:1' '.value.name == "Bob"'
answer "node-2, the lowest remaining ID. The failover took $took ms, because the port of node-1 refuses connections. A leader that" \
    "only falls silent is replaced after the election timeout of 6 s."

step "The old leader returns"
ask "node-1 has the lowest ID again. Does it take over, and what would happen if it did so at once?"
start 1 2 3
show_until 'curl -fs "$n1/key/name?after=$(jq .offset write)"'
output_fits '.value == "Carol" and .nodeRole == "follower"'
request '$n1/status | summary' '.role == "follower" and .leaderId == "node-2" and .totalKeys == 2'
answer "No, it follows node-2 and catches up. As the leader with its stale log, it would roll back the acknowledged write of Carol."

step "Clean up"
show 'kill $pid1 $pid2 $pid3 && wait $pid1 $pid2 $pid3'
verdict
