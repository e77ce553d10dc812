#!/bin/sh
# Fuzzes the decoders and state machines with libFuzzer, on a stable toolchain.
# Usage: scripts/checks/fuzz.sh [NAME...]      (default: all targets in fuzz/targets)
# Environment: SECONDS_EACH, the time for each target (default: 60); RUNS, the number of inputs for each target (default: no limit)
#
# fuzz/corpus/NAME.txt has one input on each line, in base64. crates/sim/tests/protocols/fuzz and tests/corpus replay it. After the fuzzing,
# the script rewrites it with a small set of inputs that covers the same edges as all old and new ones. RUNS=0 does only that.
#
# If an input causes a failure, the script prints it and exits with status 1. Add it to the corpus, followed by a space and a note on the
# fault. A line with a note is always kept.
set -eu
name=fuzz
root=$(cd "$(dirname "$0")/../.." && pwd)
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

work=$(mktemp -d)
remove_work() { rm -rf "$work"; }
end_with remove_work

# unpack DIR: writes each line of stdin to a file in DIR.
unpack() {
    mkdir "$1"
    count=0
    while read -r input _; do
        count=$((count + 1))
        base64 -d >"$1/$count" <<END
$input
END
    done
}
# pack DIR: prints a line for each file in DIR.
pack() { find "$1" -type f | while read -r file; do base64 -w 0 "$file" && echo; done | LC_ALL=C sort; }

# fuzzer OPTION... DIR...: runs the target. Exits after a failure, which a merge reports only through the saved input.
fuzzer() {
    if ! "$CARGO_TARGET_DIR/$host/release/examples/$name" -max_len=1500 -timeout=5 -rss_limit_mb=1000 -artifact_prefix="$dir/failed/" "$@" \
        2>"$dir/log" || [ -n "$(pack "$dir/failed")" ]; then
        tail -n 40 "$dir/log" >&2
        fail "$name fails on: $(pack "$dir/failed")"
    fi
}
# describe WHEN DIR: prints the number of inputs in DIR, and of the edges that they cover.
describe() {
    fuzzer -runs=0 "$2"
    echo "$1: $(find "$2" -type f | wc -l) inputs, $(sed -n 's/.*INITED cov: \([0-9]*\).*/\1/p' "$dir/log") edges"
}

for name in $names; do
    echo "== $name"
    dir=$work/$name corpus=corpus/$name.txt
    mkdir "$dir" "$dir/failed" "$dir/least"
    touch "$corpus"
    unpack "$dir/all" <"$corpus"
    describe before "$dir/all"
    if [ "${RUNS:-}" != 0 ]; then
        fuzzer -max_total_time="${SECONDS_EACH:-60}" -runs="${RUNS:--1}" -print_final_stats=1 "$dir/all"
        grep -E 'number_of_executed_units|average_exec_per_sec|peak_rss' "$dir/log"
    fi
    # With counters, an input would also be kept for running a loop more often.
    fuzzer -set_cover_merge=1 -use_counters=0 "$dir/least" "$dir/all"
    { sed -n '/ /p' "$corpus" && pack "$dir/least"; } | awk '!seen[$1]++' >"$dir/packed"
    unpack "$dir/kept" <"$dir/packed"
    describe after "$dir/kept"
    cp "$dir/packed" "$corpus"
done
