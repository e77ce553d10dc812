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
usage: scripts/test.sh [--portable] [--all | --slow] [NAME...]
       scripts/test.sh [--portable] OPTION of cargo test...

Runs the same tests as 'cargo test', and ends with the skipped tests, the failed tests and the totals.

  --portable  with the implementation that macOS uses (scripts/portable.sh)
  --all       also the slow tests: browsers, floods, the model checker and many seeds
  --slow      only the slow tests
  NAME        only the tests whose names contain it, such as sync::

FEATURES=nats adds the tests of worker-pool's queue, which need nats-server.
END
    exit
    ;;
esac
need_cargo
[ -n "${NETBELT_REPORTED:-}" ] || exec scripts/checks/report.sh scripts/test.sh "$@"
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
    printf '\n== %s\n' "$*$portable"
    $clean "$@" &
    pid=$!
    wait "$pid" || failed=1
    pid=''
}

case ${1:-} in
--all | --slow)
    if [ "$1" = --all ]; then slow=--include-ignored; else slow=--ignored; fi
    shift
    run --no-fail-fast --workspace --exclude netbelt-sim -- "$slow" "$@"
    FEATURES='' # the simulator has none
    # The large model checks are among the long runs of docs/testing.md.
    run --no-fail-fast --package netbelt-sim --config .cargo/optimised.toml -- "$slow" --skip large_model_check "$@"
    ;;
-*) run "$@" ;;
*) run --no-fail-fast -- "$@" ;;
esac
exit "$failed"
