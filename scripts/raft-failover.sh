#!/bin/sh
# Raft exercise 2: one leader after another is killed or stopped. The cluster must keep working and lose no data.
# shellcheck disable=SC2016,SC2154  # `show` evaluates the command lines, which set variables
set -eu
name=raft-failover
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/raft-lib.sh
. "$root/scripts/raft-lib.sh"
begin_raft

# replace_leader kill|stop KEY: ends the leader $old, and writes KEY. Stores the milliseconds for both in `took`.
replace_leader() {
    show 'old=$(netbelt cluster leader); echo $old' '^n.$'
    begun=$(now_ms)
    show "netbelt cluster $1 \$old"
    show "raft-ctl set $2 written --timeout 30s" '^ok'
    took=$(($(now_ms) - begun))
    show_until 'netbelt cluster leader' "^n[^${old#n}]\$"
}

step "Start three nodes"
show_up 3
show_addresses 3
show_address_of
show 'raft-ctl set before kept --timeout 30s' '^ok'

step "The leader crashes, three times"
ask "The leader is killed with SIGKILL. How long do writes stall, and do the earlier writes survive?"
stalls=''
for round in 1 2 3; do
    replace_leader kill "round/$round"
    stalls="$stalls${stalls:+, }$took ms"
    show 'raft-ctl get before --timeout 30s' '^kept$'
    show 'netbelt cluster restart $old'
    show "raft-ctl --nodes \$(address_of \$old) get round/$round --timeout 30s" '^written$'
    assert "$old returns as a follower" [ "$(field "$old" state)" = follower ]
    echo
done
answer "Writes stall until the followers detect the crash and elect a new leader. Here, the kill and the next write took $stalls." \
    "Every committed write survives: a majority stores it, and no node votes for a candidate whose log is older than its own." \
    "The old leader returns as a follower, and catches up."

step "The leader shuts down gracefully"
ask "The leader receives SIGTERM. What can it do that a crashed leader cannot?"
replace_leader stop stopped
show 'netbelt cluster restart $old'
answer "It transfers the leadership before it exits, so the followers need not detect a failure."

step "Transfer the leadership"
ask "No node fails, but you want another node to lead. Does that need an election?"
show 'raft-ctl status --timeout 30s' ' leader '
show 'old=$(netbelt cluster leader)'
show 'if [ $old = n1 ]; then new=n2; else new=n1; fi; echo $new' '^n.$'
term=$(field "$old" term)
show_until 'raft-ctl transfer $new'
show 'raft-ctl status --timeout 30s' "^$new +[^ ]+ +leader "
new_term=$(field "$new" term)
assert "the transfer starts a new term" [ "$new_term" -gt "$term" ]
answer "Yes: the term rose from $term to $new_term. A term has at most one leader, so $new must win a new term. The old leader only brings" \
    "the log of $new up to date, and makes it start the election at once (TimeoutNow)."

step "Both followers crash"
ask "Only the leader is left. Can it commit a write?"
show 'for id in n1 n2 n3; do [ $id = $new ] || netbelt cluster kill $id; done'
show_failure 'raft-ctl set minority 1 --timeout 2s'
show 'netbelt cluster up -q' '^3 nodes'
show 'raft-ctl set majority 3 --timeout 30s' '^ok'
show 'raft-ctl list --keys --timeout 30s'
output_has '^before$' '^round/1$' '^round/2$' '^round/3$' '^stopped$' '^majority$'
show_checksums
answer "No. A commit needs a quorum, two of three. When the followers return, writes resume, and all nodes have every acknowledged write." \
    "The key 'minority' may exist too: a write that timed out can stay in the log, and commit later."
end_raft
