#!/bin/sh
# Replication exercise 4: compares equal election timeouts with random ones, and shows that a network partition causes two leaders unless
# the nodes vote. Needs curl and jq.
# With ROUNDS=100, it also checks the failover time of --rule vote: the p99 must be at most two election timeouts.
# shellcheck disable=SC2016,SC2154  # `show` evaluates the command lines, which set variables
set -eu
name=replica-election
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/replica-lib.sh
. "$root/scripts/replica-lib.sh"
begin_replica_exercise
rounds=${ROUNDS:-3}
shortest=${TIMEOUT_MS:-400}
random=${shortest}ms..$((shortest * 5 / 4))ms

# failovers FILE TIMEOUT COUNT: kills the leader COUNT times, and appends each new leader, its term and the failover time to FILE. With
# async, the followers wait for their timeouts. With semi-sync, they would stand at once, in the order of their IDs.
failovers() {
    show_up vote async "$2"
    show_function kill_leader 'id=$(netbelt cluster kill leader | cut -d " " -f 2); start=$(jq -n now)'
    show_function await_leader 'until curl -fs "$all/leader" | grep term >new; do sleep 0.01; done'
    show_function report 'jq -c ".ms = ((now - $start) * 1000 | round)" new'
    for _ in $(seq "$3"); do
        show_caught_up
        # One line has the whole measurement, so that the time between two pasted lines does not count.
        show "kill_leader; await_leader; report | tee -a $1"
        output_fits ".leaderId != \"$id\""
        show 'netbelt cluster restart $id'
    done
    show 'netbelt cluster destroy'
    show "jq -s 'map(.ms) | sort' $1 >times"
    show "jq -c '{median_ms: .[length / 2 | floor], p99_ms: .[length * 0.99 - 1 | ceil], max_ms: max}' times"
}

step "The leader crashes, with equal election timeouts"
ask "Both followers time out at almost the same moment, and become candidates. What can go wrong?"
# Each failover can take several timeouts. Ten rounds are enough to show this.
failovers equal "${shortest}ms..${shortest}ms" $((rounds < 10 ? rounds : 10))
answer "Each can vote for itself, so that neither has a majority. Such a split vote wastes a term and a timeout, and only jitter keeps" \
    "it from repeating. Here, $(($(lines equal) + 1)) leaders took $(jq -s 'last.term' equal) terms. A rejected pre-vote can also cost a" \
    "timeout, but no term."

step "The leader crashes, with random election timeouts"
ask "Each node draws its timeout from $random. How does that help?"
failovers random "$random" "$rounds"
# With fewer than 100 rounds, the p99 is the maximum, so a single delay on a busy machine would fail the check.
[ "$rounds" -lt 100 ] || output_fits ".p99_ms <= 2 * $shortest"
answer "One follower usually times out first, and gets the other's vote. Split votes are rare, so a failover takes about one timeout." \
    "For more samples, run this exercise with ROUNDS=100."

# partition RULE MODE: disconnects the leader, and stores in `both` how many of ten samples have two leaders. Queries the old leader after
# the new one, so that two positive responses prove that both were leaders at the same time.
partition() {
    show_up "$1" "$2" "$random"
    show_put before 0
    show_leader
    show 'netbelt cluster cut $id'
    show_successor
    show 'for i in $(seq 10); do curl -fs $successor/leader $leader/leader | jq -sc .; done | uniq -c' leaderId
    both=$(output | awk '/leaderId.*leaderId/ { sum += $1 } END { print sum + 0 }')
    show 'netbelt cluster heal'
    show_converged
    show_leader
    show 'netbelt cluster destroy'
}

step "A network partition: --rule lowest"
ask "The leader is cut off, and cannot distinguish that from a crash of both followers. Does it remain a leader?"
partition lowest async
assert "two nodes lead at the same time" [ "$both" -gt 0 ]
answer "Yes, and the followers choose another one: $both of 10 samples show two leaders. This split brain lasts until the partition heals."

step "The same partition: --rule vote"
ask "A leader needs a majority. Are there two leaders again?"
partition vote semi-sync
assert "two nodes never lead at the same time" [ "$both" -eq 0 ]
answer "No. The old leader loses its quorum and steps down, and only the majority side can elect a new one."
verdict
