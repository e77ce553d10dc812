#!/bin/sh
# Runs a replica-node cluster as local processes: up N | down | kill ID | restart ID | cut ID | status ..
set -eu

usage() {
    cat <<'END'
usage: scripts/replica-cluster.sh up [N] | down | kill ID | stop ID | restart ID | wipe ID | pause ID | resume ID |
                                  cut ID.. | heal | leader | status | nodes

  up N         start the nodes n1 to nN (default 3) with their old data, if there is any, and wait for a leader. If this
               fails, the script stops the nodes that it started and removes the files that it created
  down         stop all nodes and keep their data
  kill ID      stop one node with kill -9
  stop ID      stop one node gracefully
  restart ID   start a node again with its old data and port
  wipe ID      delete the data of a stopped node
  pause ID     freeze a node with SIGSTOP; resume ID continues it
  cut ID..     disconnect these nodes from the others, in both directions; heal reconnects all nodes
  leader       print the leader, or all leaders if there are several
  status       print a table of all nodes
  nodes        print the addresses

Environment:
  REPLICA_DIR        directory for data, logs and ports       (default: .replica-cluster)
  REPLICA_PORT       port of n1; the other ports follow it    (default: 4001)
  NETBELT_BIN        directory of the binaries                (default: target/debug, built with cargo)
These settings apply to all nodes. The cluster keeps them until you run `up` with other values:
  REPLICA_RULE       lowest | highest | vote                  (default: lowest)
  REPLICA_MODE       async | semi-sync | sync                 (default: async)
  REPLICA_HEARTBEAT  time between heartbeats, such as 100ms   (default: 2s)
  REPLICA_TIMEOUT    election timeout, such as 400ms..500ms   (default: 6s..7.5s)
  REPLICA_FLAGS      more options for every node, such as '--replication-delay 100ms'
END
}

name=replica-cluster
kind=replica
root=$(cd "$(dirname "$0")/.." && pwd)
dir=${REPLICA_DIR:-.replica-cluster}
first_port=${REPLICA_PORT:-4001}
asked_port=${REPLICA_PORT:-}
# Wait up to 20 s for a leader, because the default election timeout may expire twice before a leader is elected.
patience=200
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
# shellcheck source=scripts/cluster-lib.sh
. "$root/scripts/cluster-lib.sh"

begin_up() {
    need curl jq
    find_tools replica-node
}
# Stores the options that all nodes share, so that restarted nodes get the same options.
create() {
    {
        echo "--rule ${REPLICA_RULE:-lowest} --replication ${REPLICA_MODE:-async}"
        [ -z "${REPLICA_HEARTBEAT:-}" ] || echo "--heartbeat $REPLICA_HEARTBEAT"
        [ -z "${REPLICA_TIMEOUT:-}" ] || echo "--election-timeout $REPLICA_TIMEOUT"
        echo "${REPLICA_FLAGS:-}"
    } >"$dir/options"
}
reopen() {
    asked="${REPLICA_RULE:-}${REPLICA_MODE:-}${REPLICA_HEARTBEAT:-}${REPLICA_TIMEOUT:-}${REPLICA_FLAGS:-}"
    [ -n "$asked" ] || return 0
    for id in $(ids); do
        if running "$id"; then
            fail "the settings of running nodes cannot change: run 'scripts/$name.sh down' first, or unset REPLICA_RULE, _MODE, _HEARTBEAT, _TIMEOUT and _FLAGS"
        fi
    done
    create
}
arguments() {
    peers_of "$1"
    cat "$dir/options"
}
ask_node() { curl -s --max-time 5 "http://$(address_of "$1")$2"; }
leads() { curl -sf --max-time 2 -o /dev/null "http://$(address_of "$1")/leader"; }
leader() {
    found=''
    for id in $(ids); do if leads "$id"; then found="$found $id"; fi; done
    echo "${found# }"
    [ -n "$found" ]
}
tell() {
    curl -sS --fail --max-time 5 -o /dev/null -d "{\"peers\":$(jq -cn --arg peers "$2" '$peers | split(",")')}" \
        "http://$(address_of "$1")/cut" || fail "$1 did not change its connections"
}
show() {
    printf '%-5s %-9s %6s %-7s %8s %8s  %s\n' ID ROLE TERM LEADER OFFSET KEYS 'FOLLOWERS: ENTRIES, BYTES, MS BEHIND'
    for id in $(ids); do
        ask_node "$id" /status | jq -r '[.nodeId, .role, .term, .leaderId // "-", .offset, .totalKeys,
            ([.lag[]? | "\(.id) \(.entries), \(.bytes), \(.ms // "-")" + (if .inSync then "" else " (not in sync)" end)] | join("; "))]
            | @tsv' 2>/dev/null | {
            IFS='	' read -r node role term of offset keys lag || { printf '%-5s %s\n' "$id" 'does not respond'; exit; }
            printf '%-5s %-9s %6s %-7s %8s %8s  %s\n' "$node" "$role" "$term" "$of" "$offset" "$keys" "$lag"
        }
    done
    for id in $(ids); do ask_node "$id" /status | jq -r '"guarantee: \(.guarantee)"' 2>/dev/null; done | head -n 1
}

case ${1:-} in
leader)
    load
    leader || fail "there is no leader"
    ;;
*) cluster_command "$@" ;;
esac
