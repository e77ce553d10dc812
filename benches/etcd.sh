#!/bin/sh
# Compares the write rates of three raft-node processes and three etcd members. Both call fdatasync on a majority before they acknowledge.
#
# One load generator writes to the leader: to raft-node over HTTP/1.1, and to etcd over gRPC. gRPC can carry all clients on one connection,
# which saves system calls. Therefore etcd runs twice: with that shared connection, and with a connection for each client like raft-node.
# Environment: see lib.sh; CLIENTS (1 64 1000); SECONDS_EACH (2); VALUE, in bytes (256)
set -eu

name=etcd.sh
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=benches/lib.sh
. "$root/benches/lib.sh"
need jq
find_tools raft-node raft-ctl
find_load
seconds=${SECONDS_EACH:-2}
value=${VALUE:-256}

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
        for clients in ${CLIENTS:-1 64 1000}; do
            set -- "$leader" "$clients" "$seconds" "$value"
            if [ "$server" = raft ]; then
                record_writes "clients: $clients" raft-node raft "$@"
            else
                record_writes "clients: $clients" 'etcd, one connection' etcd-shared "$@"
                [ "$clients" = 1 ] || record_writes "clients: $clients" 'etcd, a connection each' etcd "$@"
            fi
        done
        stop_all
        rm -rf "$dir/data"
    done
done
report
