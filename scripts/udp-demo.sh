#!/bin/sh
# Demonstrates udp-listen and udp-send with real sockets, and fails if a result is wrong.
# Environment: NETBELT_BIN, the directory of the binaries (default: target/debug, built first)
set -eu

name=udp-demo
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
begin_demo udp-listen udp-send
explain_pasting
addr=127.0.0.1:$port

# listen OPTIONS: starts a listener, and waits until its socket is open.
listen() {
    rm -f log
    show "udp-listen --listen $addr $1 >log &"
    logged ready log
}
# ended PATTERN...: waits until the listener exits, prints its output, and checks it.
ended() {
    show 'wait $! && cat log'
    for wanted in "$@"; do grep -q -e "$wanted" log || fail "the output lacks '$wanted'"; done
}
# Prints the numeric JSON field $1 of the listener's summary.
number() { sed -n "\$s/.*\"$1\":\([0-9.]*\).*/\1/p" log; }

step "Text, binary data, and control characters, which are escaped"
listen '--count 3'
show "udp-send $addr hello"
show "udp-send $addr --hex fffe00"
show "printf 'two\\033[31mlines\\n' | udp-send $addr"
ended '^Received 5 bytes from 127\.0\.0\.1:[0-9]*: hello$' ': hex fffe00$' ': two\\x1b\[31mlines$' '^3 packets, 21 bytes, .* dropped'

step "JSON lines are for programs"
listen '--json --count 1'
show "udp-send $addr hello"
ended '"event":"packet","ts":"[-0-9]*T[0-9:]*\.[0-9]\{9\}Z","from":"127\.0\.0\.1:[0-9]*"' '"packets":1,'

step "A reply, and exit code 3 if the port is closed"
listen '--reply echo --count 1'
show "udp-send $addr hello --wait-reply 30s" '^hello$'
ended '1 answered, 0 unanswered'
show "udp-send $addr hello" '' 3

step "Each datagram of a flood is either received or counted as dropped"
warn_of_speed
listen '--json --quiet'
show "udp-send $addr --size 64 --count 20000 --rate 20000"
is_drained() { grep -q ":$(printf %04X "$port") 0*:0000 07 0*:0* " "$proc/net/udp"; }
is_portable || eventually is_drained || fail "the listener does not read its datagrams"
show 'kill $!'
ended '"event":"summary"'
if is_portable; then
    echo "(Only Linux's implementation counts the dropped datagrams.)"
    [ "$(number packets)" -gt 0 ] || fail "no datagram arrived"
else
    [ $(($(number packets) + $(number dropped))) = 20000 ] || fail "some datagrams are not counted"
fi
echo
echo "udp-demo: all steps passed"
