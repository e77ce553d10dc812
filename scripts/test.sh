#!/bin/sh
# Builds and runs all tests, and lists those that were skipped. Arguments are passed to cargo test.
# FEATURES=nats adds the tests of the queue of worker-pool, which need more crates and nats-server.
set -eu
name=test.sh
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
cd "$root"
need_cargo
[ -n "${NETBELT_SKIPS_LISTED:-}" ] || exec scripts/skips.sh scripts/test.sh "$@"
# Raise the priority, because tests with time limits fail if other programs use all the processor time. This works only as root.
renice -n -10 -p $$ >/dev/null 2>&1 || true
# Make the kernel kill each test program when cargo exits, even if cargo is killed.
if setpriv --pdeathsig KILL true 2>/dev/null; then
    host=$(rustc -vV | sed -n 's/^host: //p' | tr 'a-z-' 'A-Z_')
    export "CARGO_TARGET_${host}_RUNNER=setpriv --pdeathsig KILL"
fi
# Unblock all signals. The programs under test would inherit a blocked SIGTERM, and could then not be stopped.
clean=''
if [ -n "$(sed -n 's/^SigBlk:[[:space:]0]*//p' /proc/self/status 2>/dev/null)" ] && env --default-signal true 2>/dev/null; then
    clean='env --default-signal'
fi
# Use four threads per processor, because the CLI tests mostly wait for processes and timeouts.
wait_threads=${RUST_TEST_THREADS:-$((4 * $(nproc)))}
if [ $# -gt 0 ]; then
    # shellcheck disable=SC2086
    RUST_TEST_THREADS=$wait_threads exec $clean cargo test --locked --features "${FEATURES:-}" "$@"
fi

cargo test --locked --features "${FEATURES:-}" --no-run
# Run the other tests at low priority while the CLI tests run.
others=$(mktemp)
# shellcheck disable=SC2086
nice -n 15 $clean cargo test --locked --features "${FEATURES:-}" --no-fail-fast --lib --test api --test corpus --test gossip --test protocols --test storms --test tidy >"$others" 2>&1 &
pid=$!
# shellcheck disable=SC2317
end_others() {
    kill "$pid" 2>/dev/null || true
    rm -f "$others"
}
end_with end_others
result=0
# shellcheck disable=SC2086
RUST_TEST_THREADS=$wait_threads $clean cargo test --locked --features "${FEATURES:-}" --test cli || result=$?
wait "$pid" || result=$?
cat "$others"
cargo test --locked --features "${FEATURES:-}" --doc || result=$?
exit "$result"
