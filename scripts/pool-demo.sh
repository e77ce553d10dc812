#!/bin/sh
# Demonstrates worker-pool with real commands, and fails if a result is wrong. Takes a few seconds.
set -eu

name=pool-demo
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
begin_demo worker-pool
explain_pasting

step "Three workers double five numbers"
ask "There are more jobs than workers. Which worker gets the fourth job?"
show "worker-pool demo --workers 3 --jobs 5 --job-time 200ms"
for n in 1 2 3 4 5; do output_has "^worker [123]: job $n -> $((2 * n))\$"; done
answer "The first worker that becomes idle. All workers take jobs from one queue, so at most three jobs run at a time."

step "The order of results"
ask "Four jobs run at a time, and later jobs are faster. In which order does --keep-order print the results?"
show "seq 8 -1 1 | worker-pool -j 4 --keep-order -- sh -c 'sleep 0.\$1; echo slept 0.\$1' sh"
[ "$(output | sed -n 's/^slept 0.//p' | tr -d '\n')" = 87654321 ] || fail "the results are out of order"
answer "In the order of the input. The pool buffers a result until all earlier jobs have finished."

step "A job fails"
ask "The second of three jobs fails. Does the third job run?"
show "seq 3 | worker-pool -j 1 -- sh -c 'test \$1 != 2 && echo did \$1' sh; echo exit code \$?"
output_has 'job 2 \(2\)' '^did 3$' '^exit code 1$'
answer "Yes. The pool reports the failure, runs the other jobs, and exits with 1."

step "A job times out"
ask "A job starts a child process, and exceeds its timeout. Does the child survive?"
show "echo 1000 | worker-pool --timeout 1s -- sh -c 'sleep \$1 & echo \$! >child; wait' sh" 'timed out' 1
[ -z "$(command_line "$(cat child)")" ] || fail "the child process of the job is still running"
answer "No. Each job has its own process group, and the pool signals the whole group."

step "A timeout also ends a child process that has left the process group"
if command -v setsid >/dev/null; then detach=setsid; else detach='perl -e "setpgrp; exec @ARGV"'; fi # optional
if [ "$(uname -s)" = Linux ] && [ ! -e /proc/self ]; then                                            # optional
    echo "SKIPPED a part of $name: needs a list of the processes" >&2
else
    show "job='$detach sleep \$1 >/dev/null 2>&1 & echo \$! >apart; wait'"
    show "echo 1000 | worker-pool --timeout 1s -- sh -c \"\$job\" sh" '' 1
    [ -z "$(command_line "$(cat apart)")" ] || fail "the child process in another group is still running"
fi

step "Too few file descriptors"
ask "100 parallel jobs need more than the limit of 64 open files. Do some jobs fail?"
show "(ulimit -n 64; seq 100 | worker-pool -j 100 -- sh -c 'exec sleep 0.1') && echo all of them" 'all of them'
answer "No. The pool lowers its concurrency: a job waits until another one has released its file descriptors."

step "Resume from a job log"
ask "Two jobs have run, and the input gets new lines before and after them. Which jobs does --resume run?"
show "printf '%s\n' one two | worker-pool -j 1 --joblog log -- echo did"
show "printf '%s\n' zero one two three | worker-pool -j 1 --joblog log --resume -- echo did"
[ "$(output | grep ^did | tr '\n' ,)" = 'did zero,did three,' ] || fail "--resume ran the wrong commands"
show "cut -f 1,7,9 log"
[ "$(wc -l <log)" -eq 5 ] || fail "the log does not have one line for each job"
answer "Only zero and three. The pool finds a job in the log by its command, not by its position in the input."

step "The first success ends the others"
show "printf '%s\n' 1000 0.1 2000 | worker-pool -j 3 --first -- sh -c 'sleep \$1; echo \$1 wins' sh"
[ "$(output | grep wins)" = '0.1 wins' ] || fail "the output of another job was printed"

step "Shell injection"
ask "An input line contains '; touch pwned'. Does --shell run it?"
show "echo '; touch pwned #' | worker-pool --shell -- 'echo {} | tr a-z A-Z'"
if [ -e pwned ]; then fail "the text of a job was run as code"; fi
answer "No. The line reaches the command as data, so tr only converts it to upper case."

step "JSON lines are for programs"
show "printf '%s\n' 0 3 | worker-pool -j 1 --json -- sh -c 'exit \$1' sh" '"event":"summary".*"ok":1,"failed":1' 1
verdict
