#!/bin/sh
# Runs a Raft cluster as local processes: up N | down | kill ID | restart ID | cut ID | heal | status ..
set -eu

usage() {
    cat <<'EOF'
usage: scripts/raft-cluster.sh up [N] | down | kill ID | stop ID | restart ID | wipe ID | join ID [AT] | pause ID |
                               resume ID | cut ID.. | heal | status | nodes

  up N         start n1 .. nN (default 3), on their old data if there is any, and wait until one of them leads; when that
               fails, what it started is stopped, and what it made is removed
  down         stop all nodes and keep their data
  kill ID      kill -9 one node
  stop ID      stop one node gracefully
  restart ID   start a node again on its old data and port
  wipe ID      delete the data of a node that is down
  join ID [AT] start a node that has no data, and let it join through the node AT (default n1)
  pause ID     freeze a node (SIGSTOP); resume ID lets it go on
  cut ID..     cut these nodes off from the others: no message passes, in either direction; heal ends every cut
  status       print a table of all nodes
  nodes        print the addresses, for raft-ctl --nodes

Environment:
  RAFT_DIR     where data, logs and ports are kept      (default: .raft-cluster)
  RAFT_PORT    the first node's port, others follow it  (default: 7001)
  NETBELT_BIN  where the binaries are                   (default: target/debug, built when missing)
  RAFT_FLAGS   more arguments for every node, such as -v
EOF
}

name=raft-cluster
kind=raft
root=$(cd "$(dirname "$0")/.." && pwd)
dir=${RAFT_DIR:-.raft-cluster}
first_port=${RAFT_PORT:-7001}
asked_port=${RAFT_PORT:-}
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
# shellcheck source=scripts/cluster-lib.sh
. "$root/scripts/cluster-lib.sh"

begin_up() { find_tools raft-node raft-ctl; }
create() { :; }
reopen() { :; }
# arguments ID [AT]: prints --join with the address of AT if AT is given, and otherwise --peer for every other node.
arguments() {
    if [ -n "${2:-}" ]; then echo "--join $(address_of "$2")"; else peers_of "$1"; fi
    echo "${RAFT_FLAGS:-}"
}
leader() { "$bin/raft-ctl" --nodes "$(addresses)" leader; }
show() { "$bin/raft-ctl" --nodes "$(addresses)" status; }
# tell NODE PEER,PEER: makes NODE ignore these peers. An empty list reconnects NODE to all peers.
tell() { "$bin/raft-ctl" --nodes "$(address_of "$1")" cut ${2:+"$2"} >/dev/null; }

join() {
    [ $# -eq 2 ] || [ $# -eq 3 ] || fail "join which node? (scripts/raft-cluster.sh join n2 n1)"
    load
    check_id "$2"
    check_id "${3:-n1}"
    [ "$2" != "${3:-n1}" ] || fail "$2 cannot join through itself (scripts/raft-cluster.sh join $2 ANOTHER)"
    [ ! -e "$dir/$2" ] || fail "$2 has data in $dir/$2: wipe it first, if nobody needs it"
    start_node "$2" "${3:-n1}"
    wait_ready "$2"
}

case ${1:-} in
join) join "$@" ;;
*) cluster_command "$@" ;;
esac
