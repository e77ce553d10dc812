#!/bin/sh
# DHT exercise 2: one public node, and two home networks behind NAT. A value that is stored in one home is found in the other. Needs Linux,
# root, ip and nft, and uses temporary namespaces.
# shellcheck disable=SC2016,SC2154  # `show` evaluates the command lines, which set variables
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
    end_with clean
    TMPDIR=$work $apart "$0" apart
    exit
fi

mount -t tmpfs none /run # `ip netns` stores its namespaces in /run
chosen_port=6881
begin_demo dht-node dht-put dht-get
echo "This exercise needs root, ip and nft. No packet leaves its network namespaces."
explain_pasting
namespaces='dht-public dht-router1 dht-router2 dht-home1 dht-home2'
for_both() { show "for i in 1 2; do $1; done"; }

# The addresses are public, because dht-node applies other rules to private ones.
step "Build an internet, and two homes with NAT routers"
show "for n in $namespaces; do ip netns add \$n; done"
show "for n in $namespaces; do ip -n \$n link set lo up; done"
show 'ip -n dht-public addr add 9.9.0.1/32 dev lo'
for_both 'ip -n dht-router$i link add wan type veth peer name line$i netns dht-public'
for_both 'ip -n dht-router$i link add lan type veth peer name eth0 netns dht-home$i'
show_function bring_up 'ip -n $1 addr add $3 dev $2 && ip -n $1 link set $2 up'
for_both 'bring_up dht-public line$i 9.9.$i.1/24'
for_both 'bring_up dht-router$i wan 9.9.$i.2/24'
for_both 'bring_up dht-router$i lan 192.168.1.1/24'
for_both 'bring_up dht-home$i eth0 192.168.1.2/24'
for_both 'ip -n dht-router$i route add default via 9.9.$i.1'
for_both 'ip -n dht-home$i route add default via 192.168.1.1'
show "rules='type nat hook postrouting priority srcnat; oifname wan masquerade'"
for_both 'ip netns exec dht-router$i nft "table ip nat { chain out { $rules; }; }"'
for_both 'ip netns exec dht-router$i sysctl -qw net.ipv4.ip_forward=1'
show 'ip netns exec dht-public sysctl -qw net.ipv4.ip_forward=1'

step "Start a public node, and a node in each home"
ask "Can a node behind NAT join the DHT, and can the other home reach it?"
show 'export DHT_BOOTSTRAP=9.9.0.1:6881; hash=0123456789abcdef0123456789abcdef01234567'
show_function start_node 'ip netns exec dht-$1 dht-node --listen $2:6881 >$1.log 2>&1 & echo $! >>pids'
show 'start_node public 9.9.0.1'
show_until 'grep -s ready public.log'
for_both 'start_node home$i 192.168.1.2'
for_both 'until grep -s joined home$i.log; do sleep 0.1; done'
show_failure 'ip netns exec dht-home1 dht-get $hash --bootstrap 9.9.2.2:6881 --timeout 500ms'
answer "It can join, because its outgoing query creates a NAT mapping for the reply. The other home cannot reach it: an unsolicited" \
    "datagram matches no mapping."

step "Exchange values"
ask "Can one home read a value that the other home has stored?"
for home in 1 2; do
    show "address=\$(XDG_DATA_HOME=\"\$PWD/home$home\" ip netns exec dht-home$home dht-put letter 'from home $home')"
    show "ip netns exec dht-home$((3 - home)) dht-get \$address" "^from home $home\$"
done
answer "Yes. The public node stores the value, and both homes reach it with outgoing queries."

step "Announce a torrent"
ask "A peer at 192.168.1.2 announces a torrent. Which address do other peers get?"
show 'ip netns exec dht-home1 dht-put --announce $hash --port 6001'
show 'ip netns exec dht-home2 dht-get --peers $hash --quiet'
output_is 9.9.1.2:6001
answer "The public address of its router, because a node records the source address of the announcement. To accept connections there," \
    "the router needs port forwarding."

step "Clean up"
show 'kill $(cat pids) && wait $(cat pids); unset DHT_BOOTSTRAP'
show "for n in $namespaces; do ip netns del \$n; done"
verdict
