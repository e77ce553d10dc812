#!/bin/sh
# Injects known bugs, one at a time, and shows which kinds of test detect each bug: unit tests, simulation or model checker.
# Usage: scripts/checks/mutants.sh [NAME...]     (default: all bugs in crates/wire/src/mutants.rs)
# One build contains all bugs, and NETBELT_MUTANT activates one of them. Of the simulations, it runs the gate's tests chosen_seeds_*, and then
# the slow tests every_seed_*. For elected_without_majority, it also checks that netsim reports the violation in its exit code and message.
# Environment: SEEDS=200 simulations for each bug; LIMIT=60 seconds for each kind of test; JOBS bugs at a time (default: one for each
# processor); FIRST=1 skips the remaining tests once a bug is detected. Without a NAME, the model checker always skips such a bug.
# Exits with status 1 if a bug is not detected, or if a simulation detects it only with a seed that is not among the chosen ones.
set -eu
name=mutants
root=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
cd "$root"
need_cargo
export SEEDS="${SEEDS:-200}" LIMIT="${LIMIT:-60}" FIRST="${FIRST:-0}" RUST_BACKTRACE=0
# Do not let proptest save these failures. They come from the injected bugs, so later test runs must not replay them.
export PROPTEST_DISABLE_FAILURE_PERSISTENCE=1

# instrument NAME COMMAND...: runs one kind of test, and stores the text for its table cell in `cell`.
instrument() {
    log=$MUTANTS_OUT/$mutant.$1
    shift
    if [ "$FIRST$caught" = 1yes ]; then
        cell="not asked"
        return
    fi
    began=$(date +%s)
    status=0
    timeout -k 5 "$LIMIT" "$@" --include-ignored --skip large_model_check >"$log" 2>&1 || status=$?
    took=$(($(date +%s) - began))
    case $status in
        0) cell="–" ;;
        124 | 137)
            cell="no end in $LIMIT s"
            if grep -q ' \.\.\. FAILED$' "$log"; then
                caught=yes
                cell="$(finding "$log"), $cell"
            fi
            ;;
        *)
            caught=yes
            cell="$(finding "$log"), $took s"
            ;;
    esac
}

# finding LOG: prints a short description of the failure in LOG.
finding() {
    panic=$(awk '/panicked at/ { found = 1; next } found && NF { print; exit }' "$1")
    seed=$(sed -n -e 's/.*(netsim [a-z]* --seed \([0-9]*\) .*/\1/p' -e 's/.*([a-z]*, seed \([0-9]*\))$/\1/p' "$1" | head -n 1)
    broken=$(sed -n 's/.*Unexpected "\([^"]*\)".*/\1/p' "$1" | head -n 1)
    missing=$(sed -n 's/.*Discovery for "\([^"]*\)" not found.*/\1/p' "$1" | head -n 1)
    failed=$(sed -n -e '/chosen_seeds_\|every_seed_\|everything_that_can_happen\|a_term_never_has_two/d' -e 's/^test \(.*\) \.\.\. FAILED$/\1/p' "$1")
    if [ -n "$failed" ]; then
        case $(echo "$failed" | wc -l) in
            1) echo "\`$failed\`" ;;
            *) echo "$(echo "$failed" | wc -l) tests" ;;
        esac
    elif [ -n "$seed" ]; then
        echo "seed $seed: ${panic%%:*}"
    elif [ -n "$missing" ]; then
        echo "never reached: $missing"
    elif [ -n "$broken" ]; then
        echo "$broken, $(sed -n 's/^\(.*\): \([0-9]*\) states,.*/after \2 states of "\1"/p' "$1" | tail -n 1)"
    else
        echo "${panic:-it failed}"
    fi
}

# Runs all kinds of test with the bug $mutant, and prints the bug's row of the table.
row() {
    caught=no
    export NETBELT_MUTANT="$mutant" NETBELT_SEEDS="$SEEDS"
    # Run only the tests of the protocol that contains the bug. The other tests would take most of the time.
    case $mutant in
        merge_* | plan_*) unit=netbelt_sync tests=merge:: storms=storms seeds='' ;;
        sync_backup_*) unit=netbelt_sync tests=backup:: storms=storms seeds='' ;;
        sync_*) unit=netbelt_sync tests=engine:: storms=storms seeds='' ;;
        refused_after_proposal) unit=netbelt_node tests=raft::api:: storms='' seeds='' ;;
        users_old_password_* | users_checked_* | users_trust_*) unit=netbelt_protocols tests=kv::tests::users:: storms='' seeds='' ;;
        users_*) unit=netbelt_node tests=raft::api::tests::users:: storms='' seeds='' NETBELT_SEEDS=1 ;;
        watch_*) unit=netbelt_node tests=watch:: storms='' seeds='' ;;
        txn_* | history_* | compaction_* | lease_* | lock_* | follower_answers_* | commit_not_announced* | lost_write_*)
            unit=netbelt_protocols tests='kv::lock:: kv::tests::requests:: replicated::' storms=protocols seeds=simulation::store::
            ;;
        bully_*) unit=netbelt_protocols tests=bully:: storms=protocols seeds=simulation::bully:: ;;
        dht_*) unit=netbelt_protocols tests='dht:: kademlia::' storms=protocols seeds=simulation::dht:: NETBELT_SEEDS=$((SEEDS / 4)) ;; # these simulations are slow
        replica_*) unit=netbelt_protocols tests=replica:: storms=protocols seeds=simulation::replica:: ;;
        timeouts_ignore_* | only_whole_* | slow_chunk_* | pace_*) unit=netbelt_protocols tests='progress:: patience:: raft' storms=protocols seeds=simulation::links:: ;;
        wiped_*) unit=netbelt_protocols tests='founding:: raft replicated::' storms=protocols seeds=simulation::wipes:: ;;
        restored_*) unit=netbelt_protocols tests=raft:: storms=protocols seeds=simulation::restores:: ;;
        retry_* | failed_* | forgotten_* | snapshot_forgets_sessions)
            unit=netbelt_protocols tests='kv:: replicated::' storms=protocols seeds=simulation::
            ;;
        *) unit=netbelt_protocols tests='host:: raft replicated::' storms=protocols seeds=simulation:: ;;
    esac
    # shellcheck disable=SC2086 # several filters
    instrument unit "$MUTANTS_OUT/$unit" $tests
    row="| \`$mutant\` | $cell"
    cell=none
    [ -z "$storms" ] || instrument simulation "$MUTANTS_OUT/$storms" "${seeds}chosen_seeds"
    if [ "$cell" = – ]; then
        instrument simulation "$MUTANTS_OUT/$storms" "${seeds}every_seed"
        [ "$status" != 101 ] || echo "$mutant" >>"$MUTANTS_OUT/unchosen"
    fi
    row="$row | $cell"
    cell=none
    [ -n "${MUTANTS_NAMED:-}" ] || FIRST=1 # the model checker is slow, and cannot change the result for a detected bug
    case $mutant in
        bully_*) instrument model "$MUTANTS_OUT/protocols" --nocapture bully_model:: ;;
        replica_*) instrument model "$MUTANTS_OUT/protocols" --nocapture replica_model:: ;;
        dht_* | merge_* | plan_* | sync_* | users_* | watch_* | refused_after_proposal) ;;
        timeouts_ignore_* | only_whole_* | slow_chunk_* | pace_*) ;; # the model checker has no time
        # The model checker has no store of data format 3. Its place is taken by the comparison with the store's model.
        txn_* | history_* | compaction_* | lease_*) instrument model "$MUTANTS_OUT/netbelt_sim" store:: ;;
        lock_* | follower_answers_* | commit_not_announced* | lost_write_*) ;;
        *) instrument model "$MUTANTS_OUT/protocols" --nocapture --skip _model:: model:: ;;
    esac
    echo "$row | $cell |" >"$MUTANTS_OUT/$mutant.row"
    [ "$caught" = yes ] || echo "$mutant" >>"$MUTANTS_OUT/survivors"
    cat "$MUTANTS_OUT/$mutant.row"
}
if [ "${1:-}" = --row ]; then
    mutant=$2
    row
    exit
fi

MUTANTS_OUT=$(mktemp -d)
export MUTANTS_OUT MUTANTS_NAMED="$*"
trap 'rm -rf "$MUTANTS_OUT"' EXIT
names=$*
[ $# -gt 0 ] || names=$(sed -n 's/^    "\([a-z_]*\)",$/\1/p' crates/wire/src/mutants.rs)

echo "Building the tests with all bugs in them (a few minutes)" >&2
# build ARGUMENTS...: builds tests with the bugs, and links them by name into $MUTANTS_OUT.
build() {
    cargo test --locked --no-run --features mutants "$@" 2>"$MUTANTS_OUT/build" || {
        cat "$MUTANTS_OUT/build" >&2
        exit 2
    }
    sed -n 's/.*(\(.*\/\([a-z_]*\)-[0-9a-f]*\))$/\1 \2/p' "$MUTANTS_OUT/build" |
        while read -r path name; do ln -sf "$PWD/$path" "$MUTANTS_OUT/$name"; done
}
build --config .cargo/optimised.toml --lib --test protocols --test storms

echo "| bug | unit tests | simulation | model checker |"
echo "|---|---|---|---|"
# shellcheck disable=SC2086 # the names are words
printf '%s\n' $names | xargs -P "${JOBS:-$(nproc)}" -n 1 scripts/checks/mutants.sh --row

case " $(echo "$names" | tr '\n' ' ') " in
    *" elected_without_majority "*)
        test=netsim::script::violation_exits_1_and_names_line_command_and_property
        NETBELT_MUTANT=elected_without_majority cargo test --locked --features mutants --config .cargo/optimised.toml --test cli -- \
            --exact "$test" >"$MUTANTS_OUT/cli" 2>&1 || true
        # Require one passed test, because cargo also succeeds if the name matches no test.
        grep -q '^test result: ok. 1 passed' "$MUTANTS_OUT/cli" || {
            cat "$MUTANTS_OUT/cli" >&2
            exit 1
        } ;;
esac
[ ! -s "$MUTANTS_OUT/survivors" ] || fail "nothing found: $(xargs <"$MUTANTS_OUT/survivors")"
[ ! -s "$MUTANTS_OUT/unchosen" ] || fail "add the seeds of these bugs to the tests chosen_seeds_*: $(xargs <"$MUTANTS_OUT/unchosen")"
