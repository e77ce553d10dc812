#!/bin/sh
# Runs the examples, and checks what they print. EXAMPLES is their directory; by default, the script builds them.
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
find_tools tcp-echo udp-listen udp-send worker-pool
PATH=$NETBELT_BIN:$PATH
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

# serve NAME COMMAND...: starts a server, and stores its address in `addr`. Its output goes to $dir/NAME.log.
serve() {
    server=$dir/$1
    shift
    "$@" >"$server.log" 2>&1 &
    echo $! >"$server.pid"
    logged 'ready on' "$server.log"
    addr=$(sed -n 's/.*ready on //p' "$server.log")
}

step echo
serve echo "$EXAMPLES/echo" serve 127.0.0.1:0
# An idle client and a silent server each take a timeout, so they run beside the other checks.
tcp-echo send "$addr" idle --frame lines --no-echo --keep-open --timeout 0 >"$dir/idle.log" 2>&1 &
logged idle "$dir/idle.log"
printf '%02000d\n' 0 | check "the server rejects a long line" not tcp-echo send "$addr" --frame lines --timeout 30s
logged 'limit of 1024' "$dir/echo.log"
check "tcp-echo gets 1000 lines back" test "$(seq 1000 | tcp-echo send "$addr" --frame lines --timeout 30s)" = "$(seq 1000)"
serve real tcp-echo serve --listen 127.0.0.1:0 --frame lines
check "the client prints the replies of tcp-echo" test "$("$EXAMPLES/echo" send "$addr" one two | xargs)" = 'one two'
serve reset tcp-echo serve --listen 127.0.0.1:0 --reset-after 0
check "the client fails after a reset" not "$EXAMPLES/echo" send "$addr" one
serve silent tcp-echo serve --listen 127.0.0.1:0 --discard
"$EXAMPLES/echo" send "$addr" one >"$dir/unanswered.log" 2>&1 &

step udp_listener
serve udp "$EXAMPLES/udp_listener" 127.0.0.1:0
prints 'got 5' udp-send "$addr" hello --wait-reply 30s
udp-send "$addr" --hex 1bff
prints 'got 8000' udp-send "$addr" "$(printf %08000d 0)" --wait-reply 30s
check "it escapes control characters" eventually grep -F ': \x1b\xff' "$dir/udp.log"
serve real-udp udp-listen --listen 127.0.0.1:0
udp-send "$addr" hello
logged hello "$dir/real-udp.log"
hello_in() { sed -n 's/:[0-9]*: hello$//p' "$dir/$1.log"; }
check "it prints a datagram as udp-listen does" test "$(hello_in udp)" = "$(hello_in real-udp)"

step channel_pool
prints 'job 9 -> 18' "$EXAMPLES/channel_pool"
results() { sed -n 's/^worker [123]: //p' | sort; }
expected=$(worker-pool demo --workers 3 --jobs 9 --job-time 1ms | results)
check "it has the results of worker-pool demo" test "$(echo "$output" | results)" = "${expected:-none}"

step select_timeout
prints 'no heartbeat for 2s after 5 heartbeats' "$EXAMPLES/select_timeout"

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

step "the timeouts of echo"
check "the server disconnects an idle client" eventually grep 'is idle' "$dir/echo.log"
check "the client gives up on a silent server" eventually grep 'no reply' "$dir/unanswered.log"
verdict
