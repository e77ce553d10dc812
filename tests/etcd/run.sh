#!/bin/sh
# Tests raft-node with etcd's clients, and beside a real etcd: run.sh [PART...] [OPTION of pytest...]
#
#   differential  random requests to both stores; RUNS (4) sequences from SEED (1) on
#   rights        likewise, with users, roles and revocations
#   users         passwords through a killed leader, certificates as users, and snapshots with users
#   services      what random requests do not reach: streams, expiry, locks, elections, large data, bursts
#   etcdctl       its commands, except the load generators of `check`
#   keys          certificates and tokens
#   certificates  an operator's own certificates
#   command       etcd's command line with certificates, beside etcd
#   config_file   configuration files, on both stores
#   peers         peer certificates, TLS versions and ciphers
#   life          a cluster's life with kubeadm's certificates, on both stores
#   alerts        probes, and etcd's alerts in Prometheus
#   operation     kubeadm, members, and ordinary gRPC clients
#   import        raft-ctl import, and the way back
#   snapshots     etcd's snapshot file in both directions; SEED and at most 20 RUNS
#   kubernetes    kube-apiserver on three nodes with kubeadm's certificates, whose leader is killed; a move from etcd and back
#   patroni       two PostgreSQL servers under three kinds of failure
#   suites        the tests of etcd3gw, aetcd and the crate etcd-client, on both stores
#   integration   etcd's own integration tests, on both stores; select with -k 'Lease and on_netbelt', or -k on_etcd
#   e2e           etcd's own end-to-end tests, likewise
#
# Without a part, all run. install.sh installs the programs; ETCD_TOOLS is its directory. Each part has its own network and processes.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
name=etcd
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
parts=''
while [ $# -gt 0 ] && [ "${1#-}" = "$1" ]; do
    [ -f "$root/tests/etcd/test_$1.py" ] || fail "there is no part $1: see the top of $0"
    parts="$parts $1"
    shift
done
find_tools netbelt raft-node raft-ctl
ETCD_TOOLS=$(realpath -m "${ETCD_TOOLS:-$root/target/ci-tools/etcd}")
PATH=$NETBELT_BIN:$ETCD_TOOLS/bin:$ETCD_TOOLS/python/bin:$ETCD_TOOLS/kubernetes/bin:$PATH
work=$(mktemp -d "${TMPDIR:-/tmp}/netbelt-$name.XXXXXX")
clean() { rm -rf "$work"; }
end_with clean
apart='unshare --net --pid --fork --kill-child --mount-proc'

failed=''
for part in ${parts:-differential rights users services etcdctl keys certificates command config_file peers life alerts operation import snapshots kubernetes patroni suites integration e2e}; do
    case $part in
    kubernetes | certificates | life) needed=kubernetes/bin/kube-apiserver option='' ;;
    patroni) needed=python/bin/patroni option=' --all' ;;
    suites) needed=suites/target option=' --all' ;;
    integration | e2e) needed=integration/go option=' --all' ;;
    *) needed=python/bin/pytest option='' ;;
    esac
    if [ ! -e "$ETCD_TOOLS/$needed" ]; then
        echo "SKIPPED $name $part: needs the programs of tests/etcd/install.sh$option" >&2
    elif [ "$part" = alerts ] && ! command -v prometheus >/dev/null; then
        echo "SKIPPED $name $part: needs prometheus" >&2
    elif ! $apart ip link set lo up 2>/dev/null; then
        echo "SKIPPED $name $part: needs root and iproute2" >&2
    else
        step "$name: $part"
        # The user's proxies and other variables must not apply. The data is in memory, because a busy disk causes time-outs.
        # faketime fails if a process with the same id has left files in /dev/shm.
        # shellcheck disable=SC2016,SC2086
        env -i PATH="$PATH" HOME="$work" TMPDIR="$work" ETCD_TOOLS="$ETCD_TOOLS" RUNS="${RUNS:-4}" SEED="${SEED:-1}" \
            NETBELT_THREADED="${NETBELT_THREADED:-}" \
            LANG=C.UTF-8 PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 PYTHONDONTWRITEBYTECODE=1 GRPC_VERBOSITY=none GRPC_ENABLE_FORK_SUPPORT=0 \
            $apart sh -c 'ip link set lo up && mount -t tmpfs none "$HOME" && mount -t tmpfs none /dev/shm && "$@"' sh \
            pytest --quiet --capture=no --tb=short -p no:cacheprovider "$root/tests/etcd/test_$part.py" "$@" || failed="$failed $part"
    fi
done
[ -z "$failed" ] || fail "these parts:$failed"
