#!/bin/sh
# Compares `netbelt etcd` with etcd under the loads of a large cluster, through etcd's Go client (benches/scale).
#
# Each row starts three new members of each store, in a network namespace. ROWS selects among these, whose sizes are those of SIZE=1:
#
#   watchers  10,000 watchers of their own prefixes resume on 100 connections, 110,000 changes behind
#   follower  a follower of a 600 MB store restarts; then it restarts again, after it has missed 90 MB
#   tls       3,000 clients with certificates connect to the leader at once
#   locks     10,000 waiters for as many locks queue on 10 connections, and get their locks as the holders' leases end
#   kube      Kubernetes' calls on 100,000 values of 2 to 10 KB: creates, a paged list, watched updates, and a watch that resumes
#   written   bytes written for each byte of updates to those values, over three of netbelt's snapshots and three compactions
#
# Processor time is that of all members. Memory and bytes written are those of the member with the most. The other client reads or writes
# a small key at the leader every 10 ms. A load that fails or misses its time limit is marked as incomplete, and ends its row. The script
# then exits with 1, after the report.
#
# It needs Linux, root, and etcd and Go from `tests/etcd/install.sh --all`.
#
# Environment: see lib.sh; ETCD_TOOLS, the directory of install.sh; ROWS (all); SIZE, a factor for all sizes (0.1); LIMIT, the seconds for
# a load (30; ten times as many in `written`)
set -eu

name=scale.sh
ratio_base=etcd
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=benches/lib.sh
. "$root/benches/lib.sh"
need openssl unshare ip
unshare --net true || fail "cannot create a network namespace: run this as root"
tools=$(realpath -m "${ETCD_TOOLS:-$root/target/ci-tools/etcd}")
[ -d "$tools/integration/go" ] || fail "there is no Go in $tools: run tests/etcd/install.sh --all, or set ETCD_TOOLS"
all_rows='watchers follower tls locks kube written'
for row in ${ROWS:=$all_rows}; do
    case " $all_rows " in *" $row "*) ;; *) fail "unknown row in ROWS: $row" ;; esac
done
find_tools netbelt

build_driver() (
    cd "$root/benches/scale"
    export GOROOT="$tools/integration/go" GOPATH="$tools/integration/usr/share/gocode" GOCACHE="$tools/integration/cache"
    GO111MODULE=off CGO_ENABLED=0 "$GOROOT/bin/go" build -o "$dir/scale" .
)

# The members have RSA keys, as kubeadm makes them. The clients have a cheaper key, because they share the processors.
make_certificates() {
    certificate ca -newkey rsa:2048
    set -- -CA "$dir/ca.crt" -CAkey "$dir/ca.key" -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1
    certificate server -newkey rsa:2048 "$@"
    certificate client -newkey ec -pkeyopt ec_paramgen_curve:P-256 "$@"
}

# run_row ROUND ROW SERVER: records the driver's figures, and adds its errors to $dir/problems.
run_row() {
    echo "round $1, $2, $3" >&2
    if [ "$3" = etcd ]; then store=etcd program=$tools/bin/etcd; else store=netbelt program=$(realpath "$(executable "$3")"); fi
    sync
    (cd "$dir" && exec unshare --net sh -c 'ip link set lo up && exec "$@"' sh \
        ./scale -store "$store" -program "$program" -size "${SIZE:-0.1}" -limit "${LIMIT:-30}s" "$2") >"$dir/figures" 2>"$dir/errors" ||
        [ -s "$dir/errors" ] || echo "the driver was killed" >"$dir/errors"
    sed "s/^/round $1, $2, $3: /" "$dir/errors" | tee -a "$dir/problems" >&2
    awk -F '\t' -v OFS='\t' -v round="$1" -v server="$3" '{ print $1, server $3, $2, round }' "$dir/figures" >>"$dir/results"
    rm -rf "$dir/data"
}

build_driver || fail "cannot build benches/scale"
make_certificates
"$tools/bin/etcd" --version | head -n 1
for round in $(seq "$rounds"); do
    for row in $ROWS; do
        # shellcheck disable=SC2046  # one word for each build
        for server in $(in_order "$round" $(builds netbelt) etcd); do run_row "$round" "$row" "$server"; done
    done
done
report
[ ! -s "$dir/problems" ] || fail "some loads are incomplete:
$(cat "$dir/problems")"
