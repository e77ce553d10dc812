#!/bin/sh
# Raft exercise 6: a node returns with an empty disk, first alone, and then as one of three.
# shellcheck disable=SC2016,SC2154  # `show` evaluates the command lines, which set variables
set -eu
name=raft-lost-disk
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/raft-lib.sh
. "$root/scripts/raft-lib.sh"
begin_raft

# lose_disk COUNT: writes to a new cluster of COUNT nodes, and restarts n1 without its data.
lose_disk() {
    show_up "$1"
    show 'raft-ctl set a x --timeout 30s' '^ok'
    for action in kill wipe restart; do show "netbelt cluster $action n1"; done
}

step "The only node loses its disk"
ask "A single node acknowledges a write, and restarts with an empty disk. What does a read return?"
lose_disk 1
show 'raft-ctl get a --timeout 30s' 'key not found' 1
show 'netbelt cluster destroy'
answer "The key is not found. Without replication, a write is only as durable as one disk."

step "One of three nodes loses its disk"
ask "n1 has lost its votes and its log. May it vote again, and does the write survive?"
lose_disk 3
show_until "grep 'n1 has a new, empty data directory' .raft-cluster/n1.log"
show 'raft-ctl get a --timeout 30s' '^x$'
answer "n1 must not vote: it could vote twice in one term, or elect a leader that lacks a committed entry. The other nodes reject it" \
    "until you remove it and add it as a new member. They are a quorum, and keep the write."
end_raft
