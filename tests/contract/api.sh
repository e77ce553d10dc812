#!/bin/sh
# Tests the nodes against their OpenAPI documents, with schemathesis and with generated clients.
#
# usage: tests/contract/api.sh [client | typed | raft-node | replica-node | bully-elect]...
#
#   NETBELT_BIN     directory with the nodes
#   OPENAPI_TOOLS   venv with the Python tools [default: target/ci-tools/openapi, from .ci/install --all]
#   SCHEMAS         directory with documents to use in place of those that the nodes serve
#   SEED, CASES     seed of schemathesis, and its random cases for each operation [default: 1, 40]
set -eu
name=openapi
root=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
here=$root/tests/contract
venv=${OPENAPI_TOOLS:-$root/target/ci-tools/openapi}
PATH=$root/target/ci-tools/go/bin:$PATH

skip() { echo "SKIPPED $name: needs $1" >&2 && exit; }

# POST /members makes a node dial a generated address, so everything runs in a namespace without a network.
if [ "${1:-}" != --isolated ]; then
    for program in schemathesis openapi-generator-cli openapi-python-client openapi-spec-validator; do
        [ -x "$venv/bin/$program" ] || skip "$program in $venv"
    done
    for program in curl go ip java jq unshare; do command -v $program >/dev/null || skip $program; done
    options=-n
    unshare $options ip link set lo up 2>/dev/null || options=-rn
    unshare $options ip link set lo up 2>/dev/null || skip "root or user namespaces"
    find_tools raft-ctl raft-node replica-node bully-elect
    exec unshare $options "$here/api.sh" --isolated "$@"
fi
shift
links=$(ip -o link show up)
[ -z "$links" ] || fail "this is not a new network namespace: omit --isolated"
ip link set lo up

PATH=$(realpath "$venv")/bin:$PATH
schemas=${SCHEMAS:+$(realpath "$SCHEMAS")}
export PYTHONDONTWRITEBYTECODE=1
begin_demo raft-ctl raft-node replica-node bully-elect

# start SCHEME TOOL OPTION...: starts a node in a new directory, sets `url`, and validates the node's document in openapi.json.
# The node is the only voter, so that no request can take its majority, and turn the remaining cases into 503s.
start() {
    scheme=$1 node=$2
    shift 2
    cd "$(mktemp -d "$work/$node.XXXXXX")"
    : >curl.conf
    if [ "$scheme" = https ]; then
        "$node" keygen --out belt.key
        "$node" keygen --curl belt.key >curl.conf
        set -- "$@" --key-file belt.key
    fi
    "$node" --listen 127.0.0.1:0 --ready-file ready.json --cut "$@" >node.log 2>&1 &
    pid=$!
    eventually test -s ready.json || fail "$node does not start: $(cat node.log)"
    url=$scheme://$(jq -r .addr ready.json)
    eventually get /readyz || fail "$node is not ready: $(cat node.log)"
    if [ -n "$schemas" ]; then cp "$schemas/$node.openapi.json" openapi.json; else get /openapi.json >openapi.json; fi
    openapi-spec-validator openapi.json || fail "the document of $node is invalid"
}
get() { curl -fsS -K curl.conf "$url$1"; }

stop() {
    check "$node is still ready" get /readyz
    kill "$pid"
    wait "$pid" || fail "$node has exited with $?: $(tail node.log)"
    ! grep -A 3 panicked node.log || fail "$node has panicked"
}

fuzz() {
    start http "$@"
    SCHEMATHESIS_HOOKS=$here/api_hooks.py schemathesis --config-file "$here/schemathesis.toml" run openapi.json --url "$url" \
        --seed "${SEED:-1}" --max-examples "${CASES:-40}" --exclude-tag streams ||
        fail "$node differs from its document. Its log ends with: $(tail node.log)"
    echo "Responses of each operation, by status:"
    sort statuses.txt | uniq -c | awk '{ row[$2] = row[$2] "  " $3 ": " $1 } END { for (id in row) printf "  %-20s%s\n", id, row[id] }' | sort
    # These need a second node, or a step from raft-ctl restore.
    for operation in $(jq -r '[.paths[][] | select(.tags != ["streams"]).operationId]
            - ["checkReplica", "replacePeer", "stepDown", "vouchForMember", "sendRestoreStep"] | .[]' openapi.json); do
        grep -q "^$operation 2" statuses.txt || fail "no case of $operation has succeeded, so only its errors are tested"
    done
    pass "$node follows its document"
    stop
}

generated_client() {
    start https raft-node
    echo '{"post_hooks": [], "content_type_overrides": {"application/openmetrics-text": "application/octet-stream"}}' >generator.json
    openapi-python-client generate --path openapi.json --config generator.json --meta none --output-path raft_client --fail-on-warning
    PYTHONPATH=. python "$here/api_client.py" "$url" belt.key "$(raft-node keygen --token belt.key)" || fail "the generated client"
    pass "the generated client writes, reads, runs a transaction and handles errors"
    stop
}

# generate LANGUAGE DIRECTORY OPTION...
generate() {
    language=$1 directory=$2
    shift 2
    # Such a short run takes longer with Java's optimising compiler.
    JAVA_OPTS=-XX:TieredStopAtLevel=1 openapi-generator-cli generate -i openapi.json -g "$language" -o "$directory" "$@" >generator.log 2>&1 ||
        fail "openapi-generator has made no $language client for $node: $(tail generator.log)"
}

# build_go_client PROGRAM OPTION of the generator...: the generated code needs only the standard library.
build_go_client() {
    program=$1
    shift
    generate go "$program.src/client" -p withGoMod=false "$@"
    cp "$here/clients/common.go" "$here/clients/$node.go" "$program.src"
    printf 'module contract\ngo 1.23\n' >"$program.src/go.mod"
    GOCACHE=$root/target/go-cache GOPROXY=off GOTOOLCHAIN=local go build -C "$program.src" -trimpath -o "../$program" ||
        fail "the Go client of $node does not compile"
}

# run_typed_clients WHEN MIN_VERSION
run_typed_clients() {
    for program in strict tolerant; do "./$program" "$url" "$2" || fail "the $program Go client of $node, $1"; done
    PYTHONPATH=python python "$here/clients/typed.py" "$node" "$url" "$2" || fail "the Python client of $node, $1"
    pass "the Go and Python clients of $node work $1"
}

# typed_clients TOOL OPTION...: tests openapi-generator's clients. A restore raises the versions beyond 32 bits.
typed_clients() {
    start http "$@"
    build_go_client strict
    build_go_client tolerant -p disallowAdditionalPropertiesIfNotPresent=false
    generate python python
    if [ "$node" = replica-node ]; then
        mkdir -p n1.replica/rejected
        echo '{"term":1,"offset":2,"history":"00000000000000ab","key":"k","value":{"a":[1]},"acknowledged":true}' >n1.replica/rejected/1-2.jsonl
    fi
    run_typed_clients "on a new node" 0
    addr=${url#http://}
    case $node in
    raft-node) raft-ctl --nodes "$addr" snapshot --out backup && raft-ctl --nodes "$addr" restore --force backup ;;
    replica-node) replica-node dump "$addr" >backup && replica-node restore "$addr" backup --force ;;
    esac || fail "the restore of $node"
    [ ! -e backup ] || run_typed_clients "after a restore" $((1 << 32))
    stop
}

[ $# -gt 0 ] || set -- client typed raft-node replica-node bully-elect
for part; do
    step "$part"
    case $part in
    client) generated_client ;;
    typed)
        typed_clients raft-node --id n1
        typed_clients replica-node --id n1
        typed_clients bully-elect --id 5000000000 --quorum
        ;;
    raft-node) fuzz raft-node --id n1 ;;
    replica-node) fuzz replica-node --id n1 --rule vote ;;
    bully-elect) fuzz bully-elect --id 1 --quorum ;;
    *) fail "there is no part '$part': name client, typed, or a node" ;;
    esac
done
verdict
