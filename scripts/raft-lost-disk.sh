#!/bin/sh
# Raft exercise 6: a node returns with an empty disk, first alone, and then as one of three. Prints PASS or FAIL at the end.
set -eu
name=raft-lost-disk
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
begin_demo netbelt raft-node raft-ctl

# lose_disk COUNT: writes to a new cluster of COUNT nodes, and restarts n1 without its data.
lose_disk() {
    netbelt cluster up "$1" --port "$port" --quiet
    nodes=$(netbelt cluster nodes)
    check "a=x is acknowledged" ctl set a x
    for action in kill wipe restart; do netbelt cluster $action n1; done
}
is_missing() { ctl get a 2>&1 | grep 'key not found'; }
is_kept() { [ "$(ctl get a)" = x ]; }
rejection() { grep 'n1 has a new, empty data directory' .raft-cluster/n1.log; }

step "The only node loses its disk"
ask "The write was acknowledged. What does a read return?"
lose_disk 1
check "the write is lost" eventually is_missing
netbelt cluster destroy

step "One of three nodes loses its disk"
ask "n1 has forgotten its votes and its entries. May it vote again?"
lose_disk 3
check "the other nodes reject n1" eventually rejection
rejection
check "and keep the write" eventually is_kept
verdict
