#!/bin/sh
# Compares raft-node with etcd on one machine, each with three nodes and fdatasync on. Prints the medians of several rounds.
#
# First, the same load generator writes to the leader over HTTP, with 1, 64 and 256 clients. etcd serves HTTP through a gateway, which costs
# CPU time. Therefore the last row uses each system's own client, with 1,000 connections and values of 1 KiB. These clients are `raft-ctl
# bench` and `etcdctl check perf --load=xl`, which sends at most 15,000 writes per second.
# Needs etcd (Debian: etcd-server etcd-client). Environment: NETBELT_BIN, the directory of the tools (default: target/dist); ROUNDS (3);
# SECONDS_EACH (5); VALUE (256); RAFT_PORT; BENCH_DIR, the directory for the data (default: target)
set -eu

name=etcd.sh
root=$(cd "$(dirname "$0")/.." && pwd)
export build_profile=dist
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
rounds=${ROUNDS:-3}
seconds=${SECONDS_EACH:-5}
value=${VALUE:-256}
for tool in etcd etcdctl; do
    command -v "$tool" >/dev/null || {
        echo "etcd.sh: skipped, because $tool is not installed (Debian: apt-get install etcd-server etcd-client)"
        exit 0
    }
done
need curl jq
find_tools raft-node raft-ctl
find_load

# Store the data on a real disk, because fdatasync costs nothing in a memory file system.
mkdir -p "${BENCH_DIR:-$root/target}"
dir=$(mktemp -d "${BENCH_DIR:-$root/target}/etcd-bench.XXXXXX")
port=${RAFT_PORT:-$((20000 + $$ % 10000))}
pids=''
stop_all() {
    # shellcheck disable=SC2086  # one word per process
    [ -z "$pids" ] || kill $pids 2>/dev/null || true
    # shellcheck disable=SC2086
    [ -z "$pids" ] || wait $pids 2>/dev/null || true
    pids=''
    rm -rf "$dir"/n*
    port=$((port + 10)) # connections of the last cluster may still occupy its ports
}
clean_up_here() {
    stop_all
    rm -rf "$dir"
}
end_with clean_up_here

client_addr() { echo "127.0.0.1:$((port + $1))"; }
peer_addr() { echo "127.0.0.1:$((port + 3 + $1))"; }

# start_raft and start_etcd each start three nodes, wait for a leader, and store the leader's address in `leader`.
start_raft() {
    for number in 1 2 3; do
        peers=''
        for other in 1 2 3; do
            [ "$other" = "$number" ] || peers="$peers --peer n$other=$(client_addr "$other")"
        done
        # shellcheck disable=SC2086  # one word per peer
        "$NETBELT_BIN/raft-node" --id "n$number" --listen "$(client_addr "$number")" $peers --data-dir "$dir/n$number" \
            >>"$dir/raft.log" 2>&1 &
        pids="$pids $!"
    done
    nodes=$(client_addr 1),$(client_addr 2),$(client_addr 3)
    eventually ctl leader || fail "raft-node has no leader: $(tail -n 3 "$dir/raft.log")"
    leader=$(addr_of "$(ctl leader)")
}
start_etcd() {
    members=''
    for number in 1 2 3; do members="$members,n$number=http://$(peer_addr "$number")"; done
    for number in 1 2 3; do
        etcd --name "n$number" --data-dir "$dir/n$number" --initial-cluster "${members#,}" --logger zap --log-level error \
            --listen-client-urls "http://$(client_addr "$number")" --advertise-client-urls "http://$(client_addr "$number")" \
            --listen-peer-urls "http://$(peer_addr "$number")" --initial-advertise-peer-urls "http://$(peer_addr "$number")" \
            >>"$dir/etcd.log" 2>&1 &
        pids="$pids $!"
    done
    nodes=$(client_addr 1),$(client_addr 2),$(client_addr 3)
    eventually etcd_leader || fail "etcd has no leader: $(tail -n 3 "$dir/etcd.log")"
    leader=$(etcd_leader)
}
etcd_leader() {
    ETCDCTL_API=3 etcdctl --endpoints "$nodes" endpoint status --write-out json |
        jq -er '.[] | select(.Status.leader == .Status.header.member_id) | .Endpoint' | head -n 1 | grep .
}

median() { cut -f "$2" "$1" | sort -g | awk '{ all[NR] = $1 } END { print all[int((NR + 1) / 2)] }'; }

echo "$rounds rounds of $seconds s, $(nproc) processors, data in ${BENCH_DIR:-$root/target}; $(etcd --version | head -n 1)"
for _ in $(seq "$rounds"); do
    for server in raft etcd; do
        "start_$server"
        for clients in 1 64 256; do
            "$WRITE_LOAD" "$server" "$leader" "$clients" "$seconds" "$value" >>"$dir/$server.$clients"
        done
        stop_all
    done
done
printf '%-26s %10s %8s %8s %10s %8s %8s %7s\n' "clients, $value bytes" raft-node 'p50 us' 'p99 us' etcd 'p50 us' 'p99 us' ratio
for clients in 1 64 256; do
    ours=$dir/raft.$clients theirs=$dir/etcd.$clients
    printf '%-26s %10.0f %8.0f %8.0f %10.0f %8.0f %8.0f %6.1fx\n' "$clients" \
        "$(median "$ours" 1)" "$(median "$ours" 2)" "$(median "$ours" 3)" \
        "$(median "$theirs" 1)" "$(median "$theirs" 2)" "$(median "$theirs" 3)" \
        "$(echo "$(median "$ours" 1) $(median "$theirs" 1)" | awk '{ print $1 / $2 }')"
done

start_raft
ours=$(ctl bench --json --clients 1000 --reads 0 --value 1024 --keys 1000000 --duration 60s | jq -r 'select(.event == "summary").writes_per_s | round')
stop_all
start_etcd
# Ignore the exit code, because etcdctl exits with 1 if the cluster is slower than etcdctl's target rate.
ETCDCTL_API=3 etcdctl --endpoints "$leader" check perf --load=xl >"$dir/perf" 2>&1 || true
theirs=$(sed -n 's/.*Throughput[^0-9]*\([0-9]*\) writes.*/\1/p' "$dir/perf")
[ -n "$theirs" ] || fail "etcdctl check perf: $(tail -n 3 "$dir/perf")"
stop_all
printf '%-26s %10s %17s %10s %17s %6.1fx\n' '1000, 1024 bytes, own' "$ours" '' "$theirs" '' "$(echo "$ours $theirs" | awk '{ print $1 / $2 }')"
