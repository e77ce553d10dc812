#!/bin/sh
# Runs the queue of worker-pool in containers, with an image that is made from this machine's nats-server. Prints PASS or FAIL at the end.
set -eu
name=docker-queue
root=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=scripts/checks/docker-lib.sh
. "$root/scripts/checks/docker-lib.sh"
server=$(command -v nats-server) || skip nats-server
begin_containers

for part in "$server" $(ldd "$server" | grep -o '/[^ ]*'); do
    mkdir -p "$work/nats$(dirname "$part")"
    cp -L "$part" "$work/nats$part"
done
printf 'FROM scratch\nCOPY . /\nENTRYPOINT ["%s"]\n' "$server" >"$work/nats/Dockerfile"
export NATS_IMAGE=netbelt-test-nats
quietly docker build --tag "$NATS_IMAGE" "$work/nats"

pool() { run_compose run --rm -T worker worker-pool "$@" </dev/null; }
are_ready() { [ "$(run_compose logs worker | grep -c 'ready on')" -ge 3 ]; }
has_results() { [ "$(pool results nats://nats/seeds --json | jq 'select(.event == "summary") | .ok')" = 6 ]; }

step "Three workers share six jobs"
use docker/queue/docker-compose.yml
compose_up
check "three workers are ready" within 300 are_ready
check "submit stores the jobs" pool submit nats://nats/seeds ::: 1 2 3 4 5 6
check "each job has a result" within 30 has_results
verdict
