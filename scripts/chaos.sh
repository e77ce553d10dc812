#!/bin/sh
# Crashes, pauses and disconnects random nodes of a cluster while clients write to all of them. Then counts the acknowledged writes that are
# lost, for raft-node and for each rule and replication mode of replica-node. bully-elect gets the same faults, and an outage of its
# service's database. Afterwards, the warnings of all nodes must end. Prints PASS or FAIL.
#
#   scripts/chaos.sh ["raft"] ["bully"] ["replica"] ["lowest async"]..    default: all. "replica" has no options of mode
#   ROUNDS=10   faults for each cluster      NODES=3      SEED=1   repeats the same faults (the writes depend on the speed of the machine)
set -eu
name=chaos
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/replica-lib.sh
. "$root/scripts/replica-lib.sh"
begin_replicas
size=${NODES:-3}
members=$(seq -f n%g "$size")
find_tools replica-node raft-node raft-ctl bully-elect
rounds=${ROUNDS:-10} seed=$((${SEED:-$(now_ms)} % 2147483648)) # keeps the multiplication in `random` within 64 bits
[ $# -gt 0 ] || set -- raft bully replica 'vote sync' 'vote async' 'lowest sync' 'lowest semi-sync' 'lowest async'
end_with end_chaos
end_chaos() {
    [ ! -d "$work" ] || touch "$work/stop"
    [ -z "${RAFT_DIR:-}" ] || "$root/scripts/raft-cluster.sh" down >/dev/null 2>&1 || true
    [ ! -d "$work" ] || electors down
    end_replicas
}

# random N: sets `drawn` to a number from 0 to N - 1.
random() {
    seed=$(((seed * 1103515245 + 12345) % 2147483648))
    drawn=$((seed / 65536 % $1))
}

# start MODE: starts a cluster. MODE is `raft`, `bully`, `replica`, or a rule and a replication mode of replica-node.
start() {
    if [ "$1" = raft ]; then
        port=$((port + size))
        export RAFT_DIR="$work/raft" RAFT_PORT=$port
        "$root/scripts/raft-cluster.sh" up "$size"
    elif [ "$1" = bully ]; then
        port=$((port + size))
        rm -rf "$work"/n?.bully
        touch "$work/database"
        for node in $members; do electors restart "$node"; done
        check "the service runs on the highest node" eventually serves "n$size"
    elif [ "$1" = replica ]; then
        fresh replica '' '' 400ms..500ms
    else
        fresh "$(echo "$1" | tr ' ' -)" "${1% *}" "${1#* }" 400ms..500ms
    fi
}
nodes() {
    case $mode in
    raft) "$root/scripts/raft-cluster.sh" "$@" ;;
    bully) electors "$@" ;;
    *) replicas "$@" ;;
    esac
}

# electors VERB [NODE]: the verbs of `netbelt cluster` for bully-elect. The service runs while the file `database` exists.
electors() {
    case $1 in
    restart)
        # shellcheck disable=SC2016  # the service's shell expands it
        "$NETBELT_BIN/bully-elect" --id "${2#n}" --listen "127.0.0.1:$((port + ${2#n} - 1))" --data-dir "$work/$2.bully" \
            --peer "$(for peer in $members; do echo "${peer#n}=$(url "$peer" | cut -d / -f 3)"; done | paste -sd , -)" --restart --cut --grace 500ms \
            -- sh -c 'while [ -e "$0" ]; do sleep 0.2; done; exit 1' "$work/database" >>"$work/$2.log" 2>&1 &
        echo $! >"$work/$2.pid"
        eventually ask_of "$2" /livez || fail "$2 does not start: $(tail -n 1 "$work/$2.log")"
        ;;
    kill)
        { kill -KILL "$(cat "$work/$2.pid")" && wait "$(cat "$work/$2.pid")"; } 2>/dev/null || true
        rm "$work/$2.pid"
        ;;
    pause) kill -STOP "$(cat "$work/$2.pid")" ;;
    resume) kill -CONT "$(cat "$work/$2.pid")" ;;
    cut) ask_of "$2" /cut -f -o /dev/null -d "$(jq -n --arg own "${2#n}" "{peers: ([range($size) + 1 | tostring] - [\$own])}")" ;;
    heal) for member in $members; do ask_of "$member" /cut -f -o /dev/null -d '{"peers":[]}'; done ;;
    down) for member in $members; do [ ! -e "$work/$member.pid" ] || electors kill "$member"; done ;;
    esac
}
serves() { ask_of "$1" /status | is '.command != null'; }
has_failed() { ask_of "$1" /status | is '.failedRuns > 0'; }

key_url() { if [ "$mode" = raft ]; then echo "$(url "$1")/kv/$2"; else echo "$(url "$1")/key/$2"; fi; }

# write_to NODE: writes new keys in batches of 20 until the file `stop` exists. Records the status code and key of each write.
write_to() {
    batch=0
    while [ ! -e "$work/stop" ]; do
        batch=$((batch + 1))
        if [ "$mode" = raft ]; then
            request="url = \"$(url "$1")/kv?timeout=500ms\"\ndata = \"{\\\\\"key\\\\\":\\\\\"&\\\\\",\\\\\"value\\\\\":\\\\\"v\\\\\"}\""
        else
            request="url = \"$(url "$1")/key/&?timeout=500ms\"\nrequest = PUT\ndata = \"1\""
        fi
        seq 20 | sed "s/^/$1-$batch-/" |
            sed "s|.*|next\n$request\nwrite-out = \"%{http_code} &\\\\\\\\n\"\noutput = /dev/null\nmax-time = 5\nsilent|" | tail -n +2 >"$work/writes.$1"
        curl -K "$work/writes.$1" >>"$work/answers.$1" || sleep 0.1
    done
}

# Injects one random fault, and ends the fault after a random delay.
disturb() {
    random "$size" && node=n$((drawn + 1))
    random 4
    case $drawn in
    0) nodes kill "$node" && end_fault="restart $node" ;;
    1) nodes pause "$node" && end_fault="resume $node" ;;
    2) nodes cut "$node" && end_fault=heal ;;
    3)
        for node in $members; do nodes kill "$node"; done
        for node in $members; do nodes restart "$node"; done
        end_fault=''
        ;;
    esac
    random 15 && sleep "$((drawn / 10)).$((drawn % 10))"
    # shellcheck disable=SC2086  # they are words
    [ -z "$end_fault" ] || nodes $end_fault
    random 10 && sleep "0.$drawn"
}

disturb_repeatedly() {
    round=0
    while [ "$round" -lt "$rounds" ]; do
        round=$((round + 1))
        disturb
    done
}

# Prints the problems of all nodes, except those that need an operator: unsafe settings, and this machine's disk.
warnings() {
    for member in $members; do
        ask_of "$member" /status || echo '{"health":"a node does not answer","warnings":[]}'
    done | jq -r '(.health | select(. != "ok")), .warnings[] | select(contains("without --rule vote") or contains("nearly full") | not)'
}
is_calm() { problems=$(warnings) && [ -z "$problems" ]; }
# Failed runs and advice on timeouts last for a minute.
check_warnings_end() {
    within 1200 is_calm || fail "two minutes after the last fault, nodes still warn: $problems"
    pass "no node warns after the faults"
}

disturb_electors() {
    disturb_repeatedly
    rm "$work/database"
    check "an outage of the database reaches the lowest node" eventually has_failed n1
    touch "$work/database"
    check_warnings_end
    check "the service moves to the highest node on request" "$NETBELT_BIN/bully-elect" move "$size" --node "127.0.0.1:$port"
    electors down
}

the_leader() { if [ "$mode" = raft ]; then "$NETBELT_BIN/raft-ctl" --nodes "$(nodes nodes)" leader; else nodes leader; fi; }
row() { printf '%-18s %13s %8s %8s %10s\n' "$@"; }

row cluster acknowledged kept lost rejected/ >"$work/table"
for mode in "$@"; do
    step "$mode: $rounds random faults"
    start "$mode"
    if [ "$mode" = bully ]; then
        disturb_electors
        continue
    fi
    rm -f "$work/stop" "$work"/answers.*
    writers=''
    for node in $members; do
        write_to "$node" &
        writers="$writers $!"
    done
    disturb_repeatedly
    touch "$work/stop"
    # shellcheck disable=SC2086
    wait $writers
    check "there is a leader after the faults" eventually the_leader
    [ "$mode" = raft ] || check "all nodes have the same data" eventually converged
    check_warnings_end
    sed -n 's/^200 //p' "$work"/answers.* | sort >"$work/acknowledged"
    node=$(the_leader)
    sed "s|.*|url = \"$(key_url "$node" '&')\"\noutput = /dev/null|" "$work/acknowledged" >"$work/reads"
    curl -s --max-time 120 -w '%{http_code} %{url_effective}\n' -K "$work/reads" >"$work/found"
    sed -n 's/^404 .*\///p' "$work/found" | sort >"$work/lost"
    all=$(lines "$work/acknowledged") kept=$(grep -c '^200 ' "$work/found" || true) lost=$(lines "$work/lost") saved=-
    check "each of the $all acknowledged writes was read" [ $((all > 0 && all == kept + lost)) = 1 ]
    if [ "$mode" != raft ]; then
        rejected
        jq -r .key "$work/rejected" | sort -u >"$work/rejected.keys"
        saved=$(comm -12 "$work/lost" "$work/rejected.keys" | wc -l)
        check "each lost write is in rejected/" [ "$saved" -eq "$lost" ]
    fi
    case $mode in
    raft | replica | 'vote sync' | 'vote semi-sync') check "no acknowledged write is lost" [ "$lost" -eq 0 ] ;;
    esac
    row "$mode" "$all" "$kept" "$lost" "$saved" >>"$work/table"
    nodes down
done
echo
cat "$work/table"
verdict
