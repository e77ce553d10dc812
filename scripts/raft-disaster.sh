#!/bin/sh
# Raft exercise 5: two of three nodes lose their disks. The script backs up the surviving node, makes it the only member of a new cluster,
# and adds new nodes. No key of the survivor may be lost.
# shellcheck disable=SC2016,SC2154  # `show` evaluates the command lines, which set variables
set -eu
name=raft-disaster
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/raft-lib.sh
. "$root/scripts/raft-lib.sh"
begin_raft

force='raft-node --id n1 --data-dir .raft-cluster/n1 --force-new-cluster'
files() { find .raft-cluster/n1 -type f -exec cksum {} + | sort; }
compare_keys() { show 'raft-ctl --nodes $n1 list key/ --json --timeout 30s | cmp - before && echo unchanged' '^unchanged$'; }

step "Start three nodes, and write keys"
show_up 3
show_addresses 3
show 'for i in $(seq 30); do raft-ctl set key/$i "value $i" --timeout 30s; done | tail -n 1' '^ok'
show 'raft-ctl del key/30 --timeout 30s'
show_until 'raft-ctl transfer n1'
show 'raft-ctl --nodes $n1 list key/ --json --timeout 30s | tee before | wc -l' '^ *29$'

step "Two of three nodes lose their disks"
ask "Only n1 is left, and it has all keys. Does the cluster recover by itself?"
show 'netbelt cluster kill n2 n3 && netbelt cluster wipe n2 n3'
show_failure 'raft-ctl --nodes $n1 set doubtful 1 --timeout 1s'
show_until 'raft-ctl status | grep "There is no leader"' 'continue with n1'
show_failure 'raft-ctl leader'
answer "No. The quorum is lost, so n1 can neither commit a write nor remove the dead members. It cannot distinguish this from a" \
    "partition, so an operator must decide."

step "Back up the survivor"
ask "Can you make a backup without a leader?"
show_failure 'raft-ctl --nodes $n1 snapshot --out plain.backup --timeout 1s'
show 'raft-ctl --nodes $n1 snapshot --stale --out stale.backup --timeout 30s'
assert "--force-new-cluster rejects the directory of a running node" not sh -c "$force"
show 'netbelt cluster kill n1'
original=$(files)
show 'raft-node dump --data-dir .raft-cluster/n1 --out dump.backup'
assert "dump changes no file" [ "$(files)" = "$original" ]
answer "Yes, of one node's local state: with --stale while the node runs, or with dump after it has stopped."

step "Force a new cluster"
ask "How can n1 accept writes again, and what is the risk?"
show "$force"
assert "a second --force-new-cluster is rejected" sh -c "! $force 2>rejection && grep 'already the only member' rejection"
show 'raft-node dump --data-dir .raft-cluster/n1/before-* --out again.backup'
show 'cmp dump.backup again.backup'
show 'netbelt cluster restart n1'
compare_keys
show 'raft-ctl leader --timeout 30s' '^n1$'
show 'raft-ctl set after x --timeout 30s' 'version [0-9]{13,14}$'
answer "n1 becomes the only member of a new cluster, with a quorum of one. This bypasses Raft's guarantee: a write that only n2 and n3" \
    "had would be lost. Versions therefore jump, so that none is issued twice. The old data stays in before-*."

step "Add two empty nodes"
ask "n2 and n3 join with empty directories. Does the cluster then survive the loss of n1?"
show 'netbelt cluster join n2 && netbelt cluster join n3'
show_until "[ \$(raft-ctl members --json | grep -o '\"voter\":true' | wc -l) -eq 3 ]"
show_checksums
show 'netbelt cluster kill n1'
show_until 'netbelt cluster leader 2>/dev/null' '^n[23]$'
show 'netbelt cluster restart n1'
show_checksums
compare_keys
answer "Yes. Each new node copies the data as a learner, and then becomes a voter. Two of the three voters elect a leader."

step "Test the backup"
show 'raft-ctl list key/ --timeout 30s >values'
show 'raft-ctl restore --force dump.backup --timeout 30s'
show 'raft-ctl list key/ --timeout 30s | cmp - values && echo unchanged' '^unchanged$'
end_raft
