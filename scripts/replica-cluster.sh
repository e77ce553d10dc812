#!/bin/sh
# Runs `netbelt cluster --kind replica` from a checkout: see --help.
set -eu
name=replica-cluster
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"

# Prints what the table of `replica-node status` lacks: the lag of each follower, and the guarantee of the settings.
print_lag() {
    for addr in $(run_cluster replica nodes | tr , ' '); do curl -s --max-time 1 "http://$addr/status" || true; done | jq -rs '
        (.[] | .nodeId as $leader | .lag[]? | "\(.id) is \(.entries) entries, \(.bytes) bytes, \(.ms // "-") ms behind \($leader)"
            + (if .inSync then "" else " (not in sync)" end)), (.[0].guarantee // empty | "guarantee: \(.)")'
}

case ${1:-} in
status)
    if [ $# = 1 ] && command -v curl >/dev/null && command -v jq >/dev/null; then
        (run_cluster replica nodes >/dev/null)
        (run_cluster replica status) || true # the table shows the nodes that are down
        print_lag
        exit
    fi
    ;;
up)
    # shellcheck disable=SC2086  # they are words
    [ -z "${REPLICA_RULE:-}${REPLICA_MODE:-}${REPLICA_HEARTBEAT:-}${REPLICA_TIMEOUT:-}${REPLICA_FLAGS:-}" ] ||
        set -- "$@" -- ${REPLICA_RULE:+--rule "$REPLICA_RULE"} ${REPLICA_MODE:+--replication "$REPLICA_MODE"} \
            ${REPLICA_HEARTBEAT:+--heartbeat "$REPLICA_HEARTBEAT"} ${REPLICA_TIMEOUT:+--election-timeout "$REPLICA_TIMEOUT"} ${REPLICA_FLAGS:-}
    ;;
-h | --help | help)
    cat <<'END'
`up` passes these variables to all nodes, and the cluster keeps them:
  REPLICA_RULE       vote | lowest | highest                  (default: vote)
  REPLICA_MODE       async | semi-sync | sync                 (default: semi-sync, or async without votes)
  REPLICA_HEARTBEAT  time between heartbeats, such as 100ms   (default: 2s)
  REPLICA_TIMEOUT    election timeout, such as 400ms..500ms   (default: 6s..7.5s)
  REPLICA_FLAGS      more options, such as '--replication-delay 100ms'

END
    ;;
esac
run_cluster replica "$@"
