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
    show "rm -f log; udp-listen --listen $addr $1 >log &"
    show_until 'grep -qs ready log'
}
# ended PATTERN...: waits until the listener exits, prints its output, and checks it.
ended() {
    show 'wait $! && cat log'
    for wanted in "$@"; do grep -q -e "$wanted" log || fail "the output lacks '$wanted'"; done
}
# Prints the numeric JSON field $1 of the listener's summary.
number() { sed -n "\$s/.*\"$1\":\([0-9.]*\).*/\1/p" log; }

step "Text, binary data and control characters"
ask "Three messages are sent over UDP. Does the receiver need a framing to separate them?"
listen '--count 3'
show "udp-send $addr hello"
show "udp-send $addr --hex fffe00"
show "printf 'two\\033[31mlines\\n' | udp-send $addr"
ended '^Received 5 bytes from 127\.0\.0\.1:[0-9]*: hello$' ': hex fffe00$' ': two\\x1b\[31mlines$' '^3 packets, 21 bytes, .* dropped'
answer "No. UDP preserves message boundaries: each read returns one datagram. The payload can be any bytes, so udp-listen escapes it."

step "JSON lines are for programs"
listen '--json --count 1'
show "udp-send $addr hello"
ended '"event":"packet","ts":"[-0-9]*T[0-9:]*\.[0-9]\{9\}Z","from":"127\.0\.0\.1:[0-9]*"' '"packets":1,'

step "A reply, and a closed port"
ask "UDP has no connections. How does a sender detect whether a datagram has arrived?"
listen '--reply echo --count 1'
show "udp-send $addr hello --wait-reply 30s" '^hello$'
ended '1 answered, 0 unanswered'
show "udp-send $addr hello; echo exit code \$?" '^exit code 3$'
answer "Only a reply from the application proves it. A closed port causes an ICMP 'port unreachable' (exit code 3), but a lost datagram" \
    "causes no error."

step "A flood"
ask "A sender transmits 20,000 datagrams in a second. What happens if the receiver is too slow?"
warn_of_speed
listen '--json --quiet'
show "udp-send $addr --size 64 --count 20000 --rate 20000"
if ! is_portable; then
    echo "(The next line waits until the socket's receive queue is empty.)"
    show_until "grep -q ':$(printf %04X "$port") 0*:0000 07 0*:0* ' $proc/net/udp"
fi
show 'kill $!'
ended '"event":"summary"'
if is_portable; then
    echo "(Only Linux's implementation counts the dropped datagrams.)"
    [ "$(number packets)" -gt 0 ] || fail "no datagram arrived"
else
    [ $(($(number packets) + $(number dropped))) = 20000 ] || fail "some datagrams are not counted"
fi
answer "UDP has no flow control, so the kernel drops datagrams when the receive buffer is full. Here, $(number packets) of 20000" \
    "arrived."
verdict
