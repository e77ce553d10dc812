#!/usr/bin/env bash
# From three lost disks to a running Kubernetes API: kube-restore.sh [MEGABYTES]
#
# Fills three raft-nodes with Secrets through kube-apiserver (default: 1000 MB), restarts it, takes a backup, destroys all data
# directories, and restores. It prints each command with its time. PATH needs netbelt's tools, curl, openssl, and `bin` and
# `kubernetes/bin` of tests/etcd/install.sh. It uses the ports 26443 and 27001 to 27003, and about 12 times the data in memory.
set -euo pipefail
count=${1:-1000}
# shellcheck source=benches/kube-lib.sh
. "$(dirname "$0")/kube-lib.sh"
urls=http://${RAFT_NODES//,/,http://}

show start_cluster
show start_apiserver --etcd-servers="$urls"
show create_secrets
kill_all "$apiserver"
show start_apiserver --etcd-servers="$urls"
show check_objects
show etcdctl --endpoints 127.0.0.1:27002 snapshot save today.backup 2>&1 | grep -v '^{'
kill_all "$apiserver" "${nodes[@]}"
show rm -r n1.raft n2.raft n3.raft
show raft-ctl verify today.backup
show raft-node restore today.backup --id n1
show start_cluster
show start_apiserver --etcd-servers="$urls"
show check_objects
show raft-ctl status
