#!/bin/sh
# Demonstrates netsim: a scripted election, random faults for each protocol, replay, and a picture. Fails if a result is wrong.
set -eu
name=netsim-demo
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
begin_demo netsim
explain_pasting

step "A script decides which timer fires and which message arrives"
show "printf '%s\\n' 'nodes 3' 'fire 1 election' 'deliver all' 'expect 1 state=leader' | netsim raft --script -"

step "A seed decides the faults, and netsim checks the guarantees"
warn_of_speed
show 'netsim raft --seeds 0..4' 'every property held'
show 'netsim bully --quorum --seeds 0..4' 'every property held'

step "replica-node loses acknowledged writes with its defaults, and none with votes and copies on a majority"
show 'netsim replica --rule lowest --replication async --seeds 0..3 --until 10s' ' [1-9][0-9]* of them lost'
show 'netsim replica --rule vote --replication semi-sync --min-replicas 2 --seeds 0..3 --until 10s' ' 0 of them lost'

step "The same seed gives the same run, which netsim can draw"
show "for run in a b; do netsim raft --seed 5 --until 2s --faults crash --trace - >\$run.jsonl; done"
show 'cmp a.jsonl b.jsonl && wc -l a.jsonl' '^ *[1-9]'
show 'netsim draw a.jsonl >run.svg && grep -c "<svg" run.svg' '^1$'
echo
echo "netsim-demo: all steps passed"
