#!/bin/sh
# Fuzzes the decoders and state machines with libFuzzer, on a stable toolchain.
# Usage: scripts/fuzz.sh [NAME...]      (default: all targets in fuzz/targets)
# Environment: SECONDS_EACH, the time for each target (default: 60); RUNS, the number of inputs for each target (default: no limit)
# Inputs that reach new code are added to fuzz/corpus, which crates/sim/tests/protocols/fuzz and tests/corpus replay. If an input
# causes a failure, the script prints the name of the input's file and exits with status 1.
set -eu
name=fuzz
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
cd "$root/fuzz"
need_cargo
names=$*
[ $# -gt 0 ] || names=$(basename -s .rs targets/*.rs)
host=$(rustc -vV | sed -n 's/^host: //p')

# Instrument every edge and comparison for coverage. The explicit --target below keeps these flags away from build scripts.
coverage="-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 -Cllvm-args=-sanitizer-coverage-inline-8bit-counters"
coverage="$coverage -Cllvm-args=-sanitizer-coverage-pc-table -Cllvm-args=-sanitizer-coverage-trace-compares"
export CARGO_TARGET_DIR=../target/fuzz
set --
for name in $names; do set -- "$@" --example "$name"; done
RUSTFLAGS="$coverage" cargo build --locked --quiet --release --target "$host" "$@"

found=$(mktemp -d)
trap 'rm -rf "$found"' EXIT
for name in $names; do
    mkdir -p "corpus/$name" "$found/$name"
    echo "== $name"
    # Collect new inputs in a temporary directory. Then merge only those inputs into the corpus that add coverage.
    "$CARGO_TARGET_DIR/$host/release/examples/$name" -max_total_time="${SECONDS_EACH:-60}" -runs="${RUNS:--1}" -max_len=1500 \
        -timeout=5 -rss_limit_mb=1000 -print_final_stats=1 -artifact_prefix="$PWD/" "$found/$name" "corpus/$name" 2>"$found/log" || {
        tail -n 40 "$found/log" >&2
        exit 1
    }
    grep -E 'number_of_executed_units|average_exec_per_sec|peak_rss' "$found/log"
    "$CARGO_TARGET_DIR/$host/release/examples/$name" -merge=1 "corpus/$name" "$found/$name" 2>&1 | grep -E 'MERGE-OUTER: [0-9]+ new files' || true
done
