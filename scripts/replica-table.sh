#!/bin/sh
# Generates the table in docs/replica-losses.md. It shows how many writes each rule and replication mode loses under each kind of fault.
# Needs netsim in PATH or in NETBELT_BIN. SEEDS (default: 50) is the number of simulations for each cell. Takes two minutes on two
# processors with a release build.
set -eu
netsim=${NETBELT_BIN:+$NETBELT_BIN/}netsim
SEEDS=${SEEDS:-50}
page=$(dirname "$0")/../docs/replica-losses.md
new=$(mktemp)
trap 'rm -f "$new"' EXIT

# field NAME: prints a numeric field of the JSON summary on stdin.
field() { sed -n "s/.*\"$1\":\([0-9]*\).*/\1/p"; }

# cell RULE MODE FAULTS [OPTION..]: prints the percentage of acknowledged writes that were lost, and how many writes were lost after a
# client had read them.
cell() {
    rule=$1 mode=$2 faults=$3
    shift 3
    summary=$("$netsim" replica --nodes 3 --rule "$rule" --replication "$mode" --faults "$faults" --seeds "0..$SEEDS" --json "$@" |
        grep '"event":"summary"')
    lost=$(echo "$summary" | field lost) seen=$(echo "$summary" | field seen_and_gone)
    acknowledged=$(echo "$summary" | field acknowledged)
    if [ "$lost" = 0 ] && [ "$seen" = 0 ]; then
        echo "0"
    else
        awk -v l="$lost" -v a="$acknowledged" -v s="$seen" 'BEGIN { printf "%.2f %%, %d read\n", 100 * l / a, s }'
    fi
}

{
    sed '/^<!-- the table/,$d' "$page"
    echo "<!-- the table: scripts/replica-table.sh writes it, with $SEEDS seeds per cell -->"
    echo "| rule, mode | crash | partition | pause | message loss, delay | all faults |"
    echo "|---|---|---|---|---|---|"
    for rule in lowest highest vote; do
        for mode in async "async 200ms" semi-sync sync; do
            set -- --min-replicas 1 --lag-timeout 0s
            [ "$mode" != "async 200ms" ] || set -- --min-replicas 1 --lag-timeout 200ms
            [ "${mode%% *}" != sync ] || set -- --min-replicas 1
            row="| \`$rule\`, \`${mode%% *}$([ "$mode" = "${mode%% *}" ] || echo " --lag-timeout ${mode#* }")\` |"
            for faults in crash partition pause loss,dup,delay loss,dup,delay,partition,crash,pause,disk; do
                row="$row $(cell "$rule" "${mode%% *}" "$faults" "$@") |"
            done
            echo "$row"
        done
    done
    # Copy the rest of the page, from the empty line after the table.
    sed -n '/^<!-- the table/,$p' "$page" | sed -n '/^$/,$p'
} >"$new"
cat "$new" >"$page"
