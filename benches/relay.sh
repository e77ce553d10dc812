#!/bin/sh
# Compares `tcp-echo serve --forward` with socat's relay, as it is usually typed and with a large buffer. `tcp-echo bench` is the client, and
# `tcp-echo serve` the target. Then measures the relay with a delay, and its memory with many connections.
# Environment: see lib.sh; SECONDS_EACH (1); CONNECTIONS, for the memory (1000; 0 skips it)
set -eu

name=relay.sh
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=benches/lib.sh
. "$root/benches/lib.sh"
need jq
find_tools tcp-echo
tool=$NETBELT_BIN/tcp-echo
connections=${CONNECTIONS:-1000}

# serve COMMAND...: starts a server that listens on $port, and sets `addr` to its address.
serve() {
    addr=127.0.0.1:$port
    spawn "$@"
    await "$tool" probe "$addr"
    port=$((port + 1))
}
serve_own() { serve "$tool" serve --listen "127.0.0.1:$port" "$@"; }

# start_relays TARGET: sets `relays` to a NAME=ADDRESS for each relay.
start_relays() {
    serve_own --forward "$1"
    relays="tcp-echo=$addr"
    has_program socat || return 0
    options=fork,reuseaddr,bind=127.0.0.1,nodelay,backlog=4096
    serve socat "TCP-LISTEN:$port,$options" "TCP:$1,nodelay"
    relays="$relays socat=$addr"
    serve socat -b 131072 "TCP-LISTEN:$port,$options" "TCP:$1,nodelay"
    relays="$relays socat-b-128KiB=$addr"
}

# measure RELAYS ROW FIELD ARGUMENT...: runs `tcp-echo bench` through each relay, and records FIELD of its summary.
measure() {
    list=$1 row=$2 field=$3
    shift 3
    # shellcheck disable=SC2086  # one word for each relay
    for relay in $(in_order "$round" $list); do
        record "$row" "${relay%=*}" "$(
            "$tool" bench "${relay#*=}" --duration "${SECONDS_EACH:-1}s" --warm-up 300ms --json "$@" |
                jq "select(.event == \"summary\" and .errors == 0).$field"
        )"
    done
}

serve_own --discard
sink=$addr
start_relays "$sink"
to_sink=$relays
serve_own --forward "$sink" --delay 50ms
delayed=tcp-echo=$addr
serve_own
echoing=$addr
start_relays "$echoing"
for round in $(seq "$rounds"); do
    measure "$to_sink" '1 connection, one way: MB/s' mb_per_s --conns 1 --one-way
    measure "$relays" '50 connections, 64 KiB: MB/s' mb_per_s --conns 50 --size 64KiB
    measure "$relays" '50 connections, 64 bytes: messages/s' msgs_per_s --conns 50 --size 64
    measure "$delayed" '1 connection, download with --delay 50ms: MB/s' mb_per_s --conns 1 --reverse
done

# memory KIND ARGUMENT...: records the peak memory of a new relay under `tcp-echo bench`.
memory() {
    kind=$1
    shift
    serve_own --forward "$echoing"
    relay_pid=$!
    "$tool" bench "$addr" --conns "$connections" --warm-up 0s --duration 3s --timeout 30s "$@" >>"$dir/log" || fail "bench failed: $kind"
    record "$connections $kind connections: peak MiB" tcp-echo "$(awk '/VmHWM/ { print $2 / 1024 }' "/proc/$relay_pid/status")"
}
if [ "$connections" -gt 0 ]; then
    memory idle --rate 1
    memory busy --size 64KiB --window 16
fi
report
