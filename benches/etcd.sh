#!/bin/sh
# Compares three raft-node processes with three etcd members, in about ten minutes. Both call fdatasync on a majority before they
# acknowledge a write.
#
# The same gRPC client sends its requests to the leader of each. ROWS selects among:
#
#   each    writes and linearizable reads with a connection for each client, as separate programs have
#   shared  the same with 64 clients on one connection, as the threads of one program have
#   http    64 clients with a connection each, but raft-node gets its HTTP API
#   bulk    many watchers, and a long list
#   tls     `each` on clusters that encrypt all connections, also those between peers, and require certificates from clients
#   memory  the resident memory of the largest node in new clusters, after equal numbers of writes to 10,000 keys
#
# `each` and `tls` also measure the floor: one process that answers gRPC calls with raft-node's libraries, but without any work.
# The processor time of the servers is that of all three, and the leader's is a part of it. It includes the busy polling of raft-node.
#
# Environment: see lib.sh; BIN, the same as NETBELT_BIN; ROWS (all); CLIENTS, for `each` and `tls` (1 64 256); SECONDS_EACH (1); VALUE,
# in bytes (256); WATCHERS, a multiple of 100 (10000); KEYS, in the list (100000, at least 10000); WRITES, for `memory`
# (100000 200000)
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
gateway_addr() { echo "127.0.0.1:$((port + 6 + $1))"; }

make_certificates() {
    need openssl
    set -- -newkey ec -pkeyopt ec_paramgen_curve:P-256
    certificate ca "$@"
    for leaf in server client; do
        certificate $leaf "$@" -CA "$dir/ca.crt" -CAkey "$dir/ca.key" -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1
    done
    "$NETBELT_BIN/raft-node" keygen --out "$dir/belt.key" >>"$dir/log" 2>&1
}

# start_raft_node and start_etcd each start three nodes, wait for a leader, and store the leader's address in `leader`.
start_raft_node() {
    for number in 1 2 3; do
        set --
        [ "$scheme" = http ] || set -- --cert-file "$dir/server.crt" --cert-key-file "$dir/server.key" --trusted-ca-file "$dir/ca.crt"
        for other in 1 2 3; do
            [ "$other" = "$number" ] || set -- "$@" --peer "n$other=$(client_addr "$other")"
        done
        spawn "$(executable "$server")" --id "n$number" --listen "$(client_addr "$number")" "$@" --data-dir "$dir/data/$server-$number"
    done
    await ctl leader
    leader=$(addr_of "$(ctl leader)")
}
start_etcd() {
    members=n1=$scheme://$(peer_addr 1),n2=$scheme://$(peer_addr 2),n3=$scheme://$(peer_addr 3)
    for number in 1 2 3; do
        set --
        # If the gateway shared the port, etcd would pass gRPC over TLS through Go's HTTP server, which it advises against.
        [ "$scheme" = http ] || set -- --listen-client-http-urls "https://$(gateway_addr "$number")" \
            --client-cert-auth --cert-file "$dir/server.crt" --key-file "$dir/server.key" --trusted-ca-file "$dir/ca.crt" \
            --peer-client-cert-auth --peer-cert-file "$dir/server.crt" --peer-key-file "$dir/server.key" --peer-trusted-ca-file "$dir/ca.crt"
        spawn etcd "$@" --name "n$number" --data-dir "$dir/data/etcd$number" --initial-cluster "$members" --logger zap --log-level error \
            --listen-client-urls "$scheme://$(client_addr "$number")" --advertise-client-urls "$scheme://$(client_addr "$number")" \
            --listen-peer-urls "$scheme://$(peer_addr "$number")" --initial-advertise-peer-urls "$scheme://$(peer_addr "$number")"
    done
    await etcd_leader
    leader=$(etcd_leader)
}
start_floor() {
    leader=$(client_addr 1)
    spawn "$WRITE_LOAD" floor "$leader" "$value"
    await "$WRITE_LOAD" fill "$leader" 1 1
}
etcd_leader() {
    set --
    [ "$scheme" = http ] || set -- --cacert "$dir/ca.crt" --cert "$dir/client.crt" --key "$dir/client.key"
    ETCDCTL_API=3 etcdctl "$@" --endpoints "$nodes" endpoint status --write-out json |
        jq -er '.[] | select(.Status.leader == .Status.header.member_id) | .Endpoint' | head -n 1 | grep .
}

# in_turn COMMAND...: runs COMMAND for each `server`, with its `leader`. The others idle.
in_turn() {
    for pair in $leaders; do
        server=${pair%=*} leader=${pair#*=}
        case $server,$row in raft-node* | etcd,* | *,each | *,tls) "$@" ;; esac
    done
}

# load ROW CLIENTS KIND [KIND_FOR_ETCD]: records the rate, the p99 and the processor times, and leaves all figures in $dir/load.
load() {
    kind=$3
    [ "${server%@*}" = raft-node ] || kind=${4:-$3}
    sync
    before=$(ticks)
    LOAD_PIDS=$(cat "$dir/$server.pids") "$WRITE_LOAD" "$kind" "$leader" "$2" "$seconds" "$value" >"$dir/load" || fail "$server failed: $1"
    record "$1, $2 at once: per second" "$server" "$(cut -f 1 "$dir/load")"
    record "$1, $2 at once: p99, ms" "$server" "$(millis 3 "$dir/load")"
    [ "$row" != bulk ] || return 0 # the lists would count as the time of the writes
    record "$1, $2 at once: processor time of the servers, us per call" "$server" "$(cut -f 5 "$dir/load")"
    record "$1, $2 at once: processor time of the leader, us per call" "$server" \
        "$(echo "$before $(ticks) $(cut -f 5 "$dir/load")" | awk '{ print $5 * ($3 - $1) / ($4 - $2) }')"
    record "$1, $2 at once: processor time of the client, us per call" "$server" "$(cut -f 6 "$dir/load")"
}
# Prints the processor time of the server's leader, and that of all its nodes.
ticks() {
    # shellcheck disable=SC2016  # the fields are awk's
    xargs printf '/proc/%s/stat\n' <"$dir/$server.pids" |
        xargs awk -v leader="$(cat "$dir/$server.leader")" 'NR == leader { own = $14 + $15 } { all += $14 + $15 } END { print own, all }'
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

memory() {
    written=0
    for writes in ${WRITES:-100000 200000}; do
        LOAD_CALLS=$((writes - written)) "$WRITE_LOAD" etcd "$leader" 64 600 "$value" || fail "$server failed: $writes writes"
        written=$writes
        record "memory after $writes writes, MiB" "$server" \
            "$(xargs ps -o rss= -p <"$dir/$server.pids" | sort -n | awk 'END { print $1 / 1024 }')"
    done
}

connection_each() {
    for clients in ${CLIENTS:-1 64 256}; do
        in_turn load "writes, $1" "$clients" etcd
        in_turn load "reads, $1" "$clients" etcd-read-each
    done
}

# use_clusters SCHEME: starts and fills a cluster of each server, unless they run with this scheme.
use_clusters() {
    [ "$scheme" != "$1" ] || return 0
    stop_clusters
    scheme=$1 leaders=''
    if [ "$scheme" = https ]; then
        [ -e "$dir/belt.key" ] || make_certificates
        export NETBELT_KEY_FILE="$dir/belt.key" LOAD_CERTS="$dir"
    fi
    mkdir "$dir/data"
    # shellcheck disable=SC2086  # one word for each server
    for server in $(in_order "$round" $servers floor); do
        port=$((port + 10)) earlier=$pids
        nodes=$(client_addr 1),$(client_addr 2),$(client_addr 3)
        "start_$(echo "${server%@*}" | tr - _)"
        echo "${pids#"$earlier"}" >"$dir/$server.pids"
        echo $((${leader##*:} - port)) >"$dir/$server.leader"
        leaders="$leaders $server=$leader"
    done
    in_turn fill 10000
}
stop_clusters() {
    [ -z "$pids" ] || stop_with KILL # etcd takes seconds to stop
    rm -rf "$dir/data"
    unset NETBELT_KEY_FILE LOAD_CERTS
    scheme=''
}

servers=$(builds raft-node) scheme=''
if has_program etcd && has_program etcdctl; then
    servers="$servers etcd"
    etcd --version | head -n 1
fi
for round in $(seq "$rounds"); do
    for row in ${ROWS:-each shared http bulk tls memory}; do
        [ "$row" != memory ] || stop_clusters
        if [ "$row" = tls ]; then use_clusters https; else use_clusters http; fi
        case $row in
        each) connection_each 'a connection each' ;;
        tls) connection_each 'a TLS connection each' ;;
        shared)
            in_turn load 'writes, one connection' 64 etcd-shared
            in_turn load 'reads, one connection' 64 etcd-read
            ;;
        http)
            in_turn load 'writes, own API' 64 raft etcd
            in_turn load 'reads, own API' 64 raft-read etcd-read-each
            ;;
        memory) in_turn memory ;;
        bulk) in_turn watch_and_list ;;
        *) fail "unknown row in ROWS: $row" ;;
        esac
    done
    stop_clusters
done
report
