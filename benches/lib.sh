# Shared code of the benchmarks behind docs/performance.md: a temporary directory, background servers, and a report of ranges and ratios.
# Before it sources this file, a script must set `root` to the project's root directory and `name` to its own name.
#
# Environment: NETBELT_BIN, the directory of the tools (default: target/release, which is built); ROUNDS (3); BENCH_PORT, the first of 500 free
# ports; BENCH_DIR, the directory for the data (default: target). It should be on a disk, because fdatasync costs nothing in memory.
# In etcd.sh, scale.sh, replica.sh, echo.sh and the backups, OTHER_BINS lists directories with further builds, which run as TOOL@1, TOOL@2
# and so on.
# shellcheck shell=sh
export build_profile=release
# shellcheck source=scripts/lib.sh
. "${root:?}/scripts/lib.sh"

# shellcheck disable=SC2034  # the scripts use it
rounds=${ROUNDS:-3}
port=${BENCH_PORT:-$((20000 + $$ % 10000))}
mkdir -p "${BENCH_DIR:-$root/target}"
dir=$(mktemp -d "$(cd "${BENCH_DIR:-$root/target}" && pwd)/${name:?}.XXXXXX")
pids=''

# spawn COMMAND...: runs COMMAND in the background until `stop_all`, with its output in $dir/log.
spawn() {
    "$@" >>"$dir/log" 2>&1 &
    pids="$pids $!"
}
stop_all() { stop_with TERM; }
stop_with() {
    for pid in $pids; do kill -s "$1" "$pid" 2>/dev/null || true; done
    for pid in $pids; do wait "$pid" 2>/dev/null || true; done
    pids=''
    port=$((port + 10)) # connections of the stopped servers may still occupy their ports
}
remove_all() {
    stop_all
    [ "${status:-0}" -le 128 ] || [ ! -s "$dir/results" ] || report # after a signal, report the finished rounds
    rm -rf "$dir"
}
end_with remove_all

# await COMMAND...: retries COMMAND for 30 s, and then fails with the end of the servers' log.
await() { within 300 "$@" || fail "timed out: $*: $(tail -n 3 "$dir/log")"; }

# has_program COMMAND: succeeds if COMMAND exists, and otherwise prints that it is skipped.
has_program() {
    command -v "$1" >/dev/null && return
    echo "skipped: $1 is not installed"
    return 1
}

# certificate NAME OPTION...: creates $dir/NAME.key and $dir/NAME.crt.
certificate() {
    subject=$1
    shift
    openssl req -x509 -nodes -subj "/CN=$subject" -keyout "$dir/$subject.key" -out "$dir/$subject.crt" "$@" 2>>"$dir/log" ||
        fail "openssl failed: $(tail -n 3 "$dir/log")"
}

# in_order ROUND PROGRAM...: prints the programs, in even rounds backwards, because a program can disturb the next one.
in_order() {
    if [ $(($1 % 2)) = 0 ]; then order=tac; else order='cat'; fi
    shift
    printf '%s\n' "$@" | "$order"
}

# builds TOOL: prints the names of the tool's builds.
builds() { echo "${OTHER_BINS:-}" | awk -v tool="$1" '{ print tool; for (n = 1; n <= NF; n++) print tool "@" n }'; }
# executable BUILD: prints the path for such a name.
executable() {
    case $1 in
    *@*) echo "$(echo "$OTHER_BINS" | awk -v n="${1#*@}" '{ print $n }')/${1%@*}" ;;
    *) echo "$NETBELT_BIN/$1" ;;
    esac
}

# record ROW PROGRAM VALUE: stores the result of one round.
record() {
    [ -n "$3" ] || fail "no result from $2 for: $1"
    printf '%s\t%s\t%s\n' "$1" "$2" "$3" >>"$dir/results"
}

# record_writes ROW PROGRAM ARGUMENT...: runs benches/write_load, and records its rate, its p99 and the servers' processor time.
record_writes() {
    row=$1 program=$2
    shift 2
    sync
    LOAD_PIDS=$pids "$WRITE_LOAD" "$@" >"$dir/load" || fail "$program failed: $row"
    record "$row: writes/s" "$program" "$(cut -f 1 "$dir/load")"
    record "$row: p99, ms" "$program" "$(awk '{ print $3 / 1000 }' "$dir/load")"
    record "$row: processor time of the servers, us per write" "$program" "$(cut -f 5 "$dir/load")"
}

# Prints the median and the range of each program's results, grouped by row. The ratio is the result of the row's first program, which is
# netbelt, divided by this program's result in the same round. It is a tie if its range includes 1.
# If `ratio_base` names a program, each result is divided by that program's instead. A script whose results can be missing adds the round
# to each line of $dir/results.
report() {
    echo "$(nproc) processors, $(uname -sr): rounds, median (lowest..highest), and netbelt's ratio to ${ratio_base:-the others}"
    awk -F '\t' -v base="${ratio_base:-}" '
        function shown(value) { return sprintf(value >= 100 ? "%.0f" : "%.3g", value) }
        # Inserts a value into `sorted`, which has `size` values.
        function insert(value,    i) {
            for (i = ++size; i > 1 && sorted[i - 1] > value; i--) sorted[i] = sorted[i - 1]
            sorted[i] = value
        }
        function median() { return (sorted[int((size + 1) / 2)] + sorted[int(size / 2) + 1]) / 2 }
        function summary() { return sprintf("%8s (%s..%s)", shown(median()), shown(sorted[1]), shown(sorted[size])) }
        function is_tie() { return sorted[1] <= 1 && sorted[size] >= 1 }
        !($1 in programs) { rows[++row_count] = $1 }
        !(($1, $2) in count) { program[$1, ++programs[$1]] = $2 }
        {
            result[$1, $2, ++count[$1, $2]] = $3 + 0
            round = $4 ? $4 : count[$1, $2]
            in_round[$1, $2, round] = $3 + 0
            if (round > rounds) rounds = round
        }
        END {
            for (r = 1; r <= row_count; r++) {
                print rows[r]
                for (p = 1; p <= programs[rows[r]]; p++) {
                    key = rows[r] SUBSEP program[rows[r], p]
                    for (size = 0; size < count[key];) insert(result[key, size + 1])
                    printf "  %-24s %2d %-28s", program[rows[r], p], size, summary()
                    size = 0
                    own = base ? key : rows[r] SUBSEP program[rows[r], 1]
                    other = base ? rows[r] SUBSEP base : key
                    for (n = 1; own != other && n <= rounds; n++) {
                        if (!((own, n) in in_round && (other, n) in in_round)) continue
                        if (in_round[other, n]) insert(in_round[own, n] / in_round[other, n])
                    }
                    print size ? "ratio " summary() (is_tie() ? " tie" : "") : ""
                }
            }
        }' "$dir/results"
}
