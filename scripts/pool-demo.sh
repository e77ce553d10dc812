#!/bin/sh
# Demonstrates worker-pool with real commands, and fails if a result is wrong. Takes a few seconds.
set -eu

name=pool-demo
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
begin_demo worker-pool
explain_pasting

# Prints a command line and runs it. Stores its output in the files `out` and `err`, and its exit code in $code.
say() {
    printf '$ %s\n' "$*"
    code=0
    sh -c "$*" >out 2>err || code=$?
    cat out err
}
exits() { [ "$code" -eq "$1" ] || fail "the exit code is $code, not $1"; }

step "Three workers, five jobs: each doubles a number"
say "worker-pool demo --workers 3 --jobs 5 --job-time 200ms"
exits 0
for n in 1 2 3 4 5; do grep -q "^worker [123]: job $n -> $((2 * n))\$" out || fail "no worker doubled $n"; done

step "A command runs for each line, four at a time, and the results keep the order of the input"
say "seq 1 8 | worker-pool -j 4 --keep-order -- sh -c 'sleep 0.\$((9 - \$1)); echo \$1 squared is \$((\$1 * \$1))' sh"
exits 0
[ "$(cut -d ' ' -f 1 out | tr -d '\n')" = 12345678 ] || fail "the results are out of order"

step "A failed job is reported, the others run, and the exit code is 1"
say "printf '%s\n' a b c | worker-pool -- test b !="
exits 1
grep -q 'job 2 (b)' err || fail "the failed job is not reported"

step "A job that exceeds its time limit is ended together with its child processes"
say "echo 1000 | worker-pool --timeout 1s -- sh -c 'sleep \$1 & echo \$! >child; wait' sh"
exits 1
grep -q 'timed out' err || fail "the timeout is not reported"
[ -z "$(command_line "$(cat child)")" ] || fail "the child process of the job is still running"

step "This includes a child process that has left the process group"
if command -v setsid >/dev/null; then detach=setsid; else detach='perl -e "setpgrp; exec @ARGV"'; fi # optional
if [ "$(uname -s)" = Linux ] && [ ! -e /proc/self ]; then                                            # optional
    echo "SKIPPED a part of $name: needs a list of the processes" >&2
else
    say "echo 1000 | worker-pool --timeout 1s -- sh -c '$detach sleep \$1 >/dev/null 2>&1 & echo \$! >apart; wait' sh"
    exits 1
    [ -z "$(command_line "$(cat apart)")" ] || fail "the child process in another group is still running"
fi

step "With a low limit of open files, jobs wait for others to end, and all of them run"
say "(ulimit -n 64; seq 100 | worker-pool -j 100 -- sh -c 'exec sleep 0.1') && echo all of them"
exits 0
grep -q 'all of them' out || fail "not all jobs succeeded"

step "With a job log, a command that has run is skipped, even if the input has changed"
say "printf '%s\n' one two | worker-pool -j 1 --joblog log -- echo did"
exits 0
say "printf '%s\n' zero one two three | worker-pool -j 1 --joblog log --resume -- echo did"
exits 0
[ "$(tr '\n' , <out)" = 'did zero,did three,' ] || fail "--resume ran the wrong commands"
say "cut -f 1,7,9 log"
[ "$(wc -l <log)" -eq 5 ] || fail "the log does not have one line for each job"

step "The first success ends the others"
say "printf '%s\n' 1000 0.1 2000 | worker-pool -j 3 --first -- sh -c 'sleep \$1; echo \$1 was the quickest' sh"
exits 0
[ "$(cat out)" = '0.1 was the quickest' ] || fail "the output of another job was printed"

step "With --shell, the text of a job is never run as code"
say "echo '; touch pwned #' | worker-pool --shell -- 'echo {} | tr a-z A-Z'"
exits 0
if [ -e pwned ]; then fail "the text of a job was run as code"; fi

step "JSON lines are for programs"
say "printf '%s\n' 0 3 | worker-pool -j 1 --json -- sh -c 'exit \$1' sh"
exits 1
grep -q '"event":"summary".*"ok":1,"failed":1' out || fail "the summary is wrong"

echo
echo "pool-demo: all steps passed"
