#!/bin/sh
# Runs the Raft exercises in containers, with `docker kill` and `docker network disconnect`. Prints PASS or FAIL at the end.
set -eu
name=docker-raft
root=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=scripts/checks/docker-lib.sh
. "$root/scripts/checks/docker-lib.sh"
begin_containers

size=$(docker image inspect --format '{{.Size}}' netbelt)
echo "$((size / 1000000)) MB"
# Skip the size check if NETBELT_BIN is set, because a debug build is larger.
[ -n "${NETBELT_BIN:-}" ] || check "the image has at most 60 MB" [ "$size" -le 60000000 ]
check "it runs as an ordinary user" [ "$(docker image inspect --format '{{.Config.User}}' netbelt)" = 65532:65532 ]
check "a read-only container can write to a new /data" \
    docker run --rm --network none --read-only netbelt raft-node keygen --out /data/belt.key
first_lines() { timeout 5 docker run --rm --network none -e PORT=3000 netbelt 2>&1 || true; }
check "without a key, a node stays on loopback" [ "$(first_lines | grep -c 'only on loopback\|ready on 127.0.0.1:3000')" = 2 ]

url() { echo "127.0.0.1:$((3000 + ${1#node}))"; }
set_at() { request -sS --fail --max-time 5 -d "{\"key\":\"$2\",\"value\":\"$3\"}" "$(url "$1")/kv"; }
get_at() { request -sS --fail --max-time 5 "$(url "$1")/kv/$2" | jq -r .value; }
reads() { [ "$(get_at "$1" "$2")" = "$3" ]; }
# Runs raft-ctl inside the node's container, so that the query also works while the container is disconnected.
leader_at() { within_node "$1" raft-ctl --nodes 127.0.0.1:3000 leader --timeout 2s; }
leads_instead() { new=$(leader_at "$1") && [ "$new" != "$2" ]; }
another() { for node in node1 node2 node3; do [ "$node" = "$1" ] || echo $node; done | head -n 1; }
healthy() { [ "$(docker inspect --format '{{.State.Health.Status}}' "$(container_of "$1")")" = healthy ]; }

step "The first try: no key, and belt-view"
use docker/docker-compose.yml
compose_up
check "plain curl writes" within 300 curl -sS --fail --max-time 5 -d '{"key":"foo","value":"bar"}' localhost:3001/kv
check "and reads from another node" reads node3 foo bar
view_shows() { curl -sS --fail --max-time 5 localhost:7070 | grep -q "$1"; }
check "the page of belt-view shows the cluster" within 100 view_shows '3 of 3 nodes answer'
check "all ports are on 127.0.0.1" on_loopback node1 node2 node3 view

step "The files of the image"
container=$(container_of node1)
for tool in "$root"/src/bin/*.rs; do
    tool=$(basename "$tool" .rs)
    docker exec "$container" "$tool" --version | grep -q "^$tool " || fail "the image has no $tool"
done
pass "it has all tools"
quietly docker cp "$container:/usr/share/netbelt/schemas" "$work/schemas"
check "and the schemas" diff -r "$root/schemas" "$work/schemas"
quietly docker cp "$container:/usr/share/doc" "$work/doc"
for licence in LICENSE-MIT LICENSE-APACHE; do
    check "it has $licence" cmp "$root/$licence" "$work/doc/netbelt/$licence"
done
check "and the licences of the crates" grep -q 'Copyright.* Tokio Contributors' "$work/doc/netbelt/THIRD-PARTY"
[ ! -e /usr/share/doc/libc6/copyright ] || check "and of glibc" test -s "$work/doc/libc6/copyright"

step "Three nodes with a key elect a leader"
use docker/raft/docker-compose.yml
compose_up
check "there is a leader" within 300 leader_at node1
leader=$(leader_at node1)
echo "$leader leads"

step "Write to the leader, read everywhere"
check "$leader takes a write" set_at "$leader" colour green
for node in node1 node2 node3; do
    check "$node reads it" reads $node colour green
done
check "a client without the key is refused" not curl -sS --fail --max-time 5 "$(url node1)/kv/colour"
check "a follower takes a write, too" set_at "$(another "$leader")" shape round
check "and the leader reads it" reads "$leader" shape round

step "docker kill the leader"
quietly docker kill "$(container_of "$leader")"
other=$(another "$leader")
check "another node leads" within 300 leads_instead "$other" "$leader"
check "it takes a write" set_at "$other" colour blue
quietly docker start "$(container_of "$leader")"
check "$leader comes back and has the write" within 300 reads "$leader" colour blue

step "A container that is created anew with its volume"
quietly run_compose rm --stop --force node2
compose_up
check "node2 has all data" within 300 reads node2 shape round
for node in node1 node2 node3; do
    check "$node is healthy" within 600 healthy $node
done

step "Five nodes, two of them cut off"
profile=five
compose_up
profile=''
voters() { within_node node1 raft-ctl --nodes 127.0.0.1:3000 members --json | jq -s '[.[] | select(.voter)] | length'; }
has_five() { [ "$(voters)" = 5 ]; }
check "two more nodes join" within 300 has_five
network=$(docker inspect --format '{{range $name, $_ := .NetworkSettings.Networks}}{{$name}}{{end}}' "$(container_of node1)")
for node in node4 node5; do quietly docker network disconnect "$network" "$(container_of $node)"; done
check "the three take a write" within 300 set_at node1 side three
check "node4 still answers" within_node node4 raft-ctl --nodes 127.0.0.1:3000 get colour --stale
check "but takes no write" not within_node node4 raft-ctl --nodes 127.0.0.1:3000 set side two --timeout 2s
for node in node4 node5; do quietly docker network connect --alias $node "$network" "$(container_of $node)"; done
reads_inside() { [ "$(within_node "$1" raft-ctl --nodes 127.0.0.1:3000 get "$2" --timeout 2s)" = "$3" ]; }
for node in node4 node5; do
    check "$node is back and has the write of the three" within 300 reads_inside $node side three
done

step "Stop all nodes, start them again"
container=$(container_of node1)
quietly docker stop -t 2 "$container" # the engine measures the time, and kills the node afterwards
check "node1 stops within 2 s of SIGTERM" [ "$(docker inspect --format '{{.State.ExitCode}}' "$container")" = 0 ]
compose_down
compose_up
for node in node1 node2 node3; do
    check "$node has all data" within 300 reads $node side three
done
compose_down -v
compose_up
check "after 'down -v' a new cluster starts" within 300 leader_at node1
is_missing() { [ "$(request -s --max-time 5 -o /dev/null -w '%{http_code}' "$(url "$1")/kv/$2")" = 404 ]; }
check "and it is empty" within 300 is_missing node1 colour

step "The compose file of the Raft lesson"
use tests/data/lessons/raft.yml
compose_up
check "it takes a write" within 300 set_at node1 colour green
check "and another node reads it" reads node3 colour green
quietly run_compose up -d --force-recreate
check "new containers keep the data, in the image's volume" within 300 reads node3 colour green
# Compose 1 does not remove the anonymous volumes of a recreated container.
volumes=$(run_compose ps -q | xargs docker inspect --format '{{range .Mounts}}{{.Name}}{{end}}')
compose_down -v
echo "$volumes" | quietly xargs docker volume rm --force
verdict
