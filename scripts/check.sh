#!/bin/sh
# Runs all checks of CI: formatting, lints, licences, documentation, the macOS target, the demo, the exercises and the tests.
set -eu
name=check
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
cd "$root"
need_cargo
[ -n "${NETBELT_REPORTED:-}" ] || exec scripts/report.sh scripts/check.sh

began=$(date +%s)
step() { printf '\n== %s (after %s s)\n' "$*" $(($(date +%s) - began)); }

# together NAME COMMAND...: runs COMMAND in the background. `finish NAME` waits for the command and prints its output.
together() {
    job=$1
    shift
    setsid "$@" </dev/null >"$outputs/$job" 2>&1 &
    echo $! >"$outputs/$job.pid"
}
finish() {
    wait "$(cat "$outputs/$1.pid")" || { cat "$outputs/$1" >&2 && exit 1; }
    rm "$outputs/$1.pid"
    cat "$outputs/$1"
}
outputs=$(mktemp -d)
end_jobs() {
    for pid in "$outputs"/*.pid; do
        [ ! -f "$pid" ] || kill -- "-$(cat "$pid")" 2>/dev/null || true
    done
    rm -rf "$outputs"
}
end_with end_jobs

step "format"
cargo fmt --all --check
cargo fmt --manifest-path wasm/Cargo.toml --check
step "scripts"
if command -v shellcheck >/dev/null; then
    find . \( -name target -o -name node_modules \) -prune -o -name '*.sh' -exec shellcheck -x .ci/run {} +
else
    echo "SKIPPED the check of the scripts: needs shellcheck" >&2
fi
if command -v ruff >/dev/null && command -v mypy >/dev/null; then
    ruff check --no-cache benches scripts tests
    mypy --strict --ignore-missing-imports --cache-dir "$outputs/mypy" benches/backup.py benches/libtorrent_node.py benches/memory.py benches/network.py benches/soak.py benches/store.py scripts/*.py
else
    echo "SKIPPED the check of the Python code: needs ruff and mypy" >&2
fi
step "licences and duplicate crates"
if command -v cargo-deny >/dev/null; then
    cargo deny --locked check licenses bans sources
else
    echo "SKIPPED the check of the dependencies: needs cargo-deny" >&2
fi
step "one build for the demo and the tests"
# features EDGES: prints the crates of a build with their features.
features() {
    tree=$(cargo tree --locked --edges "$1" --prefix none --format '{p} {f}')
    echo "$tree" | sed 's/ (\*)$//' | sort -u
}
features normal,build >"$outputs/demo"
features normal,build,dev >"$outputs/tests"
! comm -23 "$outputs/demo" "$outputs/tests" | grep . ||
    fail "the tests compile these crates again: add the features that dev-dependencies turn on to Cargo.toml"
! grep async-nats "$outputs/demo" || fail "the default build has the queue's crates"

step "tests"
export FEATURES=nats
scripts/test.sh
step "a sample of the tests, with the portable implementation"
if scripts/portable.sh true; then
    scripts/test.sh --portable --lib --test cli -- disk::tests::presence:: all_tools::demo::short all_tools::stored_formats:: \
        raft::durability:: replica::rollback:: dht::node:: echo::transfer:: udp::reply:: pool::basics:: bully::single_node:: \
        netbelt::destroy:: sync::editors::
else
    echo "SKIPPED the portable tests: needs root or user namespaces" >&2
fi
# Let the scripts use the binaries that were built for the tests.
export NETBELT_BIN=target/debug

step "clippy, docs and macOS, beside the scripts, which mostly wait"
together lints sh -c 'cargo clippy --locked --features nats --all-targets -- -D warnings &&
    RUSTDOCFLAGS="-D warnings" cargo doc --locked --features nats --no-deps --document-private-items --quiet &&
    cargo clippy --locked -- -D warnings &&
    cargo check --locked -p netbelt-client' # without the features that the other crates turn on
together macos sh -c 'nice scripts/macos.sh check -- -D warnings ||
    { [ $? = 3 ] && echo "SKIPPED the check for macOS: needs the Rust target aarch64-apple-darwin"; }'
# shellcheck disable=SC2016  # the inner shell expands it
together replica sh -ec 'scripts/demo.sh replica; for exercise in faults lag election; do scripts/replica-$exercise.sh; done'
# shellcheck disable=SC2016
together raft sh -ec 'scripts/demo.sh raft; for exercise in basics failover partition persistence disaster lost-disk; do scripts/raft-$exercise.sh; done'
scripts/demo.sh
for demo in tcp udp pool bully dht sync sim; do scripts/demo.sh $demo; done
scripts/bully-split-brain.sh </dev/null
scripts/dht-nat.sh </dev/null
EXAMPLES=target/debug/examples scripts/examples.sh
finish replica
finish raft

step "beside other programs, and in containers"
for tool in raft replica queue; do together docker-$tool scripts/docker-$tool.sh; done
together etcd tests/etcd/run.sh kubernetes differential services etcdctl keys import certificates operation alerts
tests/interop/run.sh
step "packages"
scripts/play.sh || [ $? = 3 ] # 3: without the target, which the packages report
PROFILE=dev scripts/release.sh "$outputs/packages"
tests/packages.sh "$outputs/packages"
for tool in raft replica queue; do finish docker-$tool; done
finish etcd
finish lints
finish macos

step "slow tests"
unset NETBELT_BIN
scripts/test.sh --slow
step "done"
