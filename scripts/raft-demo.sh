#!/bin/sh
# Demonstrates a Raft cluster: writes, compare-and-set, a lock, the loss of the leader and of all nodes, and throughput. Fails if a result
# is wrong.
# shellcheck disable=SC2016  # `show` expands the command lines after it has printed them
set -eu
name=raft-demo
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
chosen_port=${RAFT_PORT:-}
begin_demo netbelt raft-node raft-ctl belt-view
explain_pasting

show_everywhere() {
    for n in 0 1 2; do
        show_when "raft-ctl --nodes 127.0.0.1:$((port + n)) list fruit/ --stale | xargs" '^fruit/1 apple fruit/2 quince fruit/3 plum fruit/4 fig$'
    done
}

step "Three raft-node processes elect a leader"
show "netbelt cluster up -q --port $port" '^3 nodes'
show 'export RAFT_NODES=$(netbelt cluster nodes)'
show_when 'raft-ctl status' ' leader '

step "Any node accepts a write"
show "raft-ctl --nodes 127.0.0.1:$port set fruit/1 apple --timeout 1m" '^ok'
show "raft-ctl --nodes 127.0.0.1:$((port + 1)) set fruit/2 pear --timeout 1m" '^ok'
if command -v curl >/dev/null; then
    show "curl -sS -d '{\"key\":\"fruit/3\",\"value\":\"plum\"}' '127.0.0.1:$((port + 2))/kv?timeout=30s'" '"version"'
else
    show "raft-ctl --nodes 127.0.0.1:$((port + 2)) set fruit/3 plum --timeout 1m" '^ok'
fi

step "Compare-and-set succeeds once"
show 'raft-ctl cas fruit/2 pear quince' '^ok'
show 'raft-ctl cas fruit/2 pear lemon' quince 1

step "A lock has one holder"
show 'raft-ctl lock backup -- printenv RAFT_LOCK_TOKEN' '^[0-9]+$'
show 'raft-ctl lock backup -- raft-ctl lock backup --no-wait -- echo two holders' 'is held' 1

step "kill -9 of the leader: the other two go on"
show 'netbelt cluster kill leader' '^killed n'
killed=$(cut -d ' ' -f 2 .output)
show 'raft-ctl set fruit/4 fig --timeout 1m' '^ok'
show 'raft-ctl get fruit/2' '^quince$'
show_when 'belt-view --once' '2 of 3 nodes answer'

step "$killed comes back and catches up"
show "netbelt cluster restart $killed"
show_everywhere

step "kill -9 of all three loses nothing"
show 'netbelt cluster kill n1 n2 n3'
show 'netbelt cluster up -q' '^3 nodes'
show_everywhere

step "Writes and reads of 64 clients"
warn_of_speed
show 'raft-ctl bench --reads 0 --duration 1s --warm-up 200ms'
show 'raft-ctl bench --reads 1 --duration 1s --warm-up 200ms'
show 'netbelt cluster destroy && unset RAFT_NODES'
echo
echo "raft-demo: all steps passed"
