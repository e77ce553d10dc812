# The servers and requests of kube-switch.sh, which sets `count` to the number of Secrets. It enters a temporary directory.
# shellcheck shell=bash
tmp=$(mktemp -d)
cd "$tmp" || exit
trap 'jobs -p | xargs -r kill -9; wait 2>/dev/null; rm -rf "$tmp"' EXIT
unset KUBERNETES_SERVICE_HOST KUBERNETES_SERVICE_PORT # never fall back to a surrounding cluster
export XDG_STATE_HOME=$tmp RAFT_NODES=127.0.0.1:27001,127.0.0.1:27002,127.0.0.1:27003

show() {
    echo "\$ $*"
    local TIMEFORMAT='  (%1R s)'
    time "$@"
}
within() { # SECONDS COMMAND...
    local end=$((SECONDS + $1))
    until "${@:2}" >/dev/null 2>&1; do [ $SECONDS -lt $end ] && sleep 0.2 || return 1; done
}
api() { curl -sSf --noproxy '*' --cacert apiserver.crt --oauth2-bearer token "https://127.0.0.1:26443$1" "${@:2}"; }
start_node() { # NUMBER OPTION...
    raft-node --id "n$1" --listen "127.0.0.1:2700$1" "${@:2}" >"n$1.log" 2>&1 &
    nodes+=($!)
    within 300 curl -sfk --noproxy '*' "http${NETBELT_KEY_FILE:+s}://127.0.0.1:2700$1/readyz"
}
start_cluster() { # OPTION...
    nodes=()
    start_node 1 "$@"
    for n in 2 3; do start_node $n --join 127.0.0.1:27001 "$@"; done
}
start_apiserver() { # OPTION...
    kube-apiserver "$@" --bind-address=127.0.0.1 --advertise-address=127.0.0.1 \
        --secure-port=26443 --endpoint-reconciler-type=none --cert-dir=. --token-auth-file=tokens --authorization-mode=RBAC \
        --service-cluster-ip-range=10.0.0.0/24 --service-account-issuer=https://127.0.0.1 --service-account-key-file=sa.key \
        --service-account-signing-key-file=sa.key >>apiserver.log 2>&1 &
    # shellcheck disable=SC2034  # the script uses it
    apiserver=$!
    within 300 api /readyz || { tail -5 apiserver.log && return 1; }
}
kill_all() {
    kill -9 "$@"
    wait "$@" 2>/dev/null || true
}
create() { api "/api/v1/namespaces/default/$1" -o /dev/null -H 'content-type: application/json' -d "$2"; }
create_secrets() {
    { printf '{"metadata":{"generateName":"s"},"data":{"v":"%s"}}' "$(head -c 1000000 /dev/urandom | base64 -w0)"; } >secret.json
    for _ in $(seq "${count:?}"); do create secrets @secret.json; done
    create events '{"metadata":{"name":"leased"},"involvedObject":{"namespace":"default"}}'
}
check_objects() {
    local secrets
    secrets=$(api /api/v1/namespaces/default/secrets -H 'accept: application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1' |
        grep -o '"generateName": *"s"' | wc -l)
    [ "$secrets" = "$count" ]
    api /api/v1/namespaces/default/events/leased -o /dev/null
    create configmaps '{"metadata":{"generateName":"new"}}'
    echo "$secrets Secrets and the Event with its lease are there, and a write succeeds"
}

openssl genrsa -out sa.key 2048 2>/dev/null
echo 'token,admin,admin,system:masters' >tokens
