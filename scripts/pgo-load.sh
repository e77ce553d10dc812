#!/bin/sh
# The training of scripts/pgo.sh: runs each tool of NETBELT_BIN under load, on loopback. Arguments select parts, such as raft.
#
# The compiler optimises code that never runs here for size, so a new hot path needs a load. Sizes and mixes differ from those of the
# benchmarks, which would otherwise overstate the gain.
set -eu
name=pgo-load.sh
root=$(cd "$(dirname "$0")/.." && pwd)
build_profile=release
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
need openssl
find_load
WRITE_LOAD=$(realpath "$WRITE_LOAD")
begin_demo netbelt tcp-echo udp-listen udp-send worker-pool bully-elect replica-node raft-node raft-ctl belt-view \
    dht-node dht-put dht-get sync-peer netsim
export HOME="$work" XDG_STATE_HOME="$work/.state"

addr() { echo "127.0.0.1:$((port + $1))"; }
run() { "$@" >log 2>&1 || fail "$*: $(tail -n 3 log)"; }
# serve NUMBER COMMAND...: starts a server at that address, and waits for its ready line.
serve() {
    at=$(addr "$1")
    shift
    : >"$at.log"
    "$@" --listen "$at" >>"$at.log" 2>&1 &
    servers="$servers $!"
    logged '\<ready\>' "$at.log"
}
servers=''
# Fails unless all servers exit normally, because only then do they write their counts.
stop_servers() {
    for server in $servers; do kill "$server" || true; done
    for server in $servers; do
        { within 600 not kill -0 "$server" && wait "$server"; } || fail "a server has not exited with 0: $(tail -n 2 ./*.log)"
    done
    servers=''
    rm -f ./*.log
}
# serve_three COMMAND...: starts a new cluster.
serve_three() {
    rm -rf data
    for id in 1 2 3; do
        next=$((id % 3 + 1)) last=$(((id + 1) % 3 + 1))
        serve $id "$@" --id n$id --data-dir data/$id --peer "n$next=$(addr $next)" --peer "n$last=$(addr $last)"
    done
    nodes=$(addr 1),$(addr 2),$(addr 3)
}
# load ADDRESS KIND...: runs each kind of benches/write_load with few and many clients, and with small and large values.
load() {
    at=$1
    shift
    for mix in 3:900 100:40 24:3000 150:500; do
        for kind; do run "$WRITE_LOAD" "$kind" "$at" "${mix%:*}" 0.5 "${mix#*:}"; done
    done
}
certificate() {
    subject=$1
    shift
    run openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$subject" -keyout "$subject.key" \
        -out "$subject.crt" "$@"
}

# load_raft OPTION of raft-node...
load_raft() {
    serve_three raft-node --election-timeout 2s..4s "$@" # an election would fail a load
    run ctl set ready yes
    leader=$(addr_of "$(ctl leader)")
    run "$WRITE_LOAD" fill "$leader" 12000 100
    timeout 1 "$WRITE_LOAD" list "$leader" 12000 100 >/dev/null || [ $? = 124 ] || fail "the list failed"
    load "$leader" etcd etcd-read-each etcd-shared etcd-read
    for at in $(addr 1) $(addr 2) $(addr 3); do
        for kind in etcd etcd-read-each; do run "$WRITE_LOAD" $kind "$at" 20 0.3 150; done
    done
    run "$WRITE_LOAD" watch "$leader" 30 40 150
    run ctl bench --clients 40 --reads 0.6 --value 120 --warm-up 0s --duration 2s
}
train_raft() {
    load_raft
    load "$leader" raft raft-read
    run ctl lock turn -- true
    run ctl list ''
    run ctl snapshot --out raft.backup
    run ctl verify raft.backup
    run ctl restore --force raft.backup
    run ctl del --prefix bench-
    run belt-view --once "$nodes"
}
train_raft_with_tls() {
    certificate ca
    for leaf in server client; do
        certificate $leaf -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1
    done
    run raft-node keygen --out belt.key
    export NETBELT_KEY_FILE="$work/belt.key" LOAD_CERTS="$work"
    load_raft --cert-file server.crt --cert-key-file server.key --trusted-ca-file ca.crt
    unset NETBELT_KEY_FILE LOAD_CERTS
}

train_replica() {
    for mode in async semi-sync sync; do
        serve_three replica-node --replication $mode
        eventually "$WRITE_LOAD" replica "$(addr 1)" 1 0.1 10 || fail "replica-node accepts no writes with $mode"
        load "$(addr 1)" replica replica
        run replica-node dump "$(addr 2)"
        stop_servers
    done
}

train_bully() {
    for id in 1 2 3; do serve $id env "PEER_IDS=1=$(addr 1),2=$(addr 2),3=$(addr 3)" bully-elect --id $id; done
    run bully-elect wait "$(addr 1)" --leader 3 --timeout 1m
}

train_tcp() {
    serve 1 tcp-echo serve
    serve 2 tcp-echo serve --forward "$(addr 1)"
    serve 3 tcp-echo serve --forward "$(addr 1)" --delay 3ms
    for at in $(addr 1) $(addr 2) $(addr 3); do
        for mix in '--conns 3 --size 20' '--conns 80 --size 300' '--conns 10 --size 40KiB --window 4' '--conns 5 --reconnect'; do
            # shellcheck disable=SC2086 # the options are words
            run tcp-echo bench "$at" --warm-up 0s --duration 500ms $mix
        done
    done
    run tcp-echo send "$(addr 1)" --check <lines
    serve 4 tcp-echo serve --discard
    for direction in --one-way --reverse; do run tcp-echo bench "$(addr 4)" --warm-up 0s --duration 500ms --conns 3 $direction; done
}

train_udp() {
    serve 1 udp-listen --out packets
    serve 2 udp-listen --json
    serve 3 udp-listen --quiet --reply echo --pcap packets.pcap
    for at in $(addr 1) $(addr 2) $(addr 3); do
        run udp-send "$at" --size 100 --count 40000 --rate 80000
        run udp-send "$at" --size 700 --count 10000 --rate 30000 --stamp
        head -n 20000 lines | run udp-send "$at"
    done
}

train_pool() {
    seq 700 | run worker-pool -j 5 -- echo
    seq 300 | run worker-pool -j 3 --keep-order --json --joblog jobs 'echo {} {.} | cat'
    cat lines lines lines | run worker-pool -j 3 --pipe cksum
}

train_dht() {
    export DHT_BOOTSTRAP="127.0.0.1:$((port + 1))"
    for id in $(seq 6); do serve "$id" dht-node --json --state "dht-$id.state"; done
    for id in $(seq 7 12); do serve "$id" dht-node; done
    for key in $(seq 10); do
        seq $((key * 1000)) | run dht-put --public "$key"
        run dht-get --public "$key"
    done
}

train_sync() {
    for part in $(seq 20); do
        mkdir -p "from/$part"
        seq "$part" 20 4000000 | split -l $((part * 150)) - "from/$part/"
    done
    head -c 90000000 /dev/urandom >from/random
    cp lines from
    for part in 1 2 3; do
        run sync-peer once from --with to
        run sync-peer once to --with backup --send-only
        echo more | tee -a from/random from/lines from/1$part/* >/dev/null
        mv from/$part from/moved-$part
        rm -r from/$((part + 3))
    done
    for _ in 1 2; do run sync-peer once to --with backup --send-only; done
    run sync-peer restore restored . --with backup

    # Running peers also encrypt, and watch their directories.
    for side in a b; do sync-peer init $side --folder training --quiet >$side.id; done
    run sync-peer trust a "$(cat b.id)"
    run sync-peer trust b "$(cat a.id)"
    serve 1 sync-peer run a --no-discovery
    serve 2 sync-peer run b --no-discovery --peer "$(addr 1)"
    cp -R from/* a
    within 1200 diff -rq -x .sync a b || fail "the running peers do not converge"
}

train_netsim() {
    for simulation in raft store bully replica; do run netsim $simulation --seeds 1000..1012; done
    for simulation in dht sync; do run netsim $simulation --seeds 1000..1002; done
}

seq 1000000 >lines
[ $# -gt 0 ] || set -- raft raft_with_tls replica bully tcp udp pool dht sync netsim
for subject; do
    echo "training: $subject"
    "train_$subject"
    stop_servers
done
