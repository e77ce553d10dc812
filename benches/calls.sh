#!/bin/sh
# Counts what a gRPC call costs the leader of three raft-node processes: instructions and allocations with callgrind, and system calls
# with strace. Unlike times, these counts hardly depend on the machine's load. Busy polling is off, and each client has a connection.
#
# Environment: see lib.sh; CLIENTS (64); CALLS (10000); PROFILES, a directory that keeps the files for callgrind_annotate
set -eu

name=calls.sh
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=benches/lib.sh
. "$root/benches/lib.sh"
need valgrind
need strace
find_tools raft-node raft-ctl
find_load
calls=${CALLS:-10000}

# start_node NUMBER ELECTION_TIMEOUT [WRAPPER...]
start_node() {
    number=$1 timeout=$2
    shift 2
    set -- "$@" "$NETBELT_BIN/raft-node" --id "n$number" --listen "127.0.0.1:$((port + number))" --data-dir "$dir/$port.$number"
    for other in 1 2 3; do
        [ "$other" = "$number" ] || set -- "$@" --peer "n$other=127.0.0.1:$((port + other))"
    done
    spawn "$@" --election-timeout "$timeout" --busy-poll 0s
}

# start [WRAPPER...]: starts the `server`. The process `measured` gets the calls at `addr`, and runs under WRAPPER.
start() {
    addr=127.0.0.1:$((port + 1))
    if [ "$server" = floor ]; then
        spawn "$@" "$WRITE_LOAD" floor "$addr" 256
    else
        start_node 2 30s..40s
        start_node 3 30s..40s
        start_node 1 2s..3s "$@"
    fi
    measured=$!
    await "$WRITE_LOAD" fill "$addr" 10000 256
    nodes=$addr
    [ "$server" = floor ] || [ "$(ctl leader)" = n1 ] || ctl transfer n1 >>"$dir/log"
}

load() {
    if [ "$call" = write ]; then kind=etcd; else kind=etcd-read-each; fi
    LOAD_CALLS=$calls "$WRITE_LOAD" $kind "$addr" "${CLIENTS:-64}" 600 256
}

# count WHAT FILE PROGRAM: records the `sum` of awk's PROGRAM, for each call.
count() { record "$call: $1" "$server" "$(awk "$3 END { print sum / $calls }" "$2")"; }

# shellcheck disable=SC2016  # the programs are awk's
for server in raft-node floor; do
    start valgrind --tool=callgrind --compress-strings=no --callgrind-out-file="$dir/profile"
    for call in write read; do
        profile=${PROFILES:-$dir}/$server.$call
        callgrind_control --zero "$measured" >>"$dir/log" 2>&1
        load
        callgrind_control --dump "$measured" >>"$dir/log" 2>&1
        mv "$dir"/profile.* "$profile"
        count instructions "$profile" '/^totals:/ { sum = $2 }'
        count allocations "$profile" '/^cfn=(malloc|calloc|realloc|posix_memalign)$/ { getline; sum += substr($1, 7) }'
    done
    stop_with KILL

    start
    for call in write read; do
        strace -f -c -U calls,name -o "$dir/trace" -p "$measured" 2>"$dir/$server.$call.log" &
        await grep attached "$dir/$server.$call.log"
        load
        kill $!
        wait $! 2>/dev/null || true
        count 'system calls' "$dir/trace" '$2 == "total" { sum = $1 }'
    done
    stop_with KILL
done
report
