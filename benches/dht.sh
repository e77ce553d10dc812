#!/bin/sh
# Measures how many find_node queries a node answers per CPU second. Compares dht-node with the mainline crate, libtorrent (Debian:
# python3-libtorrent), and a server that only sends fixed responses. dht-node/json also prints an event for each query.
# For dht-node, also measures signed puts, the ping latency during a flood of puts with invalid tokens, and the memory use, both when idle
# and after puts from a million addresses.
# Environment: see lib.sh; SECONDS_EACH (1); VALUES, the number of these puts (1000000; 0 stops after the comparison); DHT_LOAD, the built
# tests/interop/load.rs
set -eu

name=dht.sh
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=benches/lib.sh
. "$root/benches/lib.sh"
find_tools dht-node
load=${DHT_LOAD:-$root/target/interop/release/examples/load}
[ -n "${DHT_LOAD:-}" ] ||
    cargo build --manifest-path "$root/tests/interop/Cargo.toml" --target-dir "$root/target/interop" \
        --release --locked --quiet --example load

mkfifo "$dir/silence" # a stdin that never ends, because some servers exit at the end of their input
exec 9<>"$dir/silence"

number() { sed -n "s/.*\"$1\":\([0-9.]*\).*/\1/p"; }
# serve COMMAND...: starts a server on CPU 0, and stores its port in `port`.
serve() {
    : >"$dir/ready"
    taskset -c 0 "$@" >"$dir/ready" 2>"$dir/trouble" <&9 &
    server=$!
    pids="$neighbours $server"
    eventually grep -Eq 'port|127.0.0.1:' "$dir/ready" || fail "$1: $(cat "$dir/trouble")"
    port=$(sed -n '1s/.*\("port": *\|127.0.0.1:\)\([0-9]*\).*/\2/p' "$dir/ready")
}
stop() {
    kill "$server"
    wait "$server" 2>/dev/null || true
    pids=$neighbours
}
kib() { awk '/VmRSS/ { print $2 }' "/proc/$server/status"; }

"$load" neighbours >"$dir/neighbours" &
neighbours=$!
pids=$neighbours
eventually grep -q ports "$dir/neighbours"
others=$(tr -dc '0-9,' <"$dir/neighbours" | sed 's/[0-9][0-9]*/127.0.0.1:&/g')
# shellcheck disable=SC2046,SC2086  # one word a node
node() {
    case $1 in
    dht-node) serve "$NETBELT_BIN/dht-node" --quiet --listen 127.0.0.1:0 --bootstrap "$others" ;;
    dht-node/json) serve "$NETBELT_BIN/dht-node" --json --listen 127.0.0.1:0 --bootstrap "$others" ;;
    dht-node/state) serve "$NETBELT_BIN/dht-node" --quiet --listen 127.0.0.1:0 --bootstrap "$others" --state "$dir/state" ;;
    echo) serve "$load" echo 282 ;;
    mainline) serve "$load" mainline $(echo $others | tr , ' ') ;;
    libtorrent) serve /usr/bin/python3 "$root/benches/libtorrent_node.py" $(echo $others | tr , ' ') ;;
    esac
}

each=${SECONDS_EACH:-1}
programs='dht-node dht-node/json echo mainline'
if /usr/bin/python3 -c 'import libtorrent; print("libtorrent", libtorrent.__version__)' 2>/dev/null; then
    programs="$programs libtorrent"
else
    echo 'skipped: libtorrent is not installed'
fi
for round in $(seq "$rounds"); do
    # shellcheck disable=SC2086  # one word for each program
    for program in $(in_order "$round" $programs); do
        node "$program"
        if [ "$program" = echo ]; then what='answers'; else what='find'; fi
        record 'find_node: answers per processor second' "$program" \
            "$("$load" $what "$port" "$server" "$each" | number per_processor_second)"
        stop
    done
done
report
[ "${VALUES:-1000000}" -gt 0 ] || exit 0

node dht-node
printf 'idle: %s KiB resident\n' "$(kib)"
printf 'signed puts: %s\n' "$("$load" put "$port" "$server" "$each")"
printf 'a flood of puts with bad tokens: %s\n' "$("$load" flood "$port" "$each" 50000)"
stop
node dht-node/state
printf 'signed puts with --state: %s\n' "$("$load" put "$port" "$server" "$each")"
stop
node dht-node
printf 'values from as many addresses: %s' "$("$load" fill "127.0.0.1:$port" "${VALUES:-1000000}")"
printf ', %s KiB resident\n' "$(kib)"
stop
