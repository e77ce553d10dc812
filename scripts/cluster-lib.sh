# Shared code of raft-cluster.sh and replica-cluster.sh. Runs the nodes n1 to nN as local processes, each with its own port, data directory
# and log file. Source this file after lib.sh. The calling script must set these variables:
#   kind          raft or replica; selects the program $kind-node and the prefix RAFT_ or REPLICA_ of the environment variables
#   dir           the directory for the data and log files of all nodes
#   first_port    the port of n1; the other nodes use the following ports
#   asked_port    the port of n1 if the user has chosen it, otherwise empty
# It must also define these functions:
#   begin_up            prepares for `up`, for example by finding the tools
#   create, reopen      store the settings of a new cluster, or update those of an existing cluster
#   arguments ID [AT]   prints the extra arguments of node ID; with AT, the node joins the cluster through node AT
#   leader              prints the leader, or fails if there is none
#   tell NODE PEERS     makes NODE ignore the comma-separated PEERS; an empty list reconnects NODE
#   show                prints the status table of all nodes
# shellcheck shell=sh
: "${root:?}" "${name:?}" "${kind:?}" "${dir:?}" "${first_port:?}"
upper=$(echo "$kind" | tr '[:lower:]' '[:upper:]')
bin=${NETBELT_BIN:-$root/target/debug}

fail() {
    echo "$name: $*" >&2
    exit 1
}

# Reads the number of nodes and the first port, which were stored when the cluster was created.
load() {
    [ -f "$dir/cluster" ] || fail "no cluster in $dir: start one with scripts/$name.sh up 3"
    read -r size first_port <"$dir/cluster"
}

port_of() { echo $((first_port + ${1#n} - 1)); }

ids() { seq -f 'n%.0f' 1 "$size"; }

check_id() {
    for known in $(ids); do
        [ "$known" = "$1" ] && return
    done
    fail "no node '$1' in this cluster: there are $(ids | tr '\n' ' ')"
}

address_of() { echo "127.0.0.1:$(port_of "$1")"; }
addresses() {
    for id in $(ids); do address_of "$id"; done | paste -s -d , -
}
# Prints a --peer option for every node except $1.
peers_of() {
    for peer in $(ids); do
        [ "$peer" = "$1" ] || echo "--peer $peer=$(address_of "$peer")"
    done
}

# Succeeds if the node is running. Checks the command line, because another process may have reused the PID.
running() {
    [ -f "$dir/$1.pid" ] && grep -aqs -e "--id.$1" "/proc/$(cat "$dir/$1.pid")/cmdline"
}

# start_node ID [AT]
start_node() {
    if running "$1"; then fail "$1 is running already"; fi
    words=$(arguments "$@")
    rm -f "$dir/$1.ready"
    # shellcheck disable=SC2086  # they are words
    nohup "$bin/$kind-node" --id "$1" --listen "$(address_of "$1")" --data-dir "$dir/$1" --cut $words \
        --ready-file "$dir/$1.ready" >>"$dir/$1.log" 2>&1 </dev/null &
    echo $! >"$dir/$1.pid"
}

# Checks the PID instead of calling `running`, because a child still has this shell's command line right after the fork.
ready_or_gone() { [ -f "$dir/$1.ready" ] || ! kill -0 "$(cat "$dir/$1.pid")" 2>/dev/null; }

wait_ready() {
    within 300 ready_or_gone "$1" || fail_with_log "$1" "$1 is not ready after 30 s"
    [ -f "$dir/$1.ready" ] || fail_with_log "$1" "$1 did not start"
}
# Prints the end of the node's log before failing, because the clean-up may delete the log.
fail_with_log() {
    tail -n 3 "$dir/$1.log" >&2
    fail "$2"
}

signal() {
    running "$2" || fail "$2 is not running"
    kill "-$1" "$(cat "$dir/$2.pid")"
}

gone() { ! running "$1"; }

up() {
    begin_up
    bin=$NETBELT_BIN
    started='' new='' owner='' outside=$dir
    while [ ! -d "$outside" ]; do outside=$(dirname "$outside"); done
    end_with undo
    mkdir -p "$dir"
    mkdir "$dir/starting" 2>/dev/null || fail "another 'up' is at work in $dir (if not: rmdir $dir/starting)"
    owner=yes
    if [ -f "$dir/cluster" ]; then
        wanted=$1
        load
        if [ -n "$wanted" ] && [ "$wanted" != "$size" ]; then
            fail "$dir holds a cluster of $size: remove it, or set ${upper}_DIR to another directory"
        fi
        if [ -n "$asked_port" ] && [ "$asked_port" != "$first_port" ]; then
            fail "the cluster in $dir has its ports from $first_port on: unset ${upper}_PORT, or set ${upper}_DIR to another directory"
        fi
        reopen
    else
        size=${1:-3}
        case $size in
        [1-9]) ;;
        *) fail "'$size' is no number of nodes from 1 to 9" ;;
        esac
        new=yes
        echo "$size $first_port" >"$dir/cluster"
        create
    fi
    for id in $(ids); do
        running "$id" && continue
        started="$started $id"
        start_node "$id"
    done
    for id in $started; do wait_ready "$id"; done
    if ! within "${patience:-100}" leader; then
        show >&2 || true
        fail "no leader within $((${patience:-100} / 10)) s"
    fi
    echo "$size nodes in $dir, leader $(leader)"
    echo "watch them: $(how_to_call "$bin" belt-view) --web $(addresses)" >&2
    started='' new='' outside=$dir
}

# Cleans up when `up` exits. If `up` has failed, stops the nodes that it started, and deletes the cluster if the cluster is new.
undo() {
    for id in $started; do
        # Use the PID instead of `running`, because a child still has this shell's command line right after the fork.
        pid=$(cat "$dir/$id.pid" 2>/dev/null) || continue
        kill -TERM "$pid" 2>/dev/null || true
    done
    for id in $started; do
        pid=$(cat "$dir/$id.pid" 2>/dev/null) || continue
        within 80 not kill -0 "$pid" || kill -KILL "$pid" 2>/dev/null || true
        rm -f "$dir/$id.pid" "$dir/$id.ready"
    done
    if [ -n "$new" ]; then
        for id in $(ids); do rm -rf "${dir:?}/$id" "$dir/$id.log"; done
        rm -f "$dir/cluster" "$dir/options"
    fi
    [ -z "$owner" ] || rmdir "$dir/starting" 2>/dev/null || true
    while [ "$dir" != "$outside" ] && rmdir "$dir" 2>/dev/null; do dir=$(dirname "$dir"); done
}

down() {
    for id in $(ids); do
        if running "$id"; then
            kill -CONT "$(cat "$dir/$id.pid")"
            kill -TERM "$(cat "$dir/$id.pid")"
        fi
    done
    for id in $(ids); do
        within 80 gone "$id" || signal KILL "$id"
        rm -f "$dir/$id.pid" "$dir/$id.ready"
    done
}

# Disconnects the given nodes from all others. Only running nodes are configured, so a node that starts later ignores no peer.
cut_off() {
    there=''
    for id in $(ids); do
        case " $* " in *" $id "*) ;; *) there="$there $id" ;; esac
    done
    [ -n "$there" ] || fail "these are all the nodes: there is nobody to cut them off from"
    for id in "$@"; do if running "$id"; then tell "$id" "$(commas "$there")"; fi; done
    for id in $there; do if running "$id"; then tell "$id" "$(commas "$*")"; fi; done
}
heal() { for id in $(ids); do if running "$id"; then tell "$id" ''; fi; done; }
commas() { echo "$1" | xargs | tr ' ' ,; }

# Runs the subcommand in the script's arguments.
cluster_command() {
    case ${1:-} in
    up) up "${2:-}" ;;
    down)
        load
        down
        ;;
    status)
        load
        show
        ;;
    nodes)
        load
        addresses
        ;;
    kill | stop | restart | wipe | pause | resume)
        [ $# -eq 2 ] || fail "$1 which node? (scripts/$name.sh $1 n1)"
        load
        check_id "$2"
        case $1 in
        kill) signal KILL "$2" && within 50 gone "$2" ;;
        stop) signal TERM "$2" && within 80 gone "$2" ;;
        pause) signal STOP "$2" ;;
        resume) signal CONT "$2" ;;
        wipe)
            if running "$2"; then fail "$2 is running: stop it first"; fi
            rm -rf "${dir:?}/$2"
            ;;
        restart)
            start_node "$2"
            wait_ready "$2"
            ;;
        esac
        ;;
    cut)
        [ $# -ge 2 ] || fail "cut which node off? (scripts/$name.sh cut n1)"
        shift
        load
        for id in "$@"; do check_id "$id"; done
        cut_off "$@"
        ;;
    heal)
        load
        heal
        ;;
    -h | --help | help) usage ;;
    *)
        usage >&2
        exit 2
        ;;
    esac
}
