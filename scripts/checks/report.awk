# Reads the output of test.sh or check.sh, and prints the failed tests and the totals. Exits with 1 if neither a test nor a group ran.
# Variables: status is the command's exit code, and seconds its duration.

function add_failure(test, arguments) {
    if ((program, test) in is_failed) return
    is_failed[program, test]
    has_failure[program]
    failures = failures test "\n" (cargo == "" ? "" : "    " cargo " " target arguments "\n")
}
function add_test(test) {
    add_failure(test, target == "--doc" ? "" : " -- --include-ignored --exact " test)
}

{ gsub(/\033(\[[0-9;]*m|\(B)/, "") }

/^== group [a-z]+$/ { has_groups = 1 }
/^== (cargo test |group [a-z]+$)/ {
    cargo = $2 == "cargo" ? "cargo test" : ""
    if ($NF == "(portable)") cargo = "scripts/test.sh --portable"
    for (at = 3; cargo != "" && at < NF; at++)
        if ($at == "--features" || $at == "--config") cargo = cargo " " $at " " $(at + 1)
    target = program = ""
}
/^ +Running .*\)$/ {
    program = $NF
    gsub(/.*\/|-[0-9a-f]*\)$/, "", program)
    target = $2 == "unittests" ? "--lib" : "--test " program
}
/^ +Doc-tests / { program = "doc-tests of " $2; target = "--doc" }

/^test .* \.\.\. / {
    test = $0
    gsub(/^test |( - should panic)? \.\.\. .*/, "", test)
    has_run[test]
    if ($NF == "FAILED") add_test(test)
    is_left[program, test] = $NF == "slow"
}
# Other output can tear a test's line, but not the list at the end.
is_listing && /^    [^ ]/ { add_test(substr($0, 5)); next }
{ is_listing = $0 == "failures:" }
/^test result: / { passed += $4; failed += $6 }
/^error: test failed/ && !(program in has_failure) { add_failure(program ", which ended without a result", "") }
match($0, /SKIPPED .*: needs /) {
    test = substr($0, RSTART + 8)
    sub(/: needs .*/, "", test)
    is_skipped[test]
}

END {
    for (test in is_skipped) {
        skipped++
        passed -= (test in has_run) # the harness counts a skipped test as passed
    }
    for (test in is_left) left += is_left[test]
    if (failures != "") printf "\n== Failed tests, and the commands that repeat them\n%s", failures
    is_empty = status == 0 && !has_groups && passed + failed + skipped == 0
    printf "\n%s: %d passed, %d failed, %d skipped in %d s.", (status == 0 && !is_empty ? "PASS" : "FAIL"), passed, failed, skipped, seconds
    if (is_empty) printf " No test ran."
    else if (status != 0 && failures == "") printf " The error is above."
    else if (left && !has_groups) printf " --all adds the long tests and %d slow ones.", left
    print ""
    exit is_empty
}
