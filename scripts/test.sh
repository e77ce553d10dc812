#!/bin/sh
# Builds and runs the tests: see --help.
set -eu
name=test.sh
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
cd "$root"

case ${1:-} in
-h | --help)
    cat <<END
usage: scripts/test.sh [--portable] [--long]
       scripts/test.sh [--portable] [--all | --slow] [NAME...]
       scripts/test.sh [--portable] OPTION of cargo test...

Runs the default tests, and ends with the failed tests and the totals.

  --portable  with the implementation that macOS uses (scripts/portable.sh)
  --long      only the rest of 'cargo test': the tests in tests/long.txt, tests/tidy and the doc-tests
  --slow      only the slow tests: browsers, floods, the model checker and many seeds
  --all       the default, long and slow tests
  NAME        the default and long tests whose names contain it, such as sync::

Without a NAME or an OPTION, cargo's output and the list of skipped tests go to target/test.log. NETBELT_VERBOSE=1 prints them instead.
FEATURES=nats adds the tests of worker-pool's queue, which need nats-server.
END
    exit
    ;;
esac
need_cargo
if [ -z "${NETBELT_REPORTED:-}" ]; then
    is_verbose=${NETBELT_VERBOSE:-}
    for word; do
        case $word in --portable | --long | --slow | --all) ;; *) is_verbose=1 ;; esac
    done
    [ -z "$is_verbose" ] || exec scripts/checks/report.sh scripts/test.sh "$@"
    echo "$name: this takes a few minutes; cargo's output is in target/test.log"
    exec scripts/checks/report.sh --log target/test.log scripts/test.sh "$@"
fi
runner='' portable=''
if [ "${1:-}" = --portable ]; then
    shift
    scripts/portable.sh true || fail "--portable needs root or user namespaces. Without them, run NETBELT_PORTABLE=1 scripts/test.sh"
    PATH=$PATH:$root/scripts # cargo would split a runner's path at a space
    runner='portable.sh ' portable=' (portable)'
fi
# Make the kernel kill each test program when cargo exits, even if cargo is killed.
! setpriv --pdeathsig KILL true 2>/dev/null || runner="${runner}setpriv --pdeathsig KILL" # optional
if [ -n "$runner" ]; then
    host=$(rustc -vV | sed -n 's/^host: //p' | tr 'a-z-' 'A-Z_')
    export "CARGO_TARGET_${host}_RUNNER=$runner"
fi
export RUSTDOC="${RUSTDOC:-$root/scripts/rustdoc-wrapper.sh}"
# Unblock all signals. The programs under test would inherit a blocked SIGTERM, and could then not be stopped.
clean=''
! env --default-signal true 2>/dev/null || clean='env --default-signal' # optional

pid='' failed=0
# shellcheck disable=SC2317
end_run() { [ -z "$pid" ] || { kill "$pid" 2>/dev/null && wait; }; }
end_with end_run

# run ARGUMENT...: runs cargo test, in the background so that a signal can end it. report.awk takes the options of a failed test from the
# heading.
run() {
    set -- cargo test --locked ${FEATURES:+--features "$FEATURES"} "$@"
    printf '\n== %s\n' "$(echo "$*" | sed 's/ --exact .*/ --exact .../')$portable"
    $clean "$@" &
    pid=$!
    wait "$pid" || failed=1
    pid=''
}

# In gVisor, whose kernel always has this date, prints the tests that it cannot run, and reports their skips.
unsupported_tests() {
    [ "$(uname -v)" = '#1 SMP Sun Jan 10 15:06:54 PST 2016' ] || return 0
    awk '/^#/ { need = substr($0, 3); next } NF { print "SKIPPED " $0 ": needs " need }' tests/gvisor.txt >&2
    sed '/^#/d' tests/gvisor.txt
}

# The records of a removed test would stay for ever (tests/cli/common/record.rs).
[ $# -gt 0 ] || rm -rf target/tmp/contract
long=$(sed '/^#/d' tests/long.txt)
# shellcheck disable=SC2046,SC2086 # the names are words
case ${1:-} in
# cargo cannot exclude a test program, so two patterns divide them into tidy and the others.
'') run --no-fail-fast --lib --test '[!t]*' -- --exact $(printf -- '--skip %s ' $long $(unsupported_tests)) ;;
--long)
    [ $# = 1 ] || fail "--long takes no NAME: a NAME alone also selects long tests"
    run --no-fail-fast --lib --test '[!t]*' -- --exact $long
    run --no-fail-fast --test 't*'
    run --no-fail-fast --doc
    ;;
--all | --slow)
    if [ "$1" = --all ]; then slow=--include-ignored; else slow=--ignored; fi
    shift
    run --no-fail-fast --workspace --exclude netbelt-sim -- "$slow" "$@"
    FEATURES='' # the simulator has none
    # The large model checks are among the long runs of docs/contributing/testing.md.
    run --no-fail-fast --package netbelt-sim --config .cargo/optimised.toml -- "$slow" --skip large_model_check "$@"
    ;;
-*) run "$@" ;;
*) run --no-fail-fast -- "$@" ;;
esac
exit "$failed"
