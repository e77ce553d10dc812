#!/bin/sh
# Runs kubeadm on the certificates in DIR, apart from the machine's container runtime and systemd: kubeadm.sh DIR ARGUMENT...
#
# It needs root, and a network namespace without a way out. EXTERNAL has the comma-separated URLs of an external etcd.
set -eu
pki=$(realpath -m "$1")
shift
etcd='local: {}'
[ -z "${EXTERNAL:-}" ] || etcd="external: {endpoints: [\"$(echo "$EXTERNAL" | sed 's/,/", "/g')\"], caFile: $pki/etcd/ca.crt,
  certFile: $pki/apiserver-etcd-client.crt, keyFile: $pki/apiserver-etcd-client.key}"
# kubeadm refuses to advertise a loopback address. Without a version, it would ask the internet for the latest.
cat >"$pki.yaml" <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 192.0.2.1}
nodeRegistration: {name: localhost, criSocket: "unix:///run/none.sock", imagePullPolicy: Never}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v1.34.3
certificatesDir: $pki
etcd: {$etcd}
END
exec unshare --mount sh -c 'mount -t tmpfs none /run && exec env -i PATH=/run "$@"' sh "$(command -v kubeadm)" "$@" --config "$pki.yaml"
