#!/bin/sh
# Demonstrates the DHT across NAT, with one public node and two home networks that cannot be reached from outside. A value that is stored in
# one home is found in the other. Needs root, ip and nft, and uses temporary namespaces. Prints PASS or FAIL at the end.
set -eu
name=dht-nat
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
clean() { rm -rf "$work"; }
apart="unshare --net --mount --pid --fork --kill-child --mount-proc"

if [ "${1:-}" != apart ]; then
    probe='mount -t tmpfs none /run && ip netns add probe && ip netns exec probe nft add table ip probe'
    if ! $apart sh -c "$probe" >/dev/null 2>&1; then
        echo "SKIPPED $name: needs root, iproute2 and nftables" >&2
        exit 0
    fi
    find_tools dht-node dht-put dht-get
    work=$(mktemp -d "${TMPDIR:-/tmp}/netbelt-$name.XXXXXX")
    export work
    end_with clean
    $apart "$0" apart
    exit
fi

: "${work:?}"
mount -t tmpfs none /run # `ip netns` stores its namespaces in /run
in_ns() {
    ns=$1
    shift
    ip netns exec "$ns" env XDG_DATA_HOME="$work/$ns" DHT_BOOTSTRAP="$public" "$@"
}
# link NAMESPACE ADDRESS NAMESPACE ADDRESS: connects two namespaces with a veth pair.
link() {
    ip -n "$1" link add "to-$3" type veth peer name "to-$1" netns "$3"
    ip -n "$1" addr add "$2" dev "to-$3"
    ip -n "$3" addr add "$4" dev "to-$1"
    ip -n "$1" link set "to-$3" up
    ip -n "$3" link set "to-$1" up
}

# Use public IP addresses, because dht-node applies other rules to private addresses. No packet leaves this machine.
public=9.9.0.1:6881
for ns in public router-a router-b home-a home-b; do
    ip netns add "$ns"
    ip -n "$ns" link set lo up
done
ip -n public addr add 9.9.0.1/32 dev lo
for home in a b; do
    [ $home = a ] && net=1 || net=2
    link public "9.9.$net.1/24" "router-$home" "9.9.$net.2/24"
    link "router-$home" 192.168.1.1/24 "home-$home" 192.168.1.2/24
    ip -n "router-$home" route add default via "9.9.$net.1"
    ip -n "home-$home" route add default via 192.168.1.1
    ip netns exec "router-$home" sysctl -qw net.ipv4.ip_forward=1
    ip netns exec "router-$home" nft -f - <<END
table ip nat {
    chain out { type nat hook postrouting priority srcnat; oifname "to-public" masquerade; }
}
END
done
ip netns exec public sysctl -qw net.ipv4.ip_forward=1 # this namespace acts as the internet

torrent=0123456789abcdef0123456789abcdef01234567
node() {
    ns=$1
    shift
    in_ns "$ns" "$NETBELT_BIN/dht-node" --json "$@" >"$work/$ns.log" 2>&1 &
}
node public --listen "$public"
eventually grep -q ready "$work/public.log" || fail "the public node did not start: $(cat "$work/public.log")"
node home-a --listen 192.168.1.2:6881
node home-b --listen 192.168.1.2:6881
for home in a b; do
    eventually grep -q bootstrapped "$work/home-$home.log" || fail "home $home finds no other node: $(cat "$work/home-$home.log")"
done
pass "the node in each home knows the public node"
check "a node outside cannot reach the node in home b" \
    not in_ns home-a "$NETBELT_BIN/dht-get" $torrent --bootstrap 9.9.2.2:6881 --timeout 500ms

for way in "a b" "b a"; do
    here=${way% *} there=${way#* }
    address=$(in_ns "home-$here" "$NETBELT_BIN/dht-put" letter "from $here") || fail "home $here cannot store a value"
    got=$(in_ns "home-$there" "$NETBELT_BIN/dht-get" "$address") || fail "home $there does not find $address"
    check "home $there finds the value that home $here stored" [ "$got" = "from $here" ]
done
in_ns home-a "$NETBELT_BIN/dht-put" --announce $torrent --port 6001 >/dev/null || fail "home a cannot announce a torrent"
check "a torrent of home a is announced at the public address of its router" \
    [ "$(in_ns home-b "$NETBELT_BIN/dht-get" --peers $torrent)" = 9.9.1.2:6001 ]
verdict
