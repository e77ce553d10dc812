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
    rm -f log
    show "tcp-echo serve --listen $addr${1:+ $1} >log 2>&1 & server=\$!"
    logged ready log
}
stop() { show "kill \$server && wait \$server"; }
counts() { [ "$(grep -c "\"event\":\"$1\"" log)" -ge "$2" ]; }

step "The server echoes whole lines"
serve '--frame lines --json'
show "tcp-echo send $addr hello world --frame lines" '^hello world$'
show "seq 100000 | tcp-echo send $addr --frame lines --check >echoed && wc -l echoed" '^ *100000 '
warn_of_speed
show "tcp-echo send $addr ping --frame lines --count 3 --json" '"event":"summary"'

step "After SIGTERM, it prints a summary, and a client exits with 3"
stop
show 'tail -n 1 log' '"event":"summary"'
show "tcp-echo send $addr hello" refused 3

step "Two clients keep their connections open, so a third one is rejected"
serve '--frame lines --max-conns 2 --json'
show "mkfifo idle; for i in 1 2; do tcp-echo send $addr 0<>idle >/dev/null 2>&1 & done"
eventually counts connect 2 || fail "two clients could not connect"
show "tcp-echo send $addr knock --frame lines" 'too many connections \(limit 2\)' 5
stop

step "A greeting instead of an echo"
serve "--greet 'Hello from server' --hangup"
show "tcp-echo send $addr </dev/null" '^Hello from server$'
stop

step "Throughput and latency"
warn_of_speed
serve ''
show "tcp-echo bench $addr --duration 1s --warm-up 200ms" ' 0 errors'
stop
echo
echo "echo-demo: all steps passed"
