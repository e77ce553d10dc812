#!/bin/sh
# Compares tcp-echo with socat and with epoll-echo.c, a minimal server that shows what the machine allows. `tcp-echo bench` is the client
# of all three. ROWS selects among:
#   small      50 connections, 64 bytes
#   large-2    2 connections, 64 KiB
#   large-50   50 connections, 64 KiB
#   reconnect  a new connection for each message
#   latency    1 connection, 64 bytes
#   idle       the memory of tcp-echo with many idle connections
# Many rounds of `reconnect` can fill a firewall's table of connections: then run the script in a network namespace.
# Environment: see lib.sh; ROWS (all); SECONDS_EACH (1); IDLE, the number of idle connections (10000; 0 skips them)
set -eu

name=echo.sh
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=benches/lib.sh
. "$root/benches/lib.sh"
need jq
find_tools tcp-echo
idle=0

servers=''
# serve NAME COMMAND...: starts a server that listens on $port, and adds NAME:PORT to `servers`.
serve() {
    servers="$servers $1:$port"
    shift
    spawn "$@"
    await "$NETBELT_BIN/tcp-echo" send "127.0.0.1:$port" x --timeout 1s
    port=$((port + 1))
}
own_port=$port
for build in $(builds tcp-echo); do
    serve "$build" "$(executable "$build")" serve --listen "127.0.0.1:$port" --max-conns 20000
    [ "$build" != tcp-echo ] || own_pid=$!
done
if has_program socat; then
    socat -V | grep '^socat version' | cut -d ' ' -f 1-3
    # The default of 8 KiB for each read would slow down large messages. More than a pipe holds could block socat.
    serve socat socat -b 65536 "TCP-LISTEN:$port,fork,reuseaddr,bind=127.0.0.1,nodelay,backlog=4096" PIPE
fi
if has_program cc; then
    cc -O2 -pthread -o "$dir/epoll-echo" "$root/benches/epoll-echo.c"
    serve epoll "$dir/epoll-echo" "$port"
    serve epoll-spread "$dir/epoll-echo" "$port" spread
fi

# measure ROW FIELD ARGUMENT...: runs `tcp-echo bench` against each server, and records FIELD of its summary.
measure() {
    row=$1 field=$2
    shift 2
    # shellcheck disable=SC2086  # one word for each server
    for server in $(in_order "$round" $servers); do
        record "$row" "${server%:*}" "$(
            "$NETBELT_BIN/tcp-echo" bench "127.0.0.1:${server#*:}" --duration "${SECONDS_EACH:-1}s" --warm-up 500ms --json "$@" |
                jq "select(.event == \"summary\" and .errors == 0).$field"
        )"
    done
}
for round in $(seq "$rounds"); do
    for choice in ${ROWS:-small large-2 large-50 reconnect latency idle}; do
        case $choice in
        small) measure '50 connections, 64 bytes: messages/s' msgs_per_s --conns 50 --size 64 ;;
        large-2 | large-50) measure "${choice#*-} connections, 64 KiB: MB/s" mb_per_s --conns "${choice#*-}" --size 64KiB ;;
        reconnect) measure 'a new connection for each message: messages/s' msgs_per_s --conns 8 --reconnect ;;
        latency) measure '1 connection, 64 bytes: median round trip, us' p50_us --conns 1 --size 64 ;;
        idle) idle=${IDLE:-10000} ;;
        *) fail "unknown row in ROWS: $choice" ;;
        esac
    done
done

all_open() { [ "$(find "/proc/$own_pid/fd" -lname 'socket:*' | wc -l)" -gt "$idle" ]; }
if [ "$idle" -gt 0 ]; then
    # Two clients share the connections, because each connection needs two file descriptors: a socket and a timer.
    for _ in 1 2; do
        spawn "$NETBELT_BIN/tcp-echo" bench "127.0.0.1:$own_port" --conns $(((idle + 1) / 2)) --rate 1 --warm-up 0s --duration 60s
    done
    await all_open
    record "$idle idle connections: resident MiB" tcp-echo "$(awk '/VmRSS/ { print $2 / 1024 }' "/proc/$own_pid/status")"
fi
report
