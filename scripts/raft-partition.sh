#!/bin/sh
# Raft exercise 3: a network partition separates two of five nodes from the other three. Only the majority can commit writes.
# shellcheck disable=SC2016,SC2154  # `show` evaluates the command lines, which set variables
set -eu
name=raft-partition
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/raft-lib.sh
. "$root/scripts/raft-lib.sh"
begin_raft

step "Start five nodes, and make n1 the leader"
show_up 5
show_addresses 5
show_until 'raft-ctl transfer n1'
show 'raft-ctl set colour red --timeout 30s' '^ok'
show 'for node in $n1 $n2; do raft-ctl --nodes $node get colour --timeout 30s; done'
output_is red red
show 'raft-ctl status --timeout 30s'
term=$(field n1 term)

step "The majority side of a partition"
ask "A partition separates the leader n1 and n2 from n3, n4 and n5. Can these three elect a leader and commit writes?"
show 'netbelt cluster cut n1 n2'
show_until 'netbelt cluster leader 2>/dev/null | grep "n[345]"'
for id in n3 n4 n5; do show "raft-ctl --nodes \$$id set colour green --timeout 30s" '^ok'; done
answer "Yes. An election and a commit each need a quorum, which is three of five."

step "The minority side"
ask "Can n1 and n2 still write or read, and does n1 remain a leader?"
for id in n1 n2; do
    show_failure "raft-ctl --nodes \$$id set minority/$id 1 --timeout 2s"
    show_failure "raft-ctl --nodes \$$id get colour --timeout 2s"
    show "raft-ctl --nodes \$$id get colour --stale --timeout 30s" '^red$'
done
show_until 'raft-ctl status | grep -E "^n1 .*(follower|candidate)"'
answer "Writes and linearizable reads need a quorum, so both fail. Only a stale read works, and it returns red although the value is" \
    "green. n1 has stepped down, because no majority responds to its heartbeats (check-quorum)."

step "The partition heals"
ask "What becomes of the writes that were sent to n1 and n2, and does n1 lead again?"
show 'netbelt cluster heal'
for id in n1 n2; do show "raft-ctl --nodes \$$id get colour --timeout 30s" '^green$'; done
show 'raft-ctl list --keys --timeout 30s'
output_is colour
show_checksums
show 'raft-ctl status --timeout 30s'
assert "n1 has a higher term" [ "$(field n1 term)" -gt "$term" ]
answer "Those writes were never committed, and no node has them. n1 and n2 adopt the higher term, follow the new leader, and copy its log."
end_raft
