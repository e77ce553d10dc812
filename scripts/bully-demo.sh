#!/bin/sh
# Bully exercise 1: the leader of three bully-elect processes fails and returns, and only the leader runs a job. A minority elects no
# leader. Needs curl.
# shellcheck disable=SC2016,SC2154  # `show` evaluates the command lines, which set variables
set -eu
name=bully-demo
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
need curl
# A command that locks the file on its stdin, or fails at once.
try_lock='perl -e "exit !flock STDIN, 6"' # optional
if command -v flock >/dev/null; then try_lock='flock -n 0'; else need perl; fi # optional
chosen_port=${BULLY_PORT:-}
begin_demo bully-elect
echo "This exercise needs curl."
explain_pasting

start() {
    show_wrapped "bully-elect --id $1 --listen \$n$1 --heartbeat 100ms --timeout 1s --grace 300ms --cut" \
        "--take-over -- sh job.sh >>job.log 2>$1.log & pid$1=\$!"
}
# takes_over ID: waits until this node leads and runs the job.
takes_over() {
    show "bully-elect wait \$n1 --leader $1 --timeout 1m" "^$1\$"
    show_until "tail -n 1 job.log | grep 'node $1 starts'"
}
steps_down() { show_until "curl -s \$n3/status | grep -o '\"leaderId\":null'"; }

step "Write a job that logs its fencing token, and detects a second instance by a file lock"
show "echo 'exec 9>lock; $try_lock <&9 || echo OVERLAP' >job.sh"
show "echo 'trap \"echo node \$NETBELT_ID stops; exit\" TERM' >>job.sh"
show "echo 'echo node \$NETBELT_ID starts, token \$NETBELT_TERM; while :; do sleep 0.1; done' >>job.sh"

step "Three nodes elect a leader"
ask "Three nodes have each other's IDs and addresses. Which node becomes the leader?"
show_addresses 3
show 'export PEER_IDS=1=$n1,2=$n2,3=$n3'
for id in 1 2 3; do start $id; done
takes_over 3
show 'bully-elect status $n1 $n2 $n3' '' '*'
answer "Node 3: the bully algorithm elects the running node with the highest ID. Only the leader runs the job."

step "The leader crashes"
ask "A killed node cannot stop its job. Which process does, and when can node 2 take over?"
begun=$(now_ms)
show 'kill -9 $pid3'
takes_over 2
answer "A separate guard process stops the job. Node 2 waits until the old leader's lease has expired: the failover took" \
    "$(($(now_ms) - begun)) ms."

step "The node with the highest ID returns"
ask "Node 2 is a healthy leader. Does it remain the leader when node 3 restarts?"
start 3
takes_over 3
show 'grep "node 2" job.log | tail -n 1' '^node 2 stops$'
answer "No. The higher ID takes over, which gives the algorithm its name. Node 2 stops its job first."

step "A network partition isolates the leader"
ask "Node 3 still runs, and receives no error. Why does it step down?"
show "curl -fsS -d '{\"peers\":[\"1\",\"2\"]}' \$n3/cut"
takes_over 2
steps_down
show "curl -fsS -d '{\"peers\":[]}' \$n3/cut"
takes_over 3
answer "The leadership is a lease, which expires unless a majority acknowledges the heartbeats. Nodes 1 and 2 are a" \
    "majority, so node 2 leads until the partition heals."

step "The leader is paused"
ask "A paused node cannot step down. Do two jobs run when node 2 takes over?"
show 'kill -STOP $pid3'
takes_over 2
show 'kill -CONT $pid3'
takes_over 3
answer "No. The guard stops the job when the lease expires. If the whole machine pauses, jobs can overlap, and the storage must reject" \
    "the lower fencing token."

step "Two of three nodes crash"
ask "Only node 3 is left. Does it keep running the job?"
show 'kill -9 $pid1 $pid2'
steps_down
show_until "sh -c '$try_lock' <lock"
show 'cat job.log'
assert "the job never ran on two nodes at once" not grep OVERLAP job.log
tokens_rise() { sed -n 's/.*token //p' job.log | sort -n -u -c -; }
assert "each token is higher than all earlier tokens" tokens_rise
answer "No, one of three is no quorum. In the whole log, no jobs overlap, and each fencing token is higher than the last."

step "Clean up"
show 'kill $pid3 && wait $pid3; unset PEER_IDS'
verdict
