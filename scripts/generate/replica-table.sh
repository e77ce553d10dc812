#!/bin/sh
# Generates the tables in docs/replica-losses.md. They show how many writes each rule and replication mode loses under each kind of fault.
# Needs netsim in PATH or in NETBELT_BIN. SEEDS (default: 50) is the number of simulations for each cell. Takes two minutes on two
# processors with a release build.
set -eu
netsim=${NETBELT_BIN:+$NETBELT_BIN/}netsim
SEEDS=${SEEDS:-50}
page=$(dirname "$0")/../../docs/replica-losses.md
new=$(mktemp)
trap 'rm -f "$new"' EXIT

# field NAME: prints a numeric field of the JSON summary on stdin.
field() { sed -n "s/.*\"$1\":\([0-9]*\).*/\1/p"; }

# cell RULE MODE FAULTS [OPTION..]: prints the percentage of acknowledged writes that were lost, and how many writes were lost after a
# client had read them, separated by a semicolon.
cell() {
    rule=$1 mode=$2 faults=$3
    shift 3
    summary=$("$netsim" replica --nodes 3 --rule "$rule" --replication "$mode" --faults "$faults" --seeds "0..$SEEDS" --json "$@" |
        grep '"event":"summary"')
    lost=$(echo "$summary" | field lost) seen=$(echo "$summary" | field seen_and_gone)
    acknowledged=$(echo "$summary" | field acknowledged)
    if [ "$lost" = 0 ] && [ "$seen" = 0 ]; then
        echo "0;0"
    else
        awk -v l="$lost" -v a="$acknowledged" -v s="$seen" 'BEGIN { printf "%.2f %%;%d\n", 100 * l / a, s }'
    fi
}

rows=$(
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
)

# table CAPTION PATTERN: prints the rows without the part of each cell that matches PATTERN.
table() {
    printf '%s\n\n' "$1"
    echo "| rule, mode | crash | partition | pause | message loss, delay | all faults |"
    echo "|---|---|---|---|---|---|"
    printf '%s\n\n' "$rows" | sed "s/$2//g"
}

{
    sed '/^<!-- the tables/,$d' "$page"
    echo "<!-- the tables: scripts/generate/replica-table.sh writes them, with $SEEDS seeds per cell -->"
    table "The share of acknowledged writes that were lost:" ';[0-9]*'
    table "The number of writes that were rolled back after a client had read them:" '[0-9][0-9. %]*;'
    sed -n '/^<!-- end of the tables/,$p' "$page"
} >"$new"
cat "$new" >"$page"
