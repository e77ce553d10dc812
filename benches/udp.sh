#!/bin/sh
# Measures how many datagrams of 64 bytes udp-listen, socat and nc lose. Each writes the datagrams to a file, and has the same receive
# buffer. A request for 212992 bytes has the same effect as that value of net.core.rmem_max, the default limit on most systems.
# Environment: see lib.sh; COUNT (500000); RATE, per second (250000); BUFFERS, in bytes (4194304 212992)
set -eu

name=udp.sh
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=benches/lib.sh
. "$root/benches/lib.sh"
need jq ss
find_tools udp-listen udp-send
count=${COUNT:-500000}
size=64

receivers=udp-listen
for peer in socat nc; do
    if has_program "$peer"; then receivers="$receivers $peer"; fi
done
limit=$(cat /proc/sys/net/core/rmem_max)
buffers=''
for buffer in ${BUFFERS:-4194304 212992}; do
    if [ "$buffer" -le "$limit" ]; then
        buffers="$buffers $buffer"
    else
        echo "skipped: a buffer of $buffer bytes needs: sysctl -w net.core.rmem_max=$buffer"
    fi
done

# Linux reports twice the requested size.
has_buffer() { ss -Huam "sport = :$port" | grep -q "rb$((2 * buffer)),"; }
is_drained() { ss -Huam "sport = :$port" | grep -q '(r0,'; }

start() {
    case $1 in
    udp-listen) "$NETBELT_BIN/udp-listen" --listen "127.0.0.1:$port" --rcvbuf "$buffer" --out "$dir/got" >/dev/null 2>>"$dir/log" & ;;
    socat) socat -u "UDP4-RECV:$port,bind=127.0.0.1,rcvbuf=$buffer" STDOUT >"$dir/got" 2>>"$dir/log" & ;;
    # This is OpenBSD's nc. Without -d, it would exit at the end of stdin.
    nc) nc -d -u -l -I "$buffer" 127.0.0.1 "$port" >"$dir/got" 2>>"$dir/log" & ;;
    esac
    pids=$!
    await has_buffer
}
received() {
    if [ "$1" = udp-listen ]; then wc -l <"$dir/got"; else echo $(($(wc -c <"$dir/got") / size)); fi
}

for round in $(seq "$rounds"); do
    for buffer in $buffers; do
        # shellcheck disable=SC2086  # one word for each receiver
        for receiver in $(in_order "$round" $receivers); do
            start "$receiver"
            "$NETBELT_BIN/udp-send" "127.0.0.1:$port" --json --size $size --count "$count" --rate "${RATE:-250000}" >"$dir/sent"
            await is_drained
            stop_all
            record "buffer of $buffer bytes: % lost" "$receiver" \
                "$(received "$receiver" | awk -v sent="$count" '{ print 100 - 100 * $1 / sent }')"
            record 'rate that the sender reached: datagrams/s' "$receiver" "$(jq 'select(.event == "summary").pps' "$dir/sent")"
            rm "$dir/got"
        done
    done
done
report
