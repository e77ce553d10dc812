#!/bin/sh
# Measures how many find_node queries a node answers per CPU second. Compares dht-node with the mainline crate, libtorrent (Debian:
# python3-libtorrent), and a server that only sends fixed responses. dht-node/json also prints an event for each query.
# For dht-node, also measures signed puts, the ping latency during a flood of puts with invalid tokens, and the memory use, both when idle
# and after puts from a million addresses.
# Environment: NETBELT_BIN, the directory of the tools (default: target/dist); ROUNDS (3); SECONDS_EACH (3); VALUES (1000000)
set -eu

name=dht-bench
root=$(cd "$(dirname "$0")/.." && pwd)
export build_profile=dist
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
find_tools dht-node
cargo build --manifest-path "$root/tests/interop/Cargo.toml" --target-dir "$root/target/interop" --release --locked --quiet --example load
load=$root/target/interop/release/examples/load
work=$(mktemp -d "${TMPDIR:-/tmp}/netbelt-$name.XXXXXX")
server='' neighbours=''
clean() {
    # shellcheck disable=SC2086  # one word a process
    kill $server $neighbours 2>/dev/null || true
    rm -rf "$work"
}
end_with clean

mkfifo "$work/silence" # a stdin that never ends, because some servers exit at the end of their input
exec 9<>"$work/silence"

number() { sed -n "s/.*\"$1\":\([0-9.]*\).*/\1/p"; }
# serve COMMAND...: starts a server on CPU 0, and stores its port in `port`.
serve() {
    : >"$work/ready"
    taskset -c 0 "$@" >"$work/ready" 2>"$work/trouble" <&9 &
    server=$!
    eventually grep -Eq 'port|127.0.0.1:' "$work/ready" || fail "$1: $(cat "$work/trouble")"
    port=$(sed -n '1s/.*\("port": *\|127.0.0.1:\)\([0-9]*\).*/\2/p' "$work/ready")
}
stop() {
    kill "$server"
    wait "$server" 2>/dev/null || true
    server=''
}
kib() { awk '/VmRSS/ { print $2 }' "/proc/$server/status"; }

"$load" neighbours >"$work/neighbours" &
neighbours=$!
eventually grep -q ports "$work/neighbours"
others=$(tr -dc '0-9,' <"$work/neighbours" | sed 's/[0-9][0-9]*/127.0.0.1:&/g')
# shellcheck disable=SC2046,SC2086  # one word a node
node() {
    case $1 in
    dht-node) serve "$NETBELT_BIN/dht-node" --quiet --listen 127.0.0.1:0 --bootstrap "$others" ;;
    dht-node/json) serve "$NETBELT_BIN/dht-node" --json --listen 127.0.0.1:0 --bootstrap "$others" ;;
    dht-node/state) serve "$NETBELT_BIN/dht-node" --quiet --listen 127.0.0.1:0 --bootstrap "$others" --state "$work/state" ;;
    echo) serve "$load" echo 282 ;;
    mainline) serve "$load" mainline $(echo $others | tr , ' ') ;;
    libtorrent) serve /usr/bin/python3 "$root/tests/interop/libtorrent_node.py" $(echo $others | tr , ' ') ;;
    esac
}

each=${SECONDS_EACH:-3}
echo "find_node answered in a second of the processor"
for round in $(seq "${ROUNDS:-3}"); do
    line="round $round:"
    for program in dht-node dht-node/json echo libtorrent mainline; do
        if [ $program = libtorrent ] && ! /usr/bin/python3 -c 'import libtorrent' 2>/dev/null; then continue; fi
        node $program
        if [ $program = echo ]; then what='answers'; else what='find'; fi
        "$load" $what "$port" "$server" "$each" >"$work/said" || fail "$program is not measured"
        line="$line $program $(number per_processor_second <"$work/said")"
        stop
    done
    echo "$line"
done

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
