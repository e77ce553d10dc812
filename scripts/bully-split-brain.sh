#!/bin/sh
# Bully exercise: three bully-elect processes without a quorum lose all messages. Prints PASS or FAIL at the end.
set -eu
name=bully-split-brain
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
begin_demo bully-elect

addr() { echo "127.0.0.1:$((port + $1))"; }
PEER_IDS="1=$(addr 1),2=$(addr 2),3=$(addr 3)"
export PEER_IDS

step "Three nodes run, but no message arrives"
ask "To each node, the other two look dead. How many nodes lead?"
for node in 1 2 3; do
    bully-elect --id $node --listen "$(addr $node)" --loss 1 --quiet >/dev/null &
done
for node in 1 2 3; do
    check "node $node leads" bully-elect wait "$(addr $node)" --leader $node --timeout 1m
done
bully-elect status "$(addr 1)" "$(addr 2)" "$(addr 3)" || true
verdict
