#!/bin/sh
# Runs the five examples, and checks what they print. EXAMPLES is their directory; by default, the script builds them.
set -eu
name=examples
root=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
need curl
if [ -z "${EXAMPLES:-}" ]; then
    need_cargo
    cargo build --manifest-path "$root/Cargo.toml" --target-dir "$root/target" --locked --quiet --examples
    EXAMPLES=$built/examples
fi
EXAMPLES=$(cd "$EXAMPLES" && pwd)
begin_cluster
dir=$(mktemp -d)
end_all() {
    cat "$dir"/*.pid 2>/dev/null | xargs kill 2>/dev/null || true
    rm -rf "$dir"
    end_cluster
}
end_with end_all

# prints TEXT COMMAND...: shows the output of COMMAND, which must contain TEXT.
prints() {
    text=$1
    shift
    ! command -v timeout >/dev/null || set -- timeout 300 "$@" # optional
    output=$("$@") || fail "$* failed: $output"
    echo "$output"
    case $output in *"$text"*) pass "$text" ;; *) fail "$* did not print $text" ;; esac
}

step pool
prints 'job 1: 9592 primes' "$EXAMPLES/pool"
step gossip
prints 'knows 42' "$EXAMPLES/gossip"
step dht_put_get
prints 'is hello' "$EXAMPLES/dht_put_get"
step kv_client
up 3
# shellcheck disable=SC2046 # one word for each node
prints 'watch: b"demo/worker" = None' "$EXAMPLES/kv_client" $(echo "$nodes" | tr , ' ')
cluster down

step replicated_counter
counter() { echo "127.0.0.1:$((RAFT_PORT + 10 + $1))"; }
start() {
    (cd "$dir" && exec "$EXAMPLES/replicated_counter" "n$1" "n1=$(counter 1)" "n2=$(counter 2)" "n3=$(counter 3)" >"n$1.out") &
    echo $! >"$dir/n$1.pid"
}
crash() { kill -9 "$(cat "$dir/n$1.pid")" && { wait "$(cat "$dir/n$1.pid")" 2>/dev/null || true; }; }
# add NODE AMOUNT: prints the new value. During an election, a failed attempt can count too.
add() { within 300 curl -sf -o "$dir/value" -d "{\"name\":\"visits\",\"add\":$2}" "$(counter "$1")/command" && cat "$dir/value"; }
for node in 1 2 3; do start $node; done
first=$(add 1 500) || fail "n1 accepts no command"
crash 1
second=$(add 2 2) || fail "n2 accepts no command"
check "without n1, the counter goes from $first to $second" test "$second" -gt "$first" -a "$first" -ge 500
cat "$dir"/*.out
crash 2
crash 3
start 1
start 3
within 300 curl -sf -o "$dir/value" -d '"visits"' "$(counter 1)/query" || fail "n1 does not answer"
check "after kill -9 of all, n1 has $second" test "$(cat "$dir/value")" = "$second"
prints 'no fault' "$EXAMPLES/replicated_counter" simulate
verdict
