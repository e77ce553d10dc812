# Shared code of the Raft exercises. Their requests have --timeout 30s, because the default can be too short on a busy machine.
# Before it sources this file, a script must set `root` to the project's root directory and `name` to its own name.
# shellcheck shell=sh disable=SC2016  # `show` evaluates the command lines
# shellcheck source=scripts/lib.sh
. "${root:?}/scripts/lib.sh"

begin_raft() {
    chosen_port=${RAFT_PORT:-}
    begin_demo netbelt raft-node raft-ctl
    explain_pasting
}

# show_up COUNT: starts a cluster, and points raft-ctl to it.
show_up() {
    show "netbelt cluster up $1 --port $port -q" "^$1 node"
    show 'export RAFT_NODES=$(netbelt cluster nodes)'
}

end_raft() {
    step "Clean up"
    show 'netbelt cluster destroy && unset RAFT_NODES'
    verdict
}

# field NODE NAME: prints one field of the node's status.
field() {
    raft-ctl status --json --timeout 30s | grep "\"nodeId\":\"$1\"" | sed -n "s/.*\"$2\":\"\{0,1\}\([^,\"]*\)\"\{0,1\}[,}].*/\1/p"
}

# Shows a checksum of each node's keys, values and versions, and fails unless they are equal. Needs show_addresses.
show_checksums() {
    variables=$(netbelt cluster nodes | tr , '\n' | awk '{ print "$n" NR }' | xargs)
    show "for node in $variables; do raft-ctl --nodes \$node list --json --timeout 30s | cksum; done" ' [1-9][0-9]*$'
    assert "all nodes return the same data" [ "$(output | sort -u | wc -l)" -eq 1 ]
    assert "all nodes store that data" eventually all_store "$(output | head -n 1)"
}
all_store() {
    for node in $(netbelt cluster nodes | tr , ' '); do
        [ "$(raft-ctl --nodes "$node" list --stale --json | cksum)" = "$1" ] || return 1
    done
}
