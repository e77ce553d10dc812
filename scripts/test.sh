#!/bin/sh
# Runs all the tests. Builds what it needs; arguments go to cargo test.
set -eu
name=test.sh
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
cd "$root"
need_cargo
# Tests of time limits fail if other programs take all the processor time. Only root may change that.
renice -n -10 -p $$ >/dev/null 2>&1 || true
# A test program ends with cargo, also if cargo is killed.
if setpriv --pdeathsig KILL true 2>/dev/null; then
    host=$(rustc -vV | sed -n 's/^host: //p' | tr 'a-z-' 'A-Z_')
    export "CARGO_TARGET_${host}_RUNNER=setpriv --pdeathsig KILL"
fi
# The programs under test inherit blocked signals, and a program that blocks SIGTERM cannot be stopped.
clean=''
if [ -n "$(sed -n 's/^SigBlk:[[:space:]0]*//p' /proc/self/status 2>/dev/null)" ] && env --default-signal true 2>/dev/null; then
    clean='env --default-signal'
fi
# Most tests that start programs wait: for processes, and for time-outs.
wait_threads=${RUST_TEST_THREADS:-$((4 * $(nproc)))}
if [ $# -gt 0 ]; then
    # shellcheck disable=SC2086
    RUST_TEST_THREADS=$wait_threads exec $clean cargo test --locked "$@"
fi

cargo test --locked --no-run
# The simulations use the processor time that the programs under test leave.
others=$(mktemp)
# shellcheck disable=SC2086
nice -n 15 $clean cargo test --locked --no-fail-fast --lib --test gossip --test protocols --test storms --test tidy >"$others" 2>&1 &
pid=$!
# shellcheck disable=SC2317
end_others() {
    kill "$pid" 2>/dev/null || true
    rm -f "$others"
}
end_with end_others
result=0
# shellcheck disable=SC2086
RUST_TEST_THREADS=$wait_threads $clean cargo test --locked --test cli || result=$?
wait "$pid" || result=$?
cat "$others"
cargo test --locked --doc || result=$?
exit "$result"
