#!/bin/sh
# exercises.sh NAME...: runs these exercises, and fails unless commands and an answer follow each question, and the lines of the commands
# have at most 100 characters. Also pastes the commands of raft-failover into a new shell.
set -eu
name=exercises
root=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
begin_demo netbelt
# Stands for the user's own cluster: a command that uses it fails.
export RAFT_DIR=/dev/null/own
limit=''
! command -v timeout >/dev/null || limit='timeout 300' # optional

# Reduces the output to one letter for each question, command and answer.
answers_each_question() { sed -n 's/^?  .*/q/p; s/^\$ .*/c/p; s/^=> .*/a/p' printed | tr -d '\n' | grep -Ex '(c*qc+a)+c*'; }
# Prints the lines of the commands, with their prompts.
commands() { awk '/^\$ / || is_continued { print; is_continued = /\\$/ }' printed; }
# results FILE: prints the results of raft-failover that do not depend on the elections.
results() { grep -Eo '^(ok,|kept$|written$|round/.$|destroyed)' "$1"; }

for exercise; do
    # The ports stay reserved for the pasted commands.
    RAFT_PORT=$port "$root/scripts/$exercise.sh" </dev/null >printed 2>&1 || { cat printed && fail "$exercise"; }
    cat printed
    if grep -q "^SKIPPED $exercise:" printed; then continue; fi
    check "$exercise shows commands and an answer for each question" answers_each_question
    ! commands | grep -E '.{101}' || fail "these commands of $exercise have more than 100 characters"
    [ "$exercise" = raft-failover ] || continue
    { sed -n 's/; export PATH=.*//p' printed && commands | cut -c 3-; } | $limit sh -u >pasted 2>&1 ||
        fail "the pasted commands failed: $(cat pasted)"
    expected=$(results printed)
    [ "$(results pasted)" = "$expected" ] || fail "the pasted commands have other results: $(cat pasted)"
    pass "the commands of $exercise work when pasted"
done
