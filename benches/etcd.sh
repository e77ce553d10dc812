#!/bin/sh
# Compares three raft-node processes with three etcd members, in at most four minutes. Both call fdatasync on a majority before they
# acknowledge a write.
#
# The same gRPC client sends its requests to the leader of each. Its clients share one connection, as in etcd's library. The rows for HTTP
# use raft-node's own API instead, with a connection for each client.
# Environment: see lib.sh; BIN, the same as NETBELT_BIN; CLIENTS (1 64 256); SECONDS_EACH (2); VALUE, in bytes (256); WATCHERS, a multiple
# of 100 (10000); KEYS, in the list (100000)
set -eu

name=etcd.sh
root=$(cd "$(dirname "$0")/.." && pwd)
[ -z "${BIN:-}" ] || export NETBELT_BIN="$BIN"
# shellcheck source=benches/lib.sh
. "$root/benches/lib.sh"
need jq
find_tools raft-node raft-ctl
find_load
seconds=${SECONDS_EACH:-2}
value=${VALUE:-256}
watchers=${WATCHERS:-10000}
keys=${KEYS:-100000}

client_addr() { echo "127.0.0.1:$((port + $1))"; }
peer_addr() { echo "127.0.0.1:$((port + 3 + $1))"; }

# start_raft and start_etcd each start three nodes, wait for a leader, and store the leader's address in `leader`.
start_raft() {
    for number in 1 2 3; do
        set --
        for other in 1 2 3; do
            [ "$other" = "$number" ] || set -- "$@" --peer "n$other=$(client_addr "$other")"
        done
        spawn "$NETBELT_BIN/raft-node" --id "n$number" --listen "$(client_addr "$number")" "$@" --data-dir "$dir/data/n$number"
    done
    await ctl leader
    leader=$(addr_of "$(ctl leader)")
}
start_etcd() {
    members=n1=http://$(peer_addr 1),n2=http://$(peer_addr 2),n3=http://$(peer_addr 3)
    for number in 1 2 3; do
        spawn etcd --name "n$number" --data-dir "$dir/data/n$number" --initial-cluster "$members" --logger zap --log-level error \
            --listen-client-urls "http://$(client_addr "$number")" --advertise-client-urls "http://$(client_addr "$number")" \
            --listen-peer-urls "http://$(peer_addr "$number")" --initial-advertise-peer-urls "http://$(peer_addr "$number")"
    done
    await etcd_leader
    leader=$(etcd_leader)
}
etcd_leader() {
    ETCDCTL_API=3 etcdctl --endpoints "$nodes" endpoint status --write-out json |
        jq -er '.[] | select(.Status.leader == .Status.header.member_id) | .Endpoint' | head -n 1 | grep .
}

# load ROW KIND CLIENTS SECONDS: records the rate and the p99 of KIND, and leaves all figures in $dir/load.
load() {
    sync
    "$WRITE_LOAD" "$2" "$leader" "$3" "$4" "$value" >"$dir/load" || fail "$server failed: $1"
    record "$1: per second" "$server" "$(cut -f 1 "$dir/load")"
    record "$1: p99, ms" "$server" "$(millis 3 "$dir/load")"
}
millis() { awk -v column="$1" '{ sum += $column } END { if (NR) print sum / NR / 1000 }' "$2"; }

measure() {
    for clients in ${CLIENTS:-1 64 256}; do load "writes, $clients at once" etcd-shared "$clients" "$seconds"; done
    for clients in ${CLIENTS:-1 64 256}; do load "linearizable reads, $clients at once" etcd-read "$clients" 1; done
    if [ "$server" = raft ]; then
        for clients in ${CLIENTS:-1 64 256}; do load "HTTP writes, $clients at once" raft "$clients" 1; done
    fi

    "$WRITE_LOAD" watch "$leader" 100 $((watchers / 100)) "$value" >"$dir/load" || fail "$server failed: watchers"
    record "a write reaches $watchers watchers, ms" "$server" "$(millis 1 "$dir/load")"

    "$WRITE_LOAD" fill "$leader" "$keys" "$value" || fail "$server failed: the keys of the list"
    : >"$dir/lists"
    "$WRITE_LOAD" list "$leader" "$keys" "$value" >>"$dir/lists" &
    lister=$!
    pids="$lister $pids"
    await test -s "$dir/lists"
    load 'writes during lists, 1 at once' etcd-shared 1 "$seconds"
    kill "$lister" || fail "$server failed: the list"
    record 'writes during lists: the slowest, ms' "$server" "$(millis 4 "$dir/load")"
    record "a list of $keys keys, ms" "$server" "$(millis 1 "$dir/lists")"
}

servers=raft
if has_program etcd && has_program etcdctl; then
    servers='raft etcd'
    etcd --version | head -n 1
fi
for _ in $(seq "$rounds"); do
    for server in $servers; do
        mkdir "$dir/data"
        nodes=$(client_addr 1),$(client_addr 2),$(client_addr 3)
        "start_$server"
        measure
        stop_with KILL # etcd takes seconds to stop
        rm -rf "$dir/data"
    done
done
report | awk '
    function row() {
        if (name != "") printf "%-46s %26s %26s %7s\n", name, text["raft"], text["etcd"], median["etcd"] ? sprintf("%.2f", median["raft"] / median["etcd"]) : ""
        split("", text)
        split("", median)
    }
    NR == 1 { print; printf "%-46s %26s %26s %7s\n", "", "raft-node", "etcd", "ratio"; next }
    /^ / { median[$1] = $2; text[$1] = $2 " " $3; next }
    { row(); name = $0 }
    END { row() }'
