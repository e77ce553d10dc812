#!/bin/sh
# Runs six compose files for etcd on netbelt's image, each through a restart. Prints PASS or FAIL at the end.
set -eu
name=docker-etcd
root=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=scripts/checks/docker-lib.sh
. "$root/scripts/checks/docker-lib.sh"
PATH=${ETCD_TOOLS:-$root/target/ci-tools/etcd}/bin:$PATH
command -v etcdctl >/dev/null || skip "the etcdctl of tests/etcd/install.sh"
need openssl
need busybox
begin_containers
(
    flock 9
    "$root/scripts/static.sh" --etcd "$root/target/image-etcd"
    quietly docker build --target etcd-prebuilt --tag netbelt-etcd "$root"
) 9>"$root/target/image.lock"

# The service's name leads to the address that other containers use.
url=http://etcd:2379 first=etcd tls=''
# shellcheck disable=SC2086  # the options are words
client() { within_node "$first" etcdctl --endpoints "$url" $tls "$@"; }
reads() { [ "$(client get "$1" --print-value-only)" = "$2" ]; }
healthy() { [ "$(docker inspect --format '{{.State.Health.Status}}' "$(container_of "$1")")" = healthy ]; }
restart() { quietly run_compose restart; }
replace() { compose_down && compose_up; }

# survives FILE restart|replace: starts the file, writes a key, and reads it from the restarted or the new containers.
survives() {
    step "$1"
    use "$1"
    compose_up
    check "etcdctl writes" within 20 client put colour green
    "$2"
    check "and reads after '$2'" within 20 reads colour green
    check "each advertised URL is healthy" within 20 client endpoint health --cluster
}

# advises DIR OPTION of docker...: the node names DIR as its data directory. The state ends a node that misses the volume.
advises() {
    wanted=$1
    shift
    docker run --rm --network none -e ETCD_INITIAL_CLUSTER_STATE=existing "$@" netbelt-etcd 2>&1 | grep -q "Set it to $wanted"
}
step "A data directory outside the volume"
check "an older image's default is refused" advises /default.etcd -v /default.etcd
check "and so is a relative path" advises /data/etcd -v /data -e ETCD_DATA_DIR=data/etcd
check "but not without that volume" not advises / -e ETCD_DATA_DIR=data/etcd
check "Bitnami's volume counts" advises /bitnami/etcd/data -v /bitnami/etcd -e ALLOW_NONE_AUTHENTICATION=yes -e ETCD_DATA_DIR=/opt/data
check "but only if it is mounted" not advises / -e ALLOW_NONE_AUTHENTICATION=yes -e ETCD_DATA_DIR=/opt/data

survives tests/etcd/compose/flags.yml restart
check "the second port serves too" within_node etcd etcdctl --endpoints etcd:4001 get colour
check "and so does raft-ctl" within_node etcd raft-ctl get colour

survives tests/etcd/compose/variables.yml replace
check "Bitnami's health check passes" within_node etcd /opt/bitnami/scripts/etcd/healthcheck.sh
check "and so do others" within_node etcd sh -c 'nc -z localhost 2379 && wget -qO- http://localhost:2379/health | grep -q true'
check "but not at a closed port" not within_node etcd nc -z localhost 1
check "etcdutl reads a snapshot" within_node etcd sh -c 'etcdctl snapshot save /tmp/backup && etcdutl snapshot status /tmp/backup'
export ETCD_ROOT_PASSWORD=public
replace
check "with a root password, Bitnami's health check passes" within 20 within_node etcd /opt/bitnami/scripts/etcd/healthcheck.sh
check "root reads the old data" [ "$(client --user root:public get colour --print-value-only)" = green ]
check "and a stranger does not" not reads colour green
unset ETCD_ROOT_PASSWORD
survives tests/etcd/compose/volume.yml replace

survives tests/etcd/compose/health.yml restart
check "the container is healthy" eventually healthy etcd
check "the dependent service has written" within 20 reads client started

# issue NAME OPTION of openssl...
issue() {
    subject=$1
    shift
    quietly openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj "/CN=$subject" \
        -keyout "$CERTS/$subject.key" -out "$CERTS/$subject.crt" "$@"
}
export CERTS="$work/certs"
mkdir "$CERTS"
issue ca
for leaf in server client; do
    issue $leaf -CA "$CERTS/ca.crt" -CAkey "$CERTS/ca.key" -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:etcd
done
url=https://etcd:2379 tls='--cacert /certs/ca.crt --cert /certs/client.crt --key /certs/client.key'
survives tests/etcd/compose/certificates.yml restart
tls='--cacert /certs/ca.crt --command-timeout 2s'
for url in https://etcd:2379 http://etcd:2379 http://etcd:2380; do
    check "$url refuses a client without a certificate" not client get colour
done

url=http://etcd2:2379 first=etcd1 tls=''
survives docker/etcd/docker-compose.yml replace
check "there are three members" [ "$(client member list | grep -c 'http://etcd.:2380, http://etcd.:2379')" = 3 ]
check "all ports are on 127.0.0.1" on_loopback etcd1 etcd2 etcd3
check "a published port answers" curl -sS --fail --max-time 5 127.0.0.1:22379/version
quietly docker kill "$(container_of etcd3)"
check "two members take a write" within 20 client put colour blue
compose_up
url=http://etcd3:2379
check "the killed member catches up" within 20 reads colour blue
check "and is healthy" eventually healthy etcd3
verdict
