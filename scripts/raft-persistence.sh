#!/bin/sh
# Raft exercise 4: all nodes are repeatedly killed. They must recover every acknowledged write from their logs and snapshots.
# shellcheck disable=SC2016,SC2154  # `show` evaluates the command lines, which set variables
set -eu
name=raft-persistence
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/raft-lib.sh
. "$root/scripts/raft-lib.sh"
begin_raft

crash_and_compare() {
    show 'raft-ctl list --json --timeout 30s >before'
    show 'netbelt cluster kill n1 n2 n3 && netbelt cluster up -q' '^3 nodes'
    show 'raft-ctl list --json --timeout 30s | cmp - before && echo unchanged' '^unchanged$'
    show_checksums
}

step "All nodes crash"
ask "All three nodes are killed at once. Which acknowledged writes are lost?"
show_up 3
show_addresses 3
show 'for i in $(seq 20); do raft-ctl set key/$i "value $i" --timeout 30s; done | tail -n 1' '^ok'
show 'raft-ctl del key/20 --timeout 30s'
crash_and_compare
show 'raft-ctl list key/ --keys --timeout 30s | wc -l' '^ *19$'
answer "None. A write is acknowledged only after a majority has flushed it to the write-ahead log, which a node replays at its start."

step "A snapshot replaces the log"
ask "A log that only grows fills the disk. Which entries can a node delete, and how does it recover without them?"
for id in n1 n2 n3; do show "raft-ctl --nodes \$$id snapshot --timeout 30s"; done
assert "n1 has a snapshot" [ "$(field n1 snapshotIndex)" -gt 0 ]
show 'raft-ctl set after snapshot --timeout 30s' '^ok'
crash_and_compare
answer "A node can delete the entries that its snapshot covers (log compaction). It loads the snapshot, and replays the later entries."

step "All nodes crash under load, five times"
ask "The nodes are killed with writes in flight. Which writes exist after the restart?"
show 'start_load() { raft-ctl bench --clients 8 --reads 0 --duration 1s --keys 100 >/dev/null 2>&1 & }'
show_function count_to_20 'for i in $(seq 20); do raft-ctl set $1 $i --timeout 30s; done'
for round in 1 2 3 4 5; do
    show "start_load; count_to_20 round/$round | grep -c '^ok'; netbelt cluster kill n1 n2 n3" '^20$'
    show "wait \$! ; netbelt cluster up -q && raft-ctl get round/$round --timeout 30s" '^20$'
done
answer "Every acknowledged write: each round counts 20 acknowledgements, and reads 20. A write in flight has an unknown outcome: it is" \
    "either applied on all nodes or on none."

step "All disks are lost"
ask "All three data directories are deleted. What brings the data back, and must the cluster stop while you prepare it?"
show 'raft-ctl snapshot --out backup --timeout 30s'
show 'raft-ctl list --timeout 30s >before'
show 'netbelt cluster destroy'
show_up 3
show 'raft-ctl restore backup --timeout 30s'
show 'raft-ctl list --timeout 30s | cmp - before && echo unchanged' '^unchanged$'
answer "Only a backup does. It is a consistent snapshot, which a running cluster provides. Writes after the backup are lost."
end_raft
