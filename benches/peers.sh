#!/bin/sh
# Compares the writes of three `netbelt etcd` members whose peers have certificates, and a key file. The clients have no TLS.
#
# Environment: see lib.sh; SECONDS_EACH (2)
set -eu

name=peers.sh
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=benches/lib.sh
. "$root/benches/lib.sh"
need jq
need openssl
find_tools netbelt raft-ctl
"$NETBELT_BIN/raft-ctl" -q keygen --out "$dir/belt.key"
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=peer -addext subjectAltName=IP:127.0.0.1 \
    -keyout "$dir/peer.key" -out "$dir/peer.crt" 2>>"$dir/log"

peer_url() { echo "https://127.0.0.1:$((port + 3 + $1))"; }
ctl() { "$NETBELT_BIN/raft-ctl" --nodes "127.0.0.1:$((port + 1))" "$@"; }

for round in $(seq "$rounds"); do
    for kind in $(in_order "$round" certificates key); do
        set -- NETBELT_KEY_FILE="$dir/belt.key"
        [ "$kind" = key ] ||
            set -- ETCD_PEER_CERT_FILE="$dir/peer.crt" ETCD_PEER_KEY_FILE="$dir/peer.key" ETCD_PEER_TRUSTED_CA_FILE="$dir/peer.crt"
        for number in 1 2 3; do
            spawn env "$@" "$NETBELT_BIN/netbelt" etcd --name "n$number" --data-dir "$dir/data/n$number" --election-timeout 1000 \
                --listen-client-urls "http://127.0.0.1:$((port + number))" --listen-peer-urls "$(peer_url "$number")" \
                --initial-cluster "n1=$(peer_url 1),n2=$(peer_url 2),n3=$(peer_url 3)"
        done
        await ctl transfer n1
        ctl bench --target all --clients 64 --reads 0 --duration "${SECONDS_EACH:-2}s" --json >"$dir/load"
        record 'writes/s, 64 at once' "$kind" "$(tail -n 1 "$dir/load" | jq -e .writes_per_s)"
        stop_with KILL
        rm -r "$dir/data"
    done
done
report
