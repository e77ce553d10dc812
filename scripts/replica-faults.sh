#!/bin/sh
# An exercise on replica-node faults: each node crashes in turn, two of three nodes crash, and the leader is disconnected from its
# followers. Counts the lost writes, and prints PASS or FAIL at the end.
set -eu
name=replica-faults
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/replica-lib.sh
. "$root/scripts/replica-lib.sh"
begin_replicas
timeout=${TIMEOUT:-800ms..1000ms}
writes=${WRITES:-100}

step "Three nodes, one leader, no votes"
ask "The node with the lowest ID leads, and it acknowledges a write as soon as its own disk has it. What can go wrong?"
fresh turns lowest async "$timeout"
replicas status
first=$(leader)
check "$first leads and acknowledges a write" put "$first" before '"all"'
check "all three nodes have the write" eventually converged

for node in n1 n2 n3; do
    step "kill -9 $node"
    ask "$(leader) leads, and $node crashes. Which nodes accept writes, and which nodes serve reads?"
    replicas kill $node
    begun=$(now_ms)
    rest=$(others $node)
    # shellcheck disable=SC2086  # one word a node
    check "one of the other nodes leads" eventually one_leads $rest
    # shellcheck disable=SC2086
    now=$(leader_among $rest)
    check "$now acknowledges a write" eventually put "$now" "without-$node" "\"$now\""
    echo "      $(ms "$begun") after the kill"
    for other in $rest; do
        check "$other has the write" eventually has "$other" "without-$node" "\"$now\""
        check "$other has the earlier write" has "$other" before '"all"'
    done
    replicas restart $node
    check "$node returns and has the write that it missed" eventually has $node "without-$node" "\"$now\""
    check "$now is still the leader" leads "$now"
    check "all three nodes have the same data" eventually converged
done

# alone RULE MODE: kills both followers, sends requests to the leader, and saves its responses in files.
alone() {
    fresh "alone-$1" "$1" "$2" "$timeout"
    leader=$(leader)
    check "$leader acknowledges a write while all nodes run" eventually put "$leader" before '"all"'
    for other in $(others "$leader"); do replicas kill "$other"; done
    check "$leader detects the crashes" eventually noticed
    begun=$(now_ms)
    code_of "$leader" /key/alone -X PUT -d '"alone"' >"$work/$1.code"
    echo "$(($(now_ms) - begun)) ms" >"$work/$1.time"
    cp "$work/body" "$work/$1.put"
    code_of "$leader" /leader >"$work/$1.leads"
    code_of "$leader" /key/before >"$work/$1.get"
    status_of "$leader" role >"$work/$1.role"
    status_of "$leader" 'warning // "none"' >"$work/$1.warning"
    status_of "$leader" guarantee >"$work/$1.guarantee"
    for other in $(others "$leader"); do replicas restart "$other"; done
    check "with all three nodes there is a leader" eventually one_leads n1 n2 n3
    check "the leader acknowledges a write" eventually put_at_leader together '"all"'
    check "all three nodes have the same data" eventually converged
}
noticed() {
    case $REPLICA_RULE in
    vote) not leads "$leader" ;;
    *) [ "$(status_of "$leader" warning)" != null ] ;;
    esac
}
step "Two of three nodes crash"
ask "Only the leader is left. Should it accept writes? One rule accepts them, the other rejects them. Which rule do you want at three in the morning?"
alone lowest async
alone vote semi-sync
row() { printf '%-22s %-44s %s\n' "$1" "$2" "$3"; }
of() { row "$1" "$(cut -c 1-44 "$work/lowest.$2")" "$(cat "$work/vote.$2")"; }
echo
row '' '--rule lowest --replication async' '--rule vote --replication semi-sync'
row 'PUT /key/alone' "$(cat "$work/lowest.code") $(jq -c '{success, acks}' "$work/lowest.put")" \
    "$(cat "$work/vote.code") $(jq -c '{error, currentRole}' "$work/vote.put")"
of '  time to answer' time
of 'GET /key/before' get
of 'GET /leader' leads
of 'role' role
for which in lowest vote; do
    printf '%s\n  warning: %s\n  guarantee: %s\n' "$which" "$(cat "$work/$which.warning")" "$(cat "$work/$which.guarantee")"
done
echo
check "lowest: the leader accepts writes alone" [ "$(cat "$work/lowest.code")" = 200 ]
check "lowest: it warns about a second leader" grep -q 'may have a second leader' "$work/lowest.warning"
check "vote: the node rejects writes with 503" [ "$(cat "$work/vote.code")" = 503 ]
check "vote: GET /leader returns 503, too" [ "$(cat "$work/vote.leads")" = 503 ]
check "both serve reads" [ "$(cat "$work/lowest.get") $(cat "$work/vote.get")" = '200 200' ]

# cut_off RULE MODE: disconnects the leader, and writes to both the old and the new leader. Counts the kept and lost writes.
cut_off() {
    fresh "cut-$1" "$1" "$2" "$timeout"
    forget_writes
    old=$(leader)
    put_many "$old" before 100
    [ "$(answered 200)" -eq 100 ] || fail "the leader rejected writes before the partition: $(sort "$work/codes" | uniq -c)"
    # These writes continue during the partition. Their timeout is short, because each write may time out on a leader without a majority.
    put_many "$old" old "$writes" '?timeout=200ms' &
    writer=$!
    replicas cut "$old"
    # shellcheck disable=SC2046  # one word a node
    check "one of the other nodes leads, too" eventually one_leads $(others "$old")
    # shellcheck disable=SC2046
    new=$(leader_among $(others "$old"))
    wait "$writer"
    put_many "$old" late 50 '?timeout=200ms'
    put_many "$new" new "$writes"
    taken=$(answered 200)
    unknown=$(answered 504)
    refused=$(answered 503)
    check "$new acknowledges writes" put "$new" last '"new"'
    replicas heal
    check "after the partition, all three nodes have the same data" eventually converged
    look_for "$(leader)" "$work/acknowledged"
    rejected
    jq -r 'select(.acknowledged) | .key' "$work/rejected" | sort >"$work/rejected.keys"
    kept=$(lines "$work/kept") lost=$(lines "$work/lost") saved=$(lines "$work/rejected.keys")
    {
        printf '%-22s %12s %9s %9s %9s %9s %9s\n' 'rule, mode' acknowledged kept lost 'rejected/' '503' '504'
        printf '%-22s %12s %9s %9s %9s %9s %9s\n' "$1, $2" "$taken" "$kept" "$lost" "$saved" "$refused" "$unknown"
    } >"$work/cut.$1"
}
step "A network partition between the leader and its followers: lowest, async"
ask "Clients on both sides continue to write, and two leaders acknowledge the writes. Which writes remain after the partition?"
cut_off lowest async
cat "$work/cut.lowest"
check "acknowledged writes were lost" [ "$lost" -gt 0 ]
check "acknowledged $taken = kept $kept + lines in rejected/ $saved" [ "$taken" -eq $((kept + saved)) ]
check "rejected/ has exactly the lost writes" cmp -s "$work/lost" "$work/rejected.keys"
"$NETBELT_BIN/replica-node" rejected "$REPLICA_DIR/$old" | head -n 3
rejected_at() { ask_of "$1" '/rejected?limit=1' | is '.files == 1 and (.writes | length == 1) and .more'; }
check "GET /rejected returns them, too" rejected_at "$old"

step "The same network partition: vote, semi-sync"
ask "A leader needs the votes of a majority, and a write needs two disks. Which answers do clients of the disconnected leader get?"
cut_off vote semi-sync
cat "$work/cut.lowest"
tail -n 1 "$work/cut.vote"
check "no acknowledged write is lost" [ "$lost" -eq 0 ]
check "acknowledged $taken = kept $kept" [ "$taken" -eq "$kept" ]
check "no write in rejected/ had been acknowledged" [ "$saved" -eq 0 ]
[ $((refused + unknown)) -ge 50 ] || fail "$old acknowledged writes alone"
pass "$old rejected $refused writes (503) and reported an unknown outcome for $unknown writes (504)"
verdict
