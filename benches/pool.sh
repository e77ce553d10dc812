#!/bin/sh
# Measures the overhead per job. worker-pool, similar tools and a minimal posix_spawn loop each run `true` many times, two at a time.
# Then --pipe passes a large text to `wc -l`, beside GNU parallel and a single `wc -l`.
# The tools take turns over several rounds, so that other load on the machine affects them equally. Prints the medians.
set -eu

usage() {
    cat <<'EOF'
usage: benches/pool.sh [JOBS [ROUNDS [MIB]]]      (default: 5000 jobs, 7 rounds, 1024 MiB for --pipe)

Environment:
  NETBELT_BIN  where worker-pool is (default: target/dist, built when missing)
  CC           the C compiler for the bare loop (default: cc)
  TMPDIR       holds the text for --pipe
EOF
}

case ${1:-} in
-h | --help)
    usage
    exit 0
    ;;
esac
jobs=${1:-5000}
rounds=${2:-7}
mib=${3:-1024}
root=$(cd "$(dirname "$0")/.." && pwd)
bin=${NETBELT_BIN:-$root/target/dist}

die() {
    echo "pool.sh: $*" >&2
    exit 1
}

if [ -z "${NETBELT_BIN:-}" ] && command -v cargo >/dev/null; then
    cargo build --manifest-path "$root/Cargo.toml" --target-dir "$root/target" --profile dist --locked --quiet --bin worker-pool
fi
[ -x "$bin/worker-pool" ] || die "no worker-pool in $bin: install cargo, or set NETBELT_BIN"
dir=$(mktemp -d "${TMPDIR:-/tmp}/netbelt-bench.XXXXXX")
trap 'rm -rf "$dir"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
"${CC:-cc}" -O2 -o "$dir/spawn_loop" "$root/benches/spawn_loop.c" || die "the bare loop needs a C compiler: set CC"
seq "$jobs" >"$dir/jobs"

run() {
    case $1 in
    posix_spawn) "$dir/spawn_loop" "$jobs" 2 true ;;
    worker-pool) "$bin/worker-pool" -j 2 -- true ;;
    worker-pool_--json) "$bin/worker-pool" -j 2 --json -- true ;;
    worker-pool_-k_--joblog)
        rm -f "$dir/log"
        "$bin/worker-pool" -j 2 -k --joblog "$dir/log" -- true
        ;;
    xargs) xargs -P 2 -n 1 true ;;
    parallel) parallel --will-cite -j 2 true ;;
    rust-parallel) rust-parallel -j 2 true ;;
    esac <"$dir/jobs" >/dev/null
}

candidates='posix_spawn worker-pool worker-pool_--json worker-pool_-k_--joblog'
for peer in xargs rust-parallel parallel; do
    if command -v "$peer" >/dev/null; then
        candidates="$candidates $peer"
    else
        echo "$peer is not installed: left out"
    fi
done

echo "$jobs x true, 2 at a time, $rounds rounds, $(nproc) processors, load $(cut -d ' ' -f 1 /proc/loadavg)"
round=0
while [ "$round" -lt "$rounds" ]; do
    round=$((round + 1))
    for candidate in $candidates; do
        # Run GNU parallel only in every third round, because it is much slower than the others.
        if [ "$candidate" = parallel ] && [ $((round % 3)) -ne 1 ]; then continue; fi
        before=$(date +%s%N)
        run "$candidate" || die "$candidate failed"
        after=$(date +%s%N)
        echo "$candidate $(((after - before) / 1000))" >>"$dir/times"
    done
done

# Divide each time by the time of the posix_spawn loop in the same round. Print the median of the times and of these ratios.
awk '
    function median(list, count,    i, j, value) {
        for (i = 2; i <= count; i++) {
            value = list[i]
            for (j = i - 1; j > 0 && list[j] > value; j--) list[j + 1] = list[j]
            list[j + 1] = value
        }
        return count % 2 ? list[(count + 1) / 2] : (list[count / 2] + list[count / 2 + 1]) / 2
    }
    $1 == "posix_spawn" { bare = $2 }
    {
        if (!($1 in count)) order[++names] = $1
        times[$1, ++count[$1]] = $2
        ratios[$1, count[$1]] = $2 / bare
    }
    END {
        printf "%-26s %10s %12s %8s %18s\n", "", "median s", "us a job", "ratio", "lowest..highest"
        for (n = 1; n <= names; n++) {
            name = order[n]
            for (i = 1; i <= count[name]; i++) { time[i] = times[name, i]; ratio[i] = ratios[name, i] }
            middle = median(time, count[name])
            typical = median(ratio, count[name])
            shown = name
            gsub("_-", " -", shown)
            printf "%-26s %10.3f %12.0f %8.2f %10.2f..%.2f\n", shown, middle / 1e6, middle / jobs, typical, ratio[1], ratio[count[name]]
        }
    }' jobs="$jobs" "$dir/times"

if ! env time -f %M true 2>/dev/null; then
    echo "GNU time is not installed: --pipe is left out"
    exit 0
fi
yes 'a line of 64 bytes, as in a log: 0123456789 0123456789 01234567' | head -c $((mib << 20)) >"$dir/text"

# Appends the time and the peak memory of the largest process to a file, and checks that each line has arrived.
pipe() {
    name=$1
    shift
    before=$(date +%s%N)
    # shellcheck disable=SC2002 # the input must be a pipe
    cat "$dir/text" | env time -f %M -o "$dir/memory" "$@" >"$dir/counts" || die "$name failed"
    after=$(date +%s%N)
    [ "$(awk '{ sum += $1 } END { print sum }' "$dir/counts")" = $((mib << 14)) ] || die "$name lost lines"
    echo "$(((after - before) / 1000)) $(cat "$dir/memory")" >>"$dir/pipe-$name"
}

round=0
while [ "$round" -lt "$rounds" ]; do
    round=$((round + 1))
    pipe wc wc -l
    pipe worker-pool "$bin/worker-pool" -j 2 --pipe wc -l
    if command -v parallel >/dev/null && [ $((round % 3)) -eq 1 ]; then
        pipe parallel parallel --will-cite -j 2 --pipe wc -l
    fi
done

printf '\n--pipe: %s MiB in blocks of 1 MiB to wc -l, 2 at a time\n' "$mib"
printf '%-26s %10s %12s %8s %18s\n' '' 'median s' 'MiB/s' ratio 'peak MiB'
ours=$(sort -n "$dir/pipe-worker-pool" | awk '{ time[NR] = $1 } END { print time[int((NR + 1) / 2)] }')
for name in wc worker-pool parallel; do
    [ -f "$dir/pipe-$name" ] || continue
    sort -n "$dir/pipe-$name" | awk -v name="$name" -v mib="$mib" -v ours="$ours" '
        { time[NR] = $1; if ($2 > peak) peak = $2 }
        END {
            middle = time[int((NR + 1) / 2)]
            printf "%-26s %10.3f %12.0f %8.2f %18.1f\n", name, middle / 1e6, mib / middle * 1e6, middle / ours, peak / 1024
        }'
done
