#!/usr/bin/env bash
# From etcd to three raft-nodes, with the certificates that kubeadm made for etcd: kube-switch.sh [MEGABYTES]
#
# Fills etcd with Secrets through kube-apiserver (default: 10 MB), imports them, and starts kube-apiserver on the nodes. It prints each
# command with its time. It needs root, because it has its own network. PATH needs the tools, curl, openssl, and `bin` and
# `kubernetes/bin` of tests/etcd/install.sh.
set -euo pipefail
[ -n "${SWITCH_IS_APART:-}" ] || SWITCH_IS_APART=1 exec unshare --net "$0" "$@"
ip link set lo up
count=${1:-10}
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=benches/kube-lib.sh
. "$root/benches/kube-lib.sh"
old=https://127.0.0.1:2379 new=https://${RAFT_NODES//,/,https://}
ca=pki/etcd/ca.crt server=pki/etcd/server client=pki/apiserver-etcd-client
apiserver_files=(--etcd-cafile "$ca" --etcd-certfile "$client.crt" --etcd-keyfile "$client.key")
etcdctl_files=(--cacert "$ca" --cert "$client.crt" --key "$client.key")

kubeadm() { "$root/tests/etcd/kubeadm.sh" pki "$@"; }
start_etcd() { # OPTION...
    etcd --listen-client-urls $old --advertise-client-urls $old "$@" >etcd.log 2>&1 &
    etcd=$!
    within 300 etcdctl --endpoints $old "${etcdctl_files[@]}" endpoint health
}
# The other checks fail, because there is no kubelet and no container runtime.
kubeadm_preflight() { # URLS
    EXTERNAL=$1 kubeadm init phase preflight -v1 >preflight.log 2>&1 || true
    if grep -q 'validating the external etcd version' preflight.log && ! grep ExternalEtcd preflight.log; then
        echo "kubeadm accepts the external etcd: $(curl -sSf --noproxy '*' "${etcdctl_files[@]}" "${1%%,*}/version")"
    else
        tail -5 preflight.log && return 1
    fi
}

for name in etcd-ca etcd-server apiserver-etcd-client; do show kubeadm init phase certs $name; done
show start_etcd --cert-file $server.crt --key-file $server.key --trusted-ca-file $ca --client-cert-auth
show start_apiserver --etcd-servers $old "${apiserver_files[@]}"
show create_secrets

show raft-node keygen --out belt.key
show export NETBELT_KEY_FILE=belt.key
show start_cluster --cert-file $server.crt --cert-key-file $server.key --trusted-ca-file $ca
show kubeadm_preflight "$new"
kill_all "$apiserver"
show raft-ctl import $old "${etcdctl_files[@]}"
kill_all "$etcd"
show start_apiserver --etcd-servers "$new" "${apiserver_files[@]}"
show check_objects
show etcdctl --endpoints "$new" "${etcdctl_files[@]}" endpoint status
