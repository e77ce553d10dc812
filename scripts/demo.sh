#!/bin/sh
# Demonstrates all netbelt tools with real processes, and fails if a result is wrong. Builds the tools first.
set -eu

name=demo
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"

[ -n "${NETBELT_BIN:-}" ] || step "Building (once; about 3 minutes on two cores)"
begin_cluster

# Prints a raft-ctl command and runs it.
say() {
    printf '$ raft-ctl %s\n' "$*"
    ctl "$@"
}
wrote() { ctl set "$1" "$2" --timeout 1s; }
show_everywhere() {
    eventually same_on n1 n2 n3 || fail "the nodes do not hold the same data"
    for node in n1 n2 n3; do
        printf '%s: ' "$node"
        ctl_at "$node" list --stale | tr '\t\n' '= '
        echo
    done
}

step "Three raft-node processes elect a leader"
up 3
cluster status
first=$(ctl leader)

step "Writes over HTTP, through any node"
for n in 1 2 3; do
    body="{\"key\":\"fruit/$n\",\"value\":\"$(echo 'apple pear plum' | cut -d ' ' -f $n)\"}"
    if command -v curl >/dev/null; then
        echo "\$ curl -d '$body' http://$(addr_of n$n)/kv"
        curl -sS --fail -d "$body" "http://$(addr_of n$n)/kv" || fail "n$n did not take a write"
    else
        value=$(echo 'apple pear plum' | cut -d ' ' -f $n)
        ctl_at n$n set "fruit/$n" "$value" || fail "n$n did not take a write"
    fi
done
say cas fruit/2 pear quince
if ctl cas fruit/2 pear lemon 2>"$RAFT_DIR/cas"; then fail "a compare-and-set with the wrong value took effect"; fi
printf '$ raft-ctl cas fruit/2 pear lemon\n%s (exit 1)\n' "$(cat "$RAFT_DIR/cas")"

step "kill -9 $first, the leader"
cluster kill "$first"
eventually leads_other_than "$first" || fail "no new leader within 10 s"
second=$(ctl leader)
echo "$second leads now"
cluster status

step "The other two go on"
eventually wrote fruit/4 cherry || fail "two of three nodes do not take a write"
say set fruit/5 fig
say get fruit/2
[ "$(ctl get fruit/2)" = quince ] || fail "an acknowledged write is gone"

step "$first comes back and catches up"
cluster restart "$first"
show_everywhere

step "kill -9 all three, start them again"
for node in n1 n2 n3; do cluster kill $node; done
cluster up
[ "$(ctl list fruit/ --keys | wc -l)" -eq 5 ] || fail "acknowledged writes are gone"
show_everywhere

step "How fast, for two seconds each"
say bench --clients 64 --reads 0 --duration 2s
say bench --clients 64 --reads 1 --duration 2s
say bench --clients 1 --reads 0 --duration 2s

step "In the end"
eventually same_on n1 n2 n3 || fail "the nodes do not hold the same data"
cluster status

step "TCP: tcp-echo"
"$root/scripts/echo-demo.sh"
step "UDP: udp-listen, udp-send"
"$root/scripts/udp-demo.sh"
step "Commands, N at a time: worker-pool"
"$root/scripts/pool-demo.sh"
step "Who leads, by number: bully-elect"
"$root/scripts/bully-demo.sh"
step "Values under names, found without a server: dht-node, dht-put, dht-get"
"$root/scripts/dht-demo.sh" </dev/null
step "Directories that stay the same: sync-peer"
"$root/scripts/sync-demo.sh" </dev/null
step "One leader's writes on many nodes: replica-node"
for exercise in basics faults lag election; do
    "$root/scripts/replica-$exercise.sh" </dev/null
done
echo
echo "demo: all steps passed"
echo "To watch a cluster of your own, type this line, and open http://127.0.0.1:7070:"
echo "  ./scripts/raft-cluster.sh up 3 && $(how_to_call "$NETBELT_BIN" belt-view) --web 127.0.0.1:7001"
