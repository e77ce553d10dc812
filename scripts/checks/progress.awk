# Reads the output of cargo test so far, and prints its state in one line.

/^ +(Updating|Downloading|Blocking|Compiling) / { state = $1 == "Blocking" ? "waiting for another cargo" : tolower($1) " " $2 }
/^ +Building \[/ { state = $0; sub(/.*\] /, "building ", state); sub(/ +$/, "", state) }
/^ +Running .*\)$/ { state = $NF; gsub(/.*\/|-[0-9a-f]*\)$/, "", state); state = "running " state }
/^ +Doc-tests / { state = "running the doc-tests of " $2 }
/^test .* has been running for over / { is_late[$2] }
/^test .* \.\.\. (ok|FAILED)$/ { done++; failed += $NF == "FAILED"; delete is_late[$2] }

END {
    for (test in is_late) state = "waiting for " test
    print (done ? done " tests done, " failed " failed; " : "") state
}
