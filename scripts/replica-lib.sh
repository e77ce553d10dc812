# Shared code of the replica-node exercises and of chaos.sh: runs a temporary cluster and sends requests to it.
# Before it sources this file, a script must set `root` to the project's root directory and `name` to its own name.
# shellcheck shell=sh disable=SC2016  # `show` evaluates the command lines
: "${root:?}" "${name:?}"
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"

# Chooses a temporary directory and ports. The cluster is stopped and deleted at exit.
begin_replicas() {
    need curl jq
    find_tools replica-node
    work=$(mktemp -d "${TMPDIR:-/tmp}/netbelt-$name.XXXXXX")
    REPLICA_DIR=''
    end_with end_replicas
    # shellcheck disable=SC2034  # for reserve_ports
    chosen_port=${REPLICA_PORT:-}
    reserve_ports
}
end_replicas() {
    [ -z "$REPLICA_DIR" ] || replicas down >/dev/null 2>&1 || true
    rm -rf "$work"
}

size=3 members="n1 n2 n3"
replicas() { "$root/scripts/replica-cluster.sh" "$@"; }
# fresh NAME RULE MODE TIMEOUT: stops the previous cluster, and starts the `members` without data. The heartbeat interval is a
# quarter of TIMEOUT. The default times are too slow for a script.
fresh() {
    if [ -n "$REPLICA_DIR" ]; then
        replicas down
        port=$((port + size))
    fi
    REPLICA_DIR=$work/$1 REPLICA_RULE=$2 REPLICA_MODE=$3 REPLICA_TIMEOUT=$4
    REPLICA_HEARTBEAT=$((${4%%ms*} / 4))ms REPLICA_FLAGS='' REPLICA_PORT=$port
    export REPLICA_DIR REPLICA_RULE REPLICA_MODE REPLICA_TIMEOUT REPLICA_HEARTBEAT REPLICA_FLAGS REPLICA_PORT
    replicas up "$size"
}

# is JQ-EXPRESSION: succeeds if the expression is true for the JSON on stdin. (`jq -e` would also succeed for empty input.)
is() { [ "$(jq -r "$1" 2>/dev/null)" = true ]; }

url() { echo "http://127.0.0.1:$((port + ${1#n} - 1))"; }
# ask_of NODE PATH [CURL-ARGUMENT..]: prints the response body. Fails if the node does not respond.
ask_of() {
    at=$(url "$1")$2
    shift 2
    curl -s --max-time 10 "$@" "$at"
}
leads() { curl -sf --max-time 1 -o /dev/null "$(url "$1")/leader"; }
# Prints the first of the given nodes that is a leader.
leader_among() {
    for member in "$@"; do
        if leads "$member"; then
            echo "$member"
            return
        fi
    done
    return 1
}
# Waits until there is a leader, and prints its id.
leader() {
    eventually find_leader || fail "there is no leader"
    echo "$found_leader"
}
# shellcheck disable=SC2086  # they are words
find_leader() { found_leader=$(leader_among $members); }
lines() { wc -l <"$1" | tr -d ' '; }

# Collects the rolled-back writes of all nodes (their rejected/ directories) in $work/rejected.
rejected() {
    for member in $members; do
        "$NETBELT_BIN/replica-node" rejected "$REPLICA_DIR/$member" --json
    done >"$work/rejected"
}

# Succeeds if the leader's /verify finds that all followers have the same data as the leader.
all_same() {
    leader=$(leader) && ask_of "$leader" /verify -X POST | is ".same and .complete and (.followers | length == $size - 1)"
}
# Succeeds if all nodes have the same data and the same offset.
converged() { all_same && same_offsets; }
same_offsets() {
    curl -s --max-time 10 "http://127.0.0.1:[$port-$((port + size - 1))]/status" |
        is "[., inputs | [.offset, .totalKeys]] | length == $size and (unique | length == 1)"
}

# Begins an exercise. Its commands reach all three nodes through $all, which curl expands.
begin_replica_exercise() {
    need curl jq
    chosen_port=${REPLICA_PORT:-}
    begin_demo netbelt replica-node
    echo "This exercise needs curl and jq."
    explain_pasting
    step "Name the addresses of the nodes"
    show_addresses 3
    show "all='127.0.0.1:[$port-$((port + 2))]'"
}
# output_fits JQ-EXPRESSION: fails unless the expression is true for the first JSON value that the last shown command printed.
output_fits() { assert "expected JSON with $1" [ "$(output | jq -n "input | $1")" = true ]; }

# show_up RULE MODE TIMEOUT [OPTIONS]: starts three nodes, with a heartbeat of a quarter of TIMEOUT.
show_up() {
    show_wrapped "netbelt cluster --kind replica up --port $port -q -- --rule $1 --replication $2" \
        "--heartbeat $((${3%%ms*} / 4))ms --election-timeout $3${4:+ $4}" '^3 nodes'
}
# Waits until exactly one node leads. Stores its name in `id`, and its address in `leader`.
show_leader() {
    show_address_of
    show_until 'id=$(netbelt cluster leader 2>&1 | grep -x "n[123]")'
    show 'leader=$(address_of $id); echo $id'
}
# Waits until a node other than $id leads. Stores its name in `new`, and its address in `successor`.
show_successor() {
    show_until 'new=$(netbelt cluster leader 2>&1 | grep -o "n[123]" | grep -v -m 1 $id)'
    show 'successor=$(address_of $new); echo $new'
}
# Waits until both followers have all writes of the leader.
show_caught_up() {
    show_function lags "curl -s \"\$all/status\" | jq -c '[.lag[]? | select(.inSync).entries]'"
    show_until "lags | grep -F '[0,0]'"
}
# Waits until the hashes of all nodes are equal.
show_converged() {
    show_function verify "curl -s -X POST \"\$all/verify\" | jq 'select(.followers | length == 2)'"
    show_until "verify | jq -c 'select(.complete) | {same}' | grep true"
    assert "all nodes have the same offset" eventually same_offsets
}
# show_put KEY NUMBER: sends a write to all nodes, until the leader acknowledges it.
show_put() { show_until "curl -fs -X PUT -d $2 \"\$all/key/$1\" | grep success"; }
