# What the exercises of replica-node share, on top of lib.sh: a cluster in a directory of its own, and what is asked of it.
# To be read by a script that has set `root` to the top of the project and `name` to its own name.
# shellcheck shell=sh
: "${root:?}" "${name:?}"
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"

# A directory and ports for one run.
begin_replicas() {
    need curl jq
    find_tools replica-node
    work=$(mktemp -d "${TMPDIR:-/tmp}/netbelt-$name.XXXXXX")
    # Two runs at once do not meet, nor does one the raft cluster of the demo around it, whose ports are from 20000 on. A port that is taken is
    # reported by the node that wanted it.
    port=${REPLICA_PORT:-$((10000 + $$ % 9900))}
    REPLICA_DIR=''
    end_with end_replicas
}
end_replicas() {
    [ -z "$REPLICA_DIR" ] || replicas down >/dev/null 2>&1 || true
    rm -rf "$work"
}

replicas() { "$root/scripts/replica-cluster.sh" "$@"; }
# fresh NAME RULE MODE TIMEOUT [FLAGS]: three nodes without a past, after those of before have ended. The default times are for
# people who watch: a heartbeat is a quarter of the time-out here.
fresh() {
    if [ -n "$REPLICA_DIR" ]; then
        replicas down
        port=$((port + 3))
    fi
    REPLICA_DIR=$work/$1 REPLICA_RULE=$2 REPLICA_MODE=$3 REPLICA_TIMEOUT=$4
    REPLICA_HEARTBEAT=$((${4%%ms*} / 4))ms REPLICA_FLAGS=${5:-} REPLICA_PORT=$port
    export REPLICA_DIR REPLICA_RULE REPLICA_MODE REPLICA_TIMEOUT REPLICA_HEARTBEAT REPLICA_FLAGS REPLICA_PORT
    replicas up 3
}

# is JQ-EXPRESSION: it is true of the JSON on stdin. (`jq -e` takes nothing at all for true.)
is() { [ "$(jq -r "$1" 2>/dev/null)" = true ]; }

url() { echo "http://127.0.0.1:$((port + ${1#n} - 1))"; }
# ask_of NODE PATH [CURL-ARGUMENT..]: the body that it answers with; fails when there is none.
ask_of() {
    at=$(url "$1")$2
    shift 2
    curl -s --max-time 10 "$@" "$at"
}
# code_of NODE PATH [CURL-ARGUMENT..]: the status code; 000 when there is none. The body is in $work/body.
code_of() {
    at=$(url "$1")$2
    shift 2
    curl -s --max-time 10 -o "$work/body" -w '%{http_code}' "$@" "$at" || true
}
# One field of a node's status.
status_of() { ask_of "$1" /status | jq -r ".$2"; }
leads() { curl -sf --max-time 1 -o /dev/null "$(url "$1")/leader"; }
# The first of these nodes that leads.
leader_among() {
    for member in "$@"; do
        if leads "$member"; then
            echo "$member"
            return
        fi
    done
    return 1
}
one_leads() { leader_among "$@" >/dev/null; }
# Who leads, as soon as somebody does.
leader() {
    eventually one_leads n1 n2 n3 || fail "there is no leader"
    leader_among n1 n2 n3
}
# All but these.
others() {
    for member in n1 n2 n3; do
        case " $* " in *" $member "*) ;; *) echo "$member" ;; esac
    done
}
put() { [ "$(code_of "$1" "/key/$2" -X PUT -d "$3")" = 200 ]; }
# The value at a node, as JSON.
value() { ask_of "$1" "/key/$2" | jq -c '.value'; }
has() { [ "$(value "$1" "$2")" = "$3" ]; }

# put_many NODE PREFIX N [QUERY]: N writes to keys of their own; acknowledged ones are added to $work/acknowledged, all codes to
# $work/codes. One curl, one connection: a process a write would take longer than the writes.
put_many() {
    curl -s --max-time 30 -X PUT -d '"v"' -o /dev/null -w '%{http_code} %{url_effective}\n' \
        "$(url "$1")/key/$2-[1-$3]${4:-}" >"$work/many-$2" || true
    sed 's/ .*//' "$work/many-$2" >>"$work/codes"
    sed -n 's/^200 .*\/key\/\([^?]*\).*/\1/p' "$work/many-$2" >>"$work/acknowledged"
}
forget_writes() { rm -f "$work/acknowledged" "$work/codes" && touch "$work/acknowledged" "$work/codes"; }
# How many of the answers had this code.
answered() { grep -c "^$1" "$work/codes" || true; }
lines() { wc -l <"$1" | tr -d ' '; }

# Which of the keys in a file a node has, to $work/kept; the others to $work/lost.
look_for() { # NODE FILE
    sort -u "$2" >"$work/wanted"
    sed "s|.*|url = \"$(url "$1")/key/&\"\noutput = /dev/null|" "$work/wanted" >"$work/urls"
    curl -s --max-time 60 -w '%{http_code} %{url_effective}\n' -K "$work/urls" >"$work/found"
    [ "$(lines "$work/found")" -eq "$(lines "$work/wanted")" ] || fail "$1 did not answer every read"
    sed -n 's/^200 .*\/key\///p' "$work/found" | sort >"$work/kept"
    sed -n 's/^404 .*\/key\///p' "$work/found" | sort >"$work/lost"
}
# The lines of all files in rejected/, of all nodes, to $work/rejected.
rejected() {
    for member in n1 n2 n3; do
        "$NETBELT_BIN/replica-node" rejected "$REPLICA_DIR/$member" --json
    done >"$work/rejected"
}

# The leader has the hash of everybody's state, and all are the same.
all_same() {
    leader=$(leader) && ask_of "$leader" /verify -X POST | is '.same and .complete and (.followers | length == 2)'
}
# The three hold the same, to the last write.
converged() {
    all_same && [ "$(for member in n1 n2 n3; do status_of "$member" '| "\(.offset) \(.totalKeys)"'; done | sort -u | wc -l)" -eq 1 ]
}
ms() { echo "$(($(now_ms) - $1)) ms"; }
