#!/bin/sh
# Runs the replica-node exercises in containers. Prints PASS or FAIL at the end.
set -eu
name=docker-replica
root=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=scripts/checks/docker-lib.sh
. "$root/scripts/checks/docker-lib.sh"
begin_containers

url() { echo "127.0.0.1:$((4000 + ${1#node}))"; }
status() { request -sS --fail --max-time 5 "$(url "$1")/status"; }
follows() { [ "$(status "$1" | jq -r .leaderId)" = "$2" ]; }
all_follow() { for node in node1 node2 node3; do follows $node "$1" || return 1; done; }
put() { request -sS --fail --max-time 5 -X PUT -H 'Content-Type: application/json' -d "\"$3\"" "$(url "$1")/key/$2"; }
reads() { [ "$(request -sS --fail --max-time 5 "$(url "$1")/key/$2" | jq -r .value)" = "$3" ]; }
healthy() { [ "$(docker inspect --format '{{.State.Health.Status}}' "$(container_of "$1")")" = healthy ]; }

# exercise FILE: runs the exercises with the nodes of this compose file.
exercise() {
    use "$1"
    compose_up
    check "all three nodes have the same leader" within 300 all_follow node-1
    check "the leader takes a write" put node1 name Alice
    for node in node1 node2 node3; do
        check "$node reads it" within 100 reads $node name Alice
    done
    check "a follower rejects a write" not put node2 name Eve
    refusal=$(request -sS --max-time 5 -X PUT -d '"Eve"' "$(url node2)/key/name")
    check "and names the leader" [ "$(printf '%s' "$refusal" | jq -r .leaderId)" = node-1 ]

    quietly docker kill "$(container_of node1)"
    check "after docker kill, node-2 leads" within 300 follows node2 node-2
    check "it takes a write" within 100 put node2 name Carol
    quietly docker start "$(container_of node1)"
    check "node1 comes back and has the write" within 300 reads node1 name Carol
    quietly run_compose stop
    quietly run_compose start
    for node in node1 node2 node3; do
        check "after a stop of all nodes, $node has the write" within 300 reads $node name Carol
    done
}

step "The first try: no key, and belt-view"
use docker/replica-no-key/docker-compose.yml
compose_up
check "plain curl writes" within 300 curl -sS --fail --max-time 5 -X PUT -d '"Ada"' localhost:4001/key/name
check "and reads from another node" within 100 reads node3 name Ada
view_shows() { curl -sS --fail --max-time 5 localhost:7071 | grep -q "$1"; }
check "the page of belt-view shows the cluster" within 100 view_shows '3 of 3 nodes answer'
check "all ports are on 127.0.0.1" on_loopback node1 node2 node3 view
check "node1 is healthy" within 600 healthy node1

step "Three replicas with a key"
exercise docker/replica/docker-compose.yml
for node in node1 node2 node3; do
    check "$node is healthy" within 600 healthy $node
done

step "New containers, the same volumes"
compose_down
compose_up
check "the data is there" within 300 reads node3 name Carol
compose_down -v
compose_up
check "after 'down -v' new nodes start" within 300 all_follow node-1
is_missing() { [ "$(request -s --max-time 5 -o /dev/null -w '%{http_code}' "$(url "$1")/key/$2")" = 404 ]; }
check "and they are empty" is_missing node1 name

step "The compose file of the lesson on replicas"
exercise tests/data/lessons/replica.yml
verdict
