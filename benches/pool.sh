#!/bin/sh
# Measures the overhead per job. worker-pool, similar tools and a minimal posix_spawn loop each run `true` many times, two at a time.
# Then --pipe passes a large text to `wc -l`, beside GNU parallel and a single `wc -l`.
# Usage: benches/pool.sh [JOBS [ROUNDS [MIB]]]     (default: 5000 jobs, and 1024 MiB for --pipe)
# Environment: see lib.sh; CC, the C compiler for the loop (cc)
set -eu

case ${1:-} in
-h | --help) exec sed -n '2,/^set/s/^# //p' "$0" ;;
esac
name=pool.sh
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=benches/lib.sh
. "$root/benches/lib.sh"
need "${CC:-cc}"
find_tools worker-pool
jobs=${1:-5000}
rounds=${2:-$rounds}
mib=${3:-1024}
pool=$NETBELT_BIN/worker-pool

run_jobs() {
    case $program in
    posix_spawn) "$dir/spawn_loop" "$jobs" 2 true ;;
    worker-pool) "$pool" -j 2 -- true ;;
    worker-pool/json) "$pool" -j 2 --json -- true ;;
    worker-pool/joblog) "$pool" -j 2 -k --joblog "$dir/joblog-$round" -- true ;;
    xargs) xargs -P 2 -n 1 true ;;
    parallel) parallel --will-cite -j 2 true ;;
    rust-parallel) rust-parallel -j 2 true ;;
    esac <"$dir/jobs" >/dev/null
}
# Leaves the counts of lines in $dir/counts, and the peak memory of the largest process in $dir/memory.
run_pipe() {
    case $program in
    wc) set -- ;;
    worker-pool) set -- "$pool" -j 2 --pipe ;;
    parallel) set -- parallel --will-cite -j 2 --pipe ;;
    esac
    # shellcheck disable=SC2002 # the input must be a pipe
    cat "$dir/text" | env time -f %M -o "$dir/memory" "$@" wc -l >"$dir/counts"
}
# timed ROW COMMAND: records the duration of COMMAND.
timed() {
    began=$(now_ms)
    "$2" || fail "$program failed"
    record "$1: seconds" "$program" "$(echo $(($(now_ms) - began)) | awk '{ print $1 / 1000 }')"
}

"${CC:-cc}" -O2 -o "$dir/spawn_loop" "$root/benches/spawn_loop.c"
seq "$jobs" >"$dir/jobs"
programs='worker-pool worker-pool/json worker-pool/joblog posix_spawn'
for peer in xargs rust-parallel parallel; do
    if has_program "$peer"; then programs="$programs $peer"; fi
done
for round in $(seq "$rounds"); do
    # shellcheck disable=SC2086  # one word for each program
    for program in $(in_order "$round" $programs); do timed "$jobs times true, 2 at a time" run_jobs; done
done

if env time -f %M true 2>/dev/null; then
    yes 'a line of 64 bytes, as in a log: 0123456789 0123456789 01234567' | head -c $((mib << 20)) >"$dir/text"
    sync
    for round in $(seq "$rounds"); do
        for program in $(in_order "$round" worker-pool wc parallel); do
            [ "$program" != parallel ] || command -v parallel >/dev/null || continue
            timed "--pipe, $mib MiB to wc -l" run_pipe
            [ "$(awk '{ sum += $1 } END { print sum }' "$dir/counts")" = $((mib << 14)) ] || fail "$program lost lines"
            record '--pipe: peak MiB' "$program" "$(awk '{ print $1 / 1024 }' "$dir/memory")"
        done
    done
else
    echo 'skipped: --pipe, because GNU time is not installed'
fi
report
