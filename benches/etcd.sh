#!/bin/sh
# Compares three raft-node processes with three etcd members, in at most four minutes. Both call fdatasync on a majority before they
# acknowledge a write.
#
# The same gRPC client sends its requests to the leader of each. Its clients share one connection, as in etcd's library. In the rows for
# the own API, each client has its own connection, with HTTP for raft-node and gRPC for etcd.
# Environment: see lib.sh; BIN, the same as NETBELT_BIN; CLIENTS (1 64 256); SECONDS_EACH (1); VALUE, in bytes (256); WATCHERS, a multiple
# of 100 (10000); KEYS, in the list (100000, at least 10000)
set -eu

name=etcd.sh
root=$(cd "$(dirname "$0")/.." && pwd)
[ -z "${BIN:-}" ] || export NETBELT_BIN="$BIN"
# shellcheck source=benches/lib.sh
. "$root/benches/lib.sh"
need jq
find_tools raft-node raft-ctl
find_load
seconds=${SECONDS_EACH:-1}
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
        spawn etcd --name "n$number" --data-dir "$dir/data/etcd$number" --initial-cluster "$members" --logger zap --log-level error \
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

# in_turn COMMAND...: runs COMMAND for each `server`, with its `leader`. The other one idles.
in_turn() {
    for pair in $leaders; do
        server=${pair%=*} leader=${pair#*=}
        "$@"
    done
}

# load ROW CLIENTS KIND [KIND_FOR_ETCD]: records the rate and the p99, and leaves all figures in $dir/load.
load() {
    kind=$3
    [ "$server" = raft ] || kind=${4:-$3}
    sync
    "$WRITE_LOAD" "$kind" "$leader" "$2" "$seconds" "$value" >"$dir/load" || fail "$server failed: $1"
    record "$1, $2 at once: per second" "$server" "$(cut -f 1 "$dir/load")"
    record "$1, $2 at once: p99, ms" "$server" "$(millis 3 "$dir/load")"
}
millis() { awk -v column="$1" '{ sum += $column } END { if (NR) print sum / NR / 1000 }' "$2"; }
fill() { "$WRITE_LOAD" fill "$leader" "$1" "$value" || fail "$server failed to store $1 keys"; }

watch_and_list() {
    "$WRITE_LOAD" watch "$leader" 100 $((watchers / 100)) "$value" >"$dir/load" || fail "$server failed: watchers"
    record "a write reaches $watchers watchers, ms" "$server" "$(millis 1 "$dir/load")"

    fill "$keys"
    : >"$dir/lists"
    "$WRITE_LOAD" list "$leader" "$keys" "$value" >>"$dir/lists" &
    lister=$!
    pids="$lister $pids"
    await test -s "$dir/lists"
    load 'writes during lists' 1 etcd-shared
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
    mkdir "$dir/data"
    leaders=''
    for server in $servers; do
        port=$((port + 10))
        nodes=$(client_addr 1),$(client_addr 2),$(client_addr 3)
        "start_$server"
        leaders="$leaders $server=$leader"
    done
    in_turn fill 10000
    for clients in ${CLIENTS:-1 64 256}; do
        in_turn load 'linearizable reads' "$clients" etcd-read
        [ "$clients" != 64 ] || in_turn load 'own API, reads' "$clients" raft-read etcd-read-each
        in_turn load writes "$clients" etcd-shared
        in_turn load 'own API, writes' "$clients" raft etcd
    done
    in_turn watch_and_list
    stop_with KILL # etcd takes seconds to stop
    [ "$servers" = raft ] || servers="${servers#* } ${servers% *}" # the other one goes first
    rm -rf "$dir/data"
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
