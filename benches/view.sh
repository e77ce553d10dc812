#!/bin/sh
# Measures the processor time that belt-view costs each of five idle nodes: the time with belt-view, minus the time without it.
# usage: benches/view.sh [SECONDS]
set -eu
name=view.sh
root=$(cd "$(dirname "$0")/.." && pwd)
build_profile=release
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
find_tools belt-view raft-node raft-ctl replica-node
seconds=${1:-20}
dir=$(mktemp -d)
export RAFT_DIR="$dir/raft" RAFT_PORT=17001 REPLICA_DIR="$dir/replica" REPLICA_PORT=17011
stop_all() {
    for kind in raft replica; do "$root/scripts/$kind-cluster.sh" down >/dev/null 2>&1 || true; done
    rm -rf "$dir"
}
end_with stop_all

# used KIND: prints the nanoseconds of processor time that the five nodes have used.
used() {
    cat "$dir/$1"/*.pid | while read -r pid; do cat "/proc/$pid/task"/*/schedstat; done | awk '{ sum += $1 } END { printf "%.0f", sum }'
}

# measure KIND PORT
measure() {
    start=$(used "$1")
    sleep "$seconds"
    middle=$(used "$1")
    "$NETBELT_BIN/belt-view" --duration "${seconds}s" "127.0.0.1:$2" | grep -c '5 of 5 nodes answer' >/dev/null || fail "a node is down"
    echo "$start $middle $(used "$1")" | awk -v kind="$1" -v all="$((seconds * 5 * 10000000))" \
        '{ printf "%s-node: %.2f %% of a processor per node without belt-view, %.2f %% with it\n", kind, ($2 - $1) / all, ($3 - $2) / all }'
    "$root/scripts/$1-cluster.sh" down
}

"$root/scripts/raft-cluster.sh" up 5 >/dev/null 2>&1
measure raft "$RAFT_PORT"
# The status of replica-node lists up to 1,000 keys, so store that many.
leader=$("$root/scripts/replica-cluster.sh" up 5 2>/dev/null | sed 's/.*[^0-9]//')
curl -sSf -X PUT -d 1 "127.0.0.1:$((REPLICA_PORT + leader - 1))/key/user/[1-1000]" >/dev/null
measure replica "$REPLICA_PORT"
