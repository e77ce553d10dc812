#!/bin/sh
# Runs a command, and then lists the skipped tests, the failed tests and the totals: report.sh [--allow FILE] COMMAND...
#
# A test or script reports a skip with the line `SKIPPED NAME: needs WHAT`. With --allow, a skip is a failure, unless `NAME: needs WHAT`
# matches one of the extended regular expressions in FILE.
set -eu
name=report.sh
root=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
work=$(mktemp -d)
# shellcheck disable=SC2317
clean() {
    [ -z "$pid" ] || kill "$pid" 2>/dev/null || true
    rm -rf "$work"
}
pid=''
end_with clean
if [ "${1:-}" = --allow ]; then
    sed '/^#/d; /^$/d' "$2" >"$work/allowed"
    shift 2
fi

# The command runs in the background, so that a signal to this script can end it. There it would ignore SIGINT and have no stdin.
! env --default-signal=INT,QUIT true 2>/dev/null || set -- env --default-signal=INT,QUIT "$@" # optional
began=$(date +%s)
exec 3<&0
mkfifo "$work/pipe"
tee "$work/output" <"$work/pipe" &
# The variable tells test.sh and check.sh that they need not start this script themselves.
NETBELT_REPORTED=1 "$@" <&3 3<&- >"$work/pipe" 2>&1 &
pid=$! result=0
wait "$pid" || result=$?
pid=''
wait

grep -ao 'SKIPPED .*: needs .*' "$work/output" | sed 's/^SKIPPED //' | sort -u >"$work/skips"
if [ -s "$work/skips" ]; then
    step "Skipped tests, by what they need"
    tab=$(printf '\t')
    sed "s/: needs /$tab/" "$work/skips" | sort -s -t "$tab" -k 2 |
        awk -F '\t' '$2 != last { print last = $2 } { print "    " $1 }'
fi
if [ -e "$work/allowed" ]; then
    # grep exits with 1 only if it has understood all expressions and every skip matches one.
    found=0
    grep -v -x -E -f "$work/allowed" "$work/skips" >"$work/unlisted" || found=$?
    [ "$found" = 1 ] || { step "Skips that are not allowed" && cat "$work/unlisted" && result=1; }
fi
LC_ALL=C tr -d '\000' <"$work/output" |
    LC_ALL=C awk -v status="$result" -v seconds=$(($(date +%s) - began)) -f "$root/scripts/checks/report.awk" || result=1
exit "$result"
