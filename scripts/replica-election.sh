#!/bin/sh
# An exercise on replica-node elections. It compares equal election timeouts with random ones, and shows that a network partition causes two
# leaders unless the nodes vote. Prints PASS or FAIL at the end.
#
# With ROUNDS=100, it also checks the failover time of --rule vote: the 99th percentile must be at most two election timeouts.
set -eu
name=replica-election
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/replica-lib.sh
. "$root/scripts/replica-lib.sh"
begin_replicas
rounds=${ROUNDS:-3}
# With equal timeouts, each failover takes several timeouts. Ten rounds are enough to show this.
fixed_rounds=$((rounds < 10 ? rounds : 10))
shortest=${TIMEOUT_MS:-400}
fixed=${shortest}ms..${shortest}ms
drawn=${shortest}ms..$((shortest * 5 / 4))ms

nth() { # FILE PERCENT
    sort -n "$1" | awk -v percent="$2" '{ all[NR] = $1 } END { at = int((NR * percent + 99) / 100); print all[at < 1 ? 1 : at] }'
}
settled() { [ "$(status_of "$(leader)" '| [.lag[] | select(.entries == 0 and .inSync)] | length')" -eq 2 ]; }
# kills LABEL TIMEOUTS N: kills the leader N times. Appends each failover time, in ms, to $work/LABEL.ms.
kills() {
    fresh "$1" vote semi-sync "$2"
    round=0
    while [ "$round" -lt "$3" ]; do
        round=$((round + 1))
        eventually settled || fail "$1, round $round: the followers did not catch up"
        old=$(leader)
        rest=$(others "$old")
        elected=$(sum_of elections)
        replicas kill "$old"
        begun=$(now_ms)
        # Poll every 10 ms, because the 100 ms interval of `within` is too coarse for this measurement.
        # shellcheck disable=SC2086  # one word a node
        until one_leads $rest; do
            [ $(($(now_ms) - begun)) -lt 30000 ] || fail "$1, round $round: no leader within 30 s"
            sleep 0.01
        done
        echo $(($(now_ms) - begun)) >>"$work/$1.ms"
        echo $(($(sum_of elections) - elected)) >>"$work/$1.elections"
        replicas restart "$old"
    done
}
# sum_of COUNTER: prints the sum of a metric over the nodes in $rest.
sum_of() {
    for node in $rest; do ask_of "$node" /metrics | awk -v name="netbelt_replica_$1_total" '$1 == name { print $2 }'; done |
        awk '{ sum += $1 } END { print sum + 0 }'
}
row() { printf '%-22s %8s %10s %10s %10s %20s\n' "$@"; }
table_row() {
    row "$2" "$(lines "$work/$1.ms")" "$(nth "$work/$1.ms" 50)" "$(nth "$work/$1.ms" 99)" "$(nth "$work/$1.ms" 100)" \
        "$(awk '{ sum += $1 } END { printf "%.1f", sum / NR }' "$work/$1.elections")"
}

step "kill -9 the leader, $rounds times: with equal and with random election timeouts"
ask "With equal timeouts, both followers become candidates at the same moment. How do they vote, and what happens if both retry at the same time?"
kills fixed "$fixed" "$fixed_rounds"
kills drawn "$drawn" "$rounds"
echo
row 'timeout' kills 'median ms' 'p99 ms' 'worst ms' 'candidates per kill'
table_row fixed "$fixed"
table_row drawn "$drawn"
echo
bound=$((2 * shortest))
late=$(nth "$work/drawn.ms" 99)
check "another node took over after each kill" [ "$(lines "$work/fixed.ms") $(lines "$work/drawn.ms")" = "$fixed_rounds $rounds" ]
# With fewer than 100 rounds, the 99th percentile is the maximum, so a single delay on a busy machine would fail the check.
if [ "$rounds" -ge 100 ]; then
    check "the p99 of $rounds kills is at most two timeouts: $late of $bound ms" [ "$late" -le "$bound" ]
else
    echo "      random timeouts: the slowest of $rounds kills took $late ms, and two timeouts are $bound ms (ROUNDS=100 checks this limit)"
fi

# watch_cut RULE MODE: disconnects the leader, and counts how often there are two leaders or none, until it has seen a new leader ten times.
# Queries the old leader after the new one, so that two positive responses prove that both were leaders at the same time.
watch_cut() {
    fresh "cut-$1" "$1" "$2" "$drawn"
    check "the leader acknowledges a write" eventually put_at_leader before '"all"'
    old=$(leader)
    rest=$(others "$old")
    replicas cut "$old"
    begun=$(now_ms)
    both=0 looks=0 none=0 seen=0
    while [ "$seen" -lt 10 ]; do
        [ $(($(now_ms) - begun)) -lt 60000 ] || fail "no other node took over within 60 s"
        looks=$((looks + 1))
        # shellcheck disable=SC2086  # one word a node
        if new=$(leader_among $rest); then
            seen=$((seen + 1))
            if leads "$old"; then both=$((both + 1)); fi
        elif ! leads "$old"; then
            none=$((none + 1))
        fi
        sleep 0.01
    done
    pass "$new takes over"
    terms="$old $(status_of "$old" '| "\(.role) of term \(.term)"'), $new $(status_of "$new" '| "\(.role) of term \(.term)"')"
    echo "$looks $both $none" >"$work/cut.$1"
    replicas heal
    check "after the partition, there is a leader and all nodes have the same data" eventually converged
    check "there is only one leader" eventually has_one_leader
}
has_one_leader() { [ "$(for node in n1 n2 n3; do if leads $node; then echo $node; fi; done | wc -l)" -eq 1 ]; }
step "A network partition between the leader and the other nodes: --rule lowest and --rule vote"
ask "The leader is disconnected. It cannot know whether the other nodes have crashed or are only unreachable. Does it remain the leader?"
watch_cut lowest async
lowest=$both
echo "      $terms"
watch_cut vote semi-sync
vote=$both
echo "      $terms"
echo
printf '%-22s %8s %14s %14s\n' 'rule' checks 'two leaders' 'no leader'
for which in lowest vote; do
    read -r looks both none <"$work/cut.$which"
    printf '%-22s %8s %14s %14s\n' "$which" "$looks" "$both" "$none"
done
echo
check "lowest: two leaders at the same time, seen $lowest times" [ "$lowest" -gt 0 ]
check "vote: never two leaders" [ "$vote" -eq 0 ]
verdict
