#!/bin/sh
# Runs all checks of CI: formatting, lints, licences, documentation, the demo, the exercises and the tests.
set -eu
name=check
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
cd "$root"
need_cargo
[ -n "${NETBELT_SKIPS_LISTED:-}" ] || exec scripts/skips.sh scripts/check.sh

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
    mypy --strict --ignore-missing-imports --cache-dir "$outputs/mypy" benches/libtorrent_node.py benches/memory.py benches/store.py scripts/*.py
else
    echo "SKIPPED the check of the Python code: needs ruff and mypy" >&2
fi
step "licences and duplicate crates"
if command -v cargo-deny >/dev/null; then
    cargo deny --locked check licenses bans sources
else
    echo "SKIPPED the check of the dependencies: needs cargo-deny" >&2
fi
step "build"
export FEATURES=nats
cargo test --locked --features "$FEATURES" --no-run --quiet
# Let the scripts use the binaries that were built for the tests. A second build would take as long as all the tests.
export NETBELT_BIN=target/debug
step "clippy and docs, beside the demo and the exercises"
# shellcheck disable=SC2016  # the inner shell expands it
together lints sh -c 'cargo clippy --locked --features nats --all-targets -- -D warnings &&
    RUSTDOCFLAGS="-D warnings" cargo doc --locked --features nats --no-deps --document-private-items --quiet &&
    cargo clippy --locked -- -D warnings && crates=$(cargo tree --locked --edges normal) && ! echo "$crates" | grep "async-nats"'
together page sh -c 'scripts/play.sh || [ $? = 3 ]' # 3: without the target, which the packages report
scripts/demo.sh
for exercise in basics failover partition persistence disaster; do
    step "exercise: $exercise"
    "scripts/raft-$exercise.sh" </dev/null
done
step "examples"
EXAMPLES=target/debug/examples scripts/examples.sh
step "exercise: dht-nat"
scripts/dht-nat.sh </dev/null
step "packages"
finish page
scripts/release.sh "$outputs/packages"
tests/packages.sh "$outputs/packages"
finish lints
step "beside other programs, and in containers"
together containers sh -c 'scripts/docker-raft.sh && scripts/docker-replica.sh && scripts/docker-queue.sh'
together kubernetes tests/etcd/run.sh kubernetes
together etcd tests/etcd/run.sh differential services etcdctl keys import
tests/interop/run.sh
finish containers
finish kubernetes
finish etcd
step "tests"
unset NETBELT_BIN
scripts/test.sh
step "done"
