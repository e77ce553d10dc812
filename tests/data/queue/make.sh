#!/bin/bash
# Prints the queue that a build stores, so that tests can check that later builds can use it: make.sh WORKER_POOL >NAME.jsonl
#
# Each line is a message, or a request that creates a stream or the consumer. The files of the server would not do, because it deletes
# results after seven days. The run monday has a success and a dead job, and the jobs of tuesday wait. Needs root, nats-server and jq.
set -eu
[ -n "${ISOLATED:-}" ] || ISOLATED=1 exec unshare --net --uts bash "$0" "$@"
ip link set lo up
hostname web1
work=$(mktemp -d)
trap 'jobs -p | xargs -r kill; wait; rm -rf "$work"' EXIT
nats-server -js -a 127.0.0.1 -sd "$work" 2>"$work/log" &
until grep -qs 'Server is ready' "$work/log"; do sleep 0.1; done

url=nats://127.0.0.1/q
{
    "$1" submit $url --run monday ::: good bad
    "$1" work $url -j 1 --shell 'echo {}; [ {} = good ]' &
    worker=$!
    "$1" results $url --follow || true
    kill $worker
    wait $worker
    "$1" submit $url --run tuesday ::: x y z
} >&2

api() {
    exec 3<>/dev/tcp/127.0.0.1/4222
    printf 'CONNECT {}\r\nSUB r 1\r\nPUB %s r %s\r\n%s\r\n' "\$JS.API.$1" ${#2} "$2" >&3
    grep -m 1 '^{' <&3
}
for stream in worker-pool_q_{jobs,results,dead}; do
    info=$(api "STREAM.INFO.$stream" '')
    jq -c '{subject: "$JS.API.STREAM.CREATE.\(.config.name)", body: .config}' <<<"$info"
    for sequence in $(jq 'range(.state.first_seq; .state.last_seq + 1)' <<<"$info"); do
        api "STREAM.MSG.GET.$stream" "{\"seq\":$sequence}" |
            jq -c '.message // empty | {subject, headers: (.hdrs | @base64d), body: (.data | @base64d)}'
    done
done
api CONSUMER.INFO.worker-pool_q_jobs.workers '' |
    jq -c '{subject: "$JS.API.CONSUMER.DURABLE.CREATE.\(.stream_name).workers", body: {stream_name, config}}'
