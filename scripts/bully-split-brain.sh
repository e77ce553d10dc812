#!/bin/sh
# Bully exercise 2: three bully-elect processes without a quorum lose all messages.
# shellcheck disable=SC2016,SC2154  # `show` evaluates the command lines, which set variables
set -eu
name=bully-split-brain
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
begin_demo bully-elect
explain_pasting

step "Three nodes run, but no message arrives"
ask "The nodes run the classic algorithm, and drop every message between them. How many nodes lead?"
show_addresses 3
show 'export PEER_IDS=1=$n1,2=$n2,3=$n3'
for id in 1 2 3; do show "bully-elect --id $id --listen \$n$id --no-quorum --loss 1 >$id.log 2>&1 & pid$id=\$!"; done
for id in 1 2 3; do show "bully-elect wait \$n$id --leader $id --timeout 1m" "^$id\$"; done
show 'bully-elect status $n1 $n2 $n3' '' '*'
answer "All three: a split brain. A node leads if no higher node responds, and a timeout cannot distinguish a crash from lost messages." \
    "Without --no-quorum, a leader needs a majority, so none of these nodes would lead."

step "Clean up"
show 'kill $pid1 $pid2 $pid3 && wait $pid1 $pid2 $pid3; unset PEER_IDS'
verdict
