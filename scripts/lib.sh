# Shared code of the scripts: finding the tools, cleaning up at exit, waiting, checking results, and running a temporary Raft cluster.
# Before it sources this file, a script must set `root` to the project's root directory and `name` to its own name.
# shellcheck shell=sh
: "${root:?}" "${name:?}"

# Extend PATH, because under cron it contains neither cargo nor ip and mount.
PATH=${PATH:-/usr/bin:/bin}:${CARGO_HOME:-${HOME:-}/.cargo}/bin:/usr/sbin:/sbin
export PATH

bold='' plain=''
if [ -t 1 ] && [ -z "${NO_COLOR:-}" ]; then bold=$(printf '\033[1m') plain=$(printf '\033[0m'); fi
step() { printf '\n%s== %s%s\n' "$bold" "$*" "$plain"; }

# Prints a question that the following checks answer. In a terminal, waits until the user presses Enter.
ask() {
    printf '%s?  %s%s\n' "$bold" "$*" "$plain"
    if [ -t 0 ] && [ -t 1 ]; then
        printf '   (Enter shows) '
        read -r _ || true
    fi
}

checks=0
# Counts and prints a successful check.
pass() {
    checks=$((checks + 1))
    printf 'ok    %s\n' "$*"
}
fail() {
    printf 'FAIL  %s\n%s: FAIL\n' "$*" "$name" >&2
    exit 1
}
# check DESCRIPTION COMMAND...: runs COMMAND, and exits with an error if COMMAND fails.
check() {
    what=$1
    shift
    "$@" >/dev/null 2>&1 || fail "$what"
    pass "$what"
}
verdict() { printf '\n%s: PASS (%s checks)\n' "$name" "$checks"; }

# need COMMAND...: exits with an error if one of these external programs is not installed.
need() {
    for tool in "$@"; do
        command -v "$tool" >/dev/null || fail "$tool is not installed, and this needs it (Debian: apt-get install $tool)"
    done
}

need_cargo() {
    command -v cargo >/dev/null || fail "cargo is not installed, and this needs it: install a Rust toolchain (https://rustup.rs)"
}

# The cargo profile and its output directory. A benchmark sets build_profile=dist before it sources this file.
build_profile=${build_profile:-dev}
case $build_profile in
dev) built=$root/target/debug ;;
*) built=$root/target/$build_profile ;;
esac

# Prints the version of this checkout.
version() { sed -n 's/^version = "\(.*\)"$/\1/p' "$root/Cargo.toml"; }

# installed TOOL...: prints the directory of the netbelt on the PATH, if it has the tools in the version of this checkout.
installed() {
    found=$(command -v netbelt) || return 1
    for tool in netbelt "$@"; do
        [ "$("${found%/*}/$tool" --version 2>/dev/null)" = "$tool $(version)" ] || return 1
    done
    echo "${found%/*}"
}

# find_tools TOOL...: checks that the tools are in NETBELT_BIN. If NETBELT_BIN is unset, sets it to the installed tools of this version, or
# else builds the tools. A benchmark always builds them, because it needs its own profile.
find_tools() {
    if [ -z "${NETBELT_BIN:-}" ] && [ "$build_profile" = dev ] && NETBELT_BIN=$(installed "$@"); then
        echo "$name: using the tools in $NETBELT_BIN; NETBELT_BIN selects others" >&2
    elif [ -z "${NETBELT_BIN:-}" ]; then
        NETBELT_BIN=$built
        if command -v cargo >/dev/null; then
            cargo build --manifest-path "$root/Cargo.toml" --target-dir "$root/target" --profile "$build_profile" --locked --quiet --bins ||
                fail "the build failed"
        fi
    fi
    case $NETBELT_BIN in
    /*) ;;
    *) NETBELT_BIN=$PWD/$NETBELT_BIN ;;
    esac
    for tool in "$@"; do
        [ -x "$NETBELT_BIN/$tool" ] ||
            fail "no $tool in $NETBELT_BIN: install a Rust toolchain (https://rustup.rs), or set NETBELT_BIN to a directory with $tool"
    done
    export NETBELT_BIN
}

# link_tools DIR: creates a link to DIR/netbelt for each tool.
link_tools() {
    for source in "$root"/src/bin/*.rs; do
        tool=$(basename "$source" .rs)
        [ "$tool" = netbelt ] || ln -sf netbelt "$1/$tool"
    done
}

# run_cluster KIND ARGUMENT...: runs `netbelt cluster` for raft-cluster.sh and replica-cluster.sh, and exits with 0, with 1 after a failure,
# or with 2 for an unknown command. The nodes come from NETBELT_BIN, which need not have `netbelt` itself.
run_cluster() {
    kind=$1
    shift
    [ "$*" != 'up ' ] || set -- up # an empty size is the default
    netbelt=$(find_netbelt "${1:-}")
    "$netbelt" cluster --kind "$kind" "$@" && exit
    status=$?
    [ "$status" != 2 ] || "$netbelt" cluster help "${1:-?}" >/dev/null 2>&1 || exit 2
    [ "$status" -gt 128 ] || status=1
    exit "$status"
}

# find_netbelt COMMAND: prints the path of netbelt. Only `up` builds again, so that a cluster can be stopped while the code does not compile.
find_netbelt() {
    [ -x "${NETBELT_BIN:-}/netbelt" ] || NETBELT_BIN=$(installed) ||
        if [ "$1" != up ] && [ -x "$built/netbelt" ]; then NETBELT_BIN=$built; fi
    find_tools netbelt
    echo "$NETBELT_BIN/netbelt"
}

# how_to_call DIR TOOL: prints the name of TOOL if it is on the PATH, and otherwise its path in DIR.
how_to_call() {
    if command -v "$2" >/dev/null; then echo "$2"; else echo "${1#"$PWD/"}/$2"; fi
}

# Builds the load generator benches/write_load and stores its path in WRITE_LOAD, unless WRITE_LOAD is already set.
find_load() {
    [ -z "${WRITE_LOAD:-}" ] || return 0
    cargo build --manifest-path "$root/Cargo.toml" --target-dir "$root/target" --profile "$build_profile" --locked --quiet --bench write_load
    WRITE_LOAD=$(find "$built/deps" -name 'write_load-*' -type f -executable -printf '%T@ %p\n' |
        sort -rn | head -n 1 | cut -d ' ' -f 2)
}

# end_with COMMAND: runs the clean-up COMMAND when the script exits, also after an error or a signal.
end_with() {
    clean_up=$1
    trap end EXIT
    trap 'exit 129' HUP
    trap 'exit 130' INT
    trap 'exit 141' PIPE
    trap 'exit 143' TERM
}
end() {
    status=$?
    trap - EXIT INT TERM
    "$clean_up" || true
    exit "$status"
}

# Chooses a temporary directory and ports for a Raft cluster. The cluster is stopped and deleted at exit.
begin_cluster() {
    find_tools raft-node raft-ctl
    RAFT_DIR=$(mktemp -d "${TMPDIR:-/tmp}/netbelt-$name.XXXXXX")
    # Derive the ports from the PID, so that concurrent runs are unlikely to collide. A node reports an error if its port is in use.
    RAFT_PORT=${RAFT_PORT:-$((20000 + $$ % 10000))}
    export RAFT_DIR RAFT_PORT
    end_with end_cluster
}
end_cluster() {
    cluster down >/dev/null 2>&1 || true
    rm -rf "$RAFT_DIR"
}

cluster() { "$root/scripts/raft-cluster.sh" "$@"; }
# Starts the cluster and stores the addresses of its nodes in `nodes`.
up() {
    cluster up "$@"
    nodes=$(cluster nodes)
}
ctl() { "$NETBELT_BIN/raft-ctl" --nodes "$nodes" "$@"; }
addr_of() { echo "$nodes" | cut -d , -f "${1#n}"; }
# ctl_at NODE ARGUMENT...: runs raft-ctl with only the address of NODE.
ctl_at() {
    at=$(addr_of "$1")
    shift
    "$NETBELT_BIN/raft-ctl" --nodes "$at" "$@"
}
ids() { seq 1 "$(echo "$nodes" | tr , '\n' | grep -c .)" | sed 's/^/n/'; }

# within TENTHS COMMAND...: retries COMMAND until it succeeds, for about TENTHS tenths of a second.
within() {
    tenths=$1
    shift
    while ! "$@" >/dev/null 2>&1; do
        tenths=$((tenths - 1))
        [ "$tenths" -gt 0 ] || return 1
        sleep 0.1
    done
}
# Retries a command until it succeeds, for about 10 s.
eventually() { within 100 "$@"; }
not() { ! "$@"; }
leads_other_than() { new=$(ctl leader) && [ "$new" != "$1" ]; }
has() { [ "$(ctl_at "$1" get "$2")" = "$3" ]; }
# Succeeds if the local data of all given nodes has the same keys, values and versions.
same_on() {
    first_list=''
    for node in "$@"; do
        ctl_at "$node" list --stale --json >"$RAFT_DIR/$node.list" || return 1
        first_list=${first_list:-$RAFT_DIR/$node.list}
        cmp -s "$first_list" "$RAFT_DIR/$node.list" || return 1
    done
    [ -s "$first_list" ]
}
# field NODE NAME: prints one field of the node's status. The grep is needed because raft-ctl also prints the other members.
field() {
    ctl_at "$1" status --json | grep "\"nodeId\":\"$1\"" |
        sed -n "s/.*\"$2\":\"\{0,1\}\([^,\"]*\)\"\{0,1\}[,}].*/\1/p" | head -n 1
}
# Prints a time in milliseconds. Some builds of BusyBox's date lack %N; the uptime has hundredths of a second.
now_ms() {
    case $(date +%3N) in
    [0-9][0-9][0-9]) date +%s%3N ;;
    *) sed 's/\.\(..\) .*/\10/' /proc/uptime ;;
    esac
}
