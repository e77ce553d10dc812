#!/bin/sh
# Runs a command, and then lists the skipped tests, the failed tests and the totals: report.sh [--allow FILE | --log FILE] COMMAND...
#
# A test or script reports a skip with the line `SKIPPED NAME: needs WHAT`. With --allow, a skip is a failure, unless `NAME: needs WHAT`
# matches one of the extended regular expressions in FILE. With --log, the output and the list of skips go to FILE.
set -eu
name=report.sh
root=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
work=$(mktemp -d)
# shellcheck disable=SC2317
clean() {
    [ -z "$pid" ] || kill "$pid" 2>/dev/null || true
    [ -z "$pid" ] || [ -z "$log" ] || { echo && print_failures; }
    rm -rf "$work"
}
# Prints the output so far, with a line for each state of cargo's progress bar.
plain_output() { LC_ALL=C tr -d '\000' <"$work/output" | LC_ALL=C tr '\r' '\n' | LC_ALL=C sed "s/$(printf '\033')\\[K//g"; }
# shellcheck disable=SC2317
test_state() { plain_output | LC_ALL=C awk -f "$root/scripts/checks/progress.awk"; }
print_failures() {
    routine='^ *$|^ +(Building|Compiling|Downloading|Downloaded|Finished|Running|Doc-tests) |^running [0-9]+ tests?$|^SKIPPED |^ok$'
    plain_output | grep -aEv "$routine|^test (result: ok|.* \.\.\. (ok$|ignored|SKIPPED ))" || true
}
pid='' log=''
end_with clean
if [ "${1:-}" = --allow ]; then
    sed '/^#/d; /^$/d' "$2" >"$work/allowed"
    shift 2
elif [ "${1:-}" = --log ]; then
    log=$2
    shift 2
    mkdir -p "$(dirname "$log")"
    export CARGO_TERM_COLOR=never CARGO_TERM_PROGRESS_WHEN=always CARGO_TERM_PROGRESS_WIDTH=100
fi

# The command runs in the background, so that a signal to this script can end it. There it would ignore SIGINT and have no stdin.
! env --default-signal=INT,QUIT true 2>/dev/null || set -- env --default-signal=INT,QUIT "$@" # optional
began=$(date +%s)
exec 3<&0
mkfifo "$work/pipe"
if [ -n "$log" ]; then exec 4>"$log"; else exec 4>&1; fi
tee "$work/output" <"$work/pipe" >&4 &
# The variables tell test.sh and check.sh that they need not start this script themselves, and that it needs their whole output.
NETBELT_REPORTED=1 NETBELT_VERBOSE=1 "$@" <&3 3<&- 4>&- >"$work/pipe" 2>&1 &
pid=$! result=0 tenths=0
while [ -n "$log" ] && kill -0 "$pid" 2>/dev/null; do
    sleep 0.1
    tenths=$((tenths + 1))
    show_state test_state
done
wait "$pid" || result=$?
pid=''
wait
if [ -n "$log" ]; then
    [ ! -t 1 ] || printf '\r\033[K'
    [ "$result" = 0 ] || print_failures
fi

grep -ao 'SKIPPED .*: needs .*' "$work/output" | sed 's/^SKIPPED //' | sort -u >"$work/skips"
if [ -s "$work/skips" ]; then
    step "Skipped tests, by what they need"
    tab=$(printf '\t')
    sed "s/: needs /$tab/" "$work/skips" | sort -s -t "$tab" -k 2 |
        awk -F '\t' '$2 != last { print last = $2 } { print "    " $1 }'
fi >&4
[ -z "$log" ] || [ ! -s "$work/skips" ] || echo "The end of $log lists the skipped tests, and what they need."
if [ -e "$work/allowed" ]; then
    # grep exits with 1 only if it has understood all expressions and every skip matches one.
    found=0
    grep -v -x -E -f "$work/allowed" "$work/skips" >"$work/unlisted" || found=$?
    [ "$found" = 1 ] || { step "Skips that are not allowed" && cat "$work/unlisted" && result=1; }
fi
plain_output |
    LC_ALL=C awk -v status="$result" -v seconds=$(($(date +%s) - began)) -f "$root/scripts/checks/report.awk" || result=1
exit "$result"
