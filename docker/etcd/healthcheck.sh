#!/bin/sh
# Succeeds if this member is healthy. Compose files for Bitnami's image call it as /opt/bitnami/scripts/etcd/healthcheck.sh.
set -eu
urls=${ETCD_ADVERTISE_CLIENT_URLS:-http://127.0.0.1:2379}
export ETCDCTL_ENDPOINTS="${urls%%,*}"
case $ETCDCTL_ENDPOINTS in
https://*)
    export ETCDCTL_CACERT="${ETCDCTL_CACERT:-${ETCD_TRUSTED_CA_FILE:-${ETCD_CERT_FILE:-}}}"
    export ETCDCTL_CERT="${ETCDCTL_CERT:-${ETCD_CERT_FILE:-}}" ETCDCTL_KEY="${ETCDCTL_KEY:-${ETCD_KEY_FILE:-}}"
    ;;
esac
password=${ETCD_ROOT_PASSWORD:-}
if [ -n "${ETCD_ROOT_PASSWORD_FILE:-}" ]; then
    # As the server does, drop a byte order mark and the line's end.
    password=$(cat "$ETCD_ROOT_PASSWORD_FILE")
    password=${password#"$(printf '\357\273\277')"}
    password=${password%"$(printf '\r')"}
fi
# The variable keeps the password off the command line.
[ -z "$password" ] || [ -n "${ETCDCTL_USER:-}" ] || export ETCDCTL_USER="root:$password"
exec etcdctl endpoint health
