#!/bin/sh
# Demonstrates tcp-echo: framing, the connection limit, shutdown and throughput. Fails if a result is wrong.
set -eu

name=echo-demo
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
begin_demo tcp-echo
explain_pasting
addr=127.0.0.1:$port

# serve OPTIONS: starts a server, and waits until it listens.
serve() {
    [ ! -e log ] || show 'rm log'
    show "tcp-echo serve --listen $addr${1:+ $1} >log 2>&1 & server=\$!"
    show_until 'grep -qs ready log'
}
stop() { show "kill \$server && wait \$server"; }

step "Framing"
ask "TCP delivers a byte stream. How does the server find the end of a message?"
serve '--frame lines --json'
show "tcp-echo send $addr hello world --frame lines" '^hello world$'
show "seq 100000 | tcp-echo send $addr --frame lines --check >echoed && wc -l echoed" '^ *100000 '
warn_of_speed
show "tcp-echo send $addr ping --frame lines --count 3 --json" '"event":"summary"'
answer "Both sides must agree on a framing, here a newline after each message. TCP preserves the order of the bytes, but not the" \
    "boundaries of writes."

step "Shutdown"
ask "The server receives SIGTERM. What does the next client get?"
stop
show 'tail -n 1 log' '"event":"summary"'
show "tcp-echo send $addr hello; echo exit code \$?" '^exit code 3$'
output_has refused
answer "Connection refused, at once. The server has closed its listening socket, so the kernel responds with a reset."

step "A connection limit"
ask "Two idle clients use up the limit of two connections. Does a third client wait?"
serve '--frame lines --max-conns 2 --json'
show "mkfifo idle; for i in 1 2; do tcp-echo send $addr 0<>idle >/dev/null 2>&1 & done"
show_until "[ \$(grep -c '\"event\":\"connect\"' log) -ge 2 ]"
show "tcp-echo send $addr knock --frame lines" 'too many connections \(limit 2\)' 5
stop
answer "No. The server accepts the connection, sends an error and closes it. Otherwise the client would wait in the listen backlog," \
    "without an explanation."

step "A greeting instead of an echo"
ask "Can a server send data to a client that sends nothing?"
serve '--greet Welcome --hangup'
show "tcp-echo send $addr </dev/null" '^Welcome$'
stop
answer "Yes. TCP is full duplex: either side can send first, and each direction is closed separately."

step "Throughput and latency"
warn_of_speed
serve ''
show "tcp-echo bench $addr --duration 1s --warm-up 200ms" ' 0 errors'
stop
verdict
