# Shared code of the scripts: finding the tools, cleaning up at exit, waiting, checking results, and running a temporary Raft cluster.
# Before it sources this file, a script must set `root` to the project's root directory and `name` to its own name.
# shellcheck shell=sh
: "${root:?}" "${name:?}"

# Extend PATH, because under cron it contains neither cargo nor ip and mount.
PATH=${PATH:-/usr/bin:/bin}:${CARGO_HOME:-${HOME:-}/.cargo}/bin:/usr/sbin:/sbin
export PATH

# A proxy cannot reach the servers that the scripts start.
no_proxy=${no_proxy:-${NO_PROXY:-}}
case $no_proxy in '*' | 127.0.0.1,localhost*) ;; *) no_proxy=127.0.0.1,localhost${no_proxy:+,$no_proxy} ;; esac
export no_proxy

bold='' plain=''
if [ -t 1 ] && [ -z "${NO_COLOR:-}" ]; then bold=$(printf '\033[1m') plain=$(printf '\033[0m'); fi
step() { printf '\n%s== %s%s\n' "$bold" "$*" "$plain"; }

# paragraph MARK TEXT...: prints wrapped text after a mark of two characters.
paragraph() {
    mark=$1
    shift
    printf '%s\n' "$*" | fold -s -w 100 | sed "s/ *\$//; s/^/   /; 1s/^  /$mark/; s/.*/$bold&$plain/"
}
# Prints a question, which the next commands and `answer` resolve. In a terminal, waits until the user presses Enter.
ask() {
    paragraph '? ' "$@"
    if [ -t 0 ] && [ -t 1 ]; then
        printf '   (Press Enter to find out) '
        read -r _ || true
    fi
}
answer() { paragraph '=>' "$@"; }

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
# assert DESCRIPTION COMMAND...: like `check`, but silent on success. The subshell protects the variables of shown commands.
assert() {
    (check "$@") >/dev/null || exit
    checks=$((checks + 1))
}
verdict() { printf '\n%s: PASS (%s checks)\n' "$name" "$checks"; }

# need COMMAND...: exits with an error if one of these external programs is not installed.
need() {
    for tool in "$@"; do
        command -v "$tool" >/dev/null || fail "$tool is not installed, and this needs it (Debian: apt-get install $tool; macOS: brew install $tool)"
    done
}

# Exits unless cargo is installed. Makes first builds omit the incremental state, unless the user has a setting or the wrapper cannot run.
need_cargo() {
    command -v cargo >/dev/null || fail "cargo is not installed, and this needs it: install a Rust toolchain (https://rustup.rs)"
    wrapper=$root/scripts/rustc-wrapper.sh
    [ -z "${RUSTC_WRAPPER+set}${CARGO_BUILD_RUSTC_WRAPPER:-}${CARGO_INCREMENTAL:-}" ] || return 0
    ! grep -qs '^[^#]*rustc-wrapper' "${CARGO_HOME:-${HOME:-}/.cargo}"/config* || return 0
    if env a-b=1 "$wrapper" printenv a-b >/dev/null 2>&1; then
        export RUSTC_WRAPPER="$wrapper"
    fi
}

# The cargo profile and its output directory. A benchmark sets build_profile=release before it sources this file.
build_profile=${build_profile:-dev}
case $build_profile in
dev) built=$root/target/debug ;;
*) built=$root/target/$build_profile ;;
esac

# need_toolchain DIR: exits with a remedy unless this machine can build the tools. Writes a file to DIR.
need_toolchain() {
    case $(uname -s) in
    Linux | Darwin) ;;
    *) fail "netbelt builds only for Linux and macOS: use Docker or WSL" ;;
    esac
    need_cargo
    wanted=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' "$root/Cargo.toml")
    found=$(cargo --version) || fail "cargo does not run: install Rust $wanted or later (https://rustup.rs)"
    found=$(echo "$found" | cut -d ' ' -f 2)
    [ "$(echo "$found" | cut -d . -f 2)" -ge "$(echo "$wanted" | cut -d . -f 2)" ] ||
        fail "Rust $found is older than $wanted: run rustup update, or see https://rustup.rs"
    printf '#include <stdio.h>\nint main(void) { return 0; }\n' | cc -x c -o "$1/probe" - 2>/dev/null ||
        fail "cc cannot build a program: install a C compiler (Debian: apt-get install build-essential; macOS: xcode-select --install)"
}

# build_tools OPTION of cargo...: shows the progress on stderr, in place of cargo's line for each crate. Sets traps, so call it in a subshell.
build_tools() {
    scratch=$(mktemp -d "${TMPDIR:-/tmp}/netbelt-build.XXXXXX")
    reserved=''
    end_with remove_scratch
    cd "$root" || exit
    need_toolchain "$scratch"
    set -- build --locked "$@"
    [ "$build_profile" = dev ] || set -- "$@" --profile "$build_profile"
    : >"$scratch/log"
    # A pipeline keeps both sides in the foreground, where Ctrl-C reaches them.
    {
        status=0
        CARGO_TARGET_DIR=$root/target CARGO_TERM_COLOR=never CARGO_TERM_PROGRESS_WHEN=always CARGO_TERM_PROGRESS_WIDTH=100 \
            cargo "$@" >"$scratch/log" 2>&1 || status=$?
        echo "$status" >"$scratch/status"
    } | show_progress "cargo $*" >&2
    [ "$(cat "$scratch/status")" != 0 ] || exit 0
    build_log | grep -Ev '^ *(Building|Compiling|Downloading|Downloaded) |^ *$' >&2 || true
    fail "the build failed"
}
remove_scratch() { rm -rf "$scratch"; }
build_log() { tr '\r' '\n' <"$scratch/log" | sed "s/$(printf '\033')\\[K//g"; }
build_state() { build_log | sed -n 's/\[[=> ]*\] //; s/ *$//; s/^ *\([A-Z][a-z]*ing \)/\1/p' | tail -n 1; }
# show_state FUNCTION: prints the seconds since `began` and the output of FUNCTION: in one line on a terminal, and otherwise every 15 s.
# Call it ten times a second, and count the calls in `tenths`.
show_state() {
    if [ -t 1 ]; then every=10 format='\r%4s s  %.70s\033[K'; else every=150 format='%4s s  %s\n'; fi
    [ "$tenths" -ge 20 ] && [ $((tenths % every)) = 0 ] || return 0
    # shellcheck disable=SC2059  # the format depends on the terminal
    printf "$format" $(($(date +%s) - began)) "$("$1")"
}
# show_progress COMMAND: prints the state of a build that takes more than 2 s.
show_progress() {
    tenths=0 began=$(date +%s)
    until [ -e "$scratch/status" ]; do
        sleep 0.1
        tenths=$((tenths + 1))
        [ "$tenths" != 20 ] || echo "$name: $1 (the first build takes a few minutes)"
        show_state build_state
    done
    [ "$tenths" -ge 20 ] || return 0
    [ ! -t 1 ] || printf '\r\033[K'
    echo "$name: the build took $(($(date +%s) - began)) s"
}

# Prints the version of this checkout.
version() { sed -n 's/^version = "\(.*\)"$/\1/p' "$root/Cargo.toml"; }

# installed TOOL...: prints the directory of netbelt or else of the first tool on the PATH, if it has the tools in the version of this checkout.
installed() {
    found=$(command -v netbelt || command -v "${1:-netbelt}") || return 1
    for tool in "${found##*/}" "$@"; do
        [ "$("${found%/*}/$tool" --version 2>/dev/null)" = "$tool $(version)" ] || return 1
    done
    echo "${found%/*}"
}

# builds_alone TOOL...: succeeds if a demo can build only these tools, and there is no build of all tools to reuse.
builds_alone() {
    for tool; do [ -f "$root/crates/standalone/examples/$tool.rs" ] || return 1; done
    [ $# -gt 0 ] && [ "$build_profile" = dev ] && [ ! -x "$built/netbelt" ]
}

# find_tools TOOL...: checks that the tools are in NETBELT_BIN. If NETBELT_BIN is unset, sets it to the installed tools of this version, or
# else builds the tools. A benchmark always builds them, because it needs its own profile.
find_tools() {
    if [ -z "${NETBELT_BIN:-}" ] && [ "$build_profile" = dev ] && NETBELT_BIN=$(installed "$@"); then
        echo "$name: using the tools in $NETBELT_BIN; NETBELT_BIN selects others" >&2
    elif [ -z "${NETBELT_BIN:-}" ] && builds_alone "$@"; then
        NETBELT_BIN=$built/examples
        (build_tools --package netbelt-standalone --features "$*" --examples) || exit
    elif [ -z "${NETBELT_BIN:-}" ]; then
        NETBELT_BIN=$built
        if command -v cargo >/dev/null || [ ! -x "$built/netbelt" ]; then (build_tools --bins) || exit; fi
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

# Prints a warning for the speeds that follow, if the tools come from cargo's dev profile.
warn_of_speed() {
    case ${NETBELT_BIN%/} in */debug | */debug/examples) echo "(This build is unoptimised. docs/performance.md has the speeds of a release.)" ;; esac
}

# Builds the load generator benches/write_load and stores its path in WRITE_LOAD, unless WRITE_LOAD is already set.
find_load() {
    [ -z "${WRITE_LOAD:-}" ] || return 0
    WRITE_LOAD=$(cargo build --manifest-path "$root/Cargo.toml" --target-dir "$root/target" --profile "$build_profile" --locked --quiet \
        --package netbelt-load --bench write_load --message-format json-render-diagnostics |
        sed -n '/"name":"write_load"/s/.*"executable":"\([^"]*\)".*/\1/p')
    [ -x "$WRITE_LOAD" ] || fail "cargo has not built the load generator"
}

# Succeeds if the tools use their portable implementation.
is_portable() { [ "${NETBELT_PORTABLE:-}" = 1 ] || [ ! -e /proc/self ]; } # optional
# scripts/portable.sh moves /proc, and macOS has none.
if [ -d /proc/hidden ]; then proc=/proc/hidden; else proc=/proc; fi # optional

# command_line PID: prints the arguments of a process, or nothing if it has ended.
command_line() {
    if [ -e "$proc/self" ]; then
        tr '\000' ' ' 2>/dev/null <"$proc/$1/cmdline" || true
    else
        ps -ww -o state= -o args= -p "$1" 2>/dev/null | sed '/^ *Z/d; s/^ *[^ ]* *//'
    fi
}

# any_port_is_used PORT...
any_port_is_used() {
    if [ -e "$proc/self" ]; then
        choice=$(printf '|%04X' "$@")
        grep -Eqs ":(${choice#|}) 0+:0000 " "$proc/net/tcp" "$proc/net/tcp6" "$proc/net/udp" "$proc/net/udp6"
    else
        choice=$(printf '|%s' "$@")
        { ss -lntu || netstat -an; } 2>/dev/null | grep -Eq "[.:](${choice#|}) +[^ ]*[.:][*]"
    fi
}

reserved=''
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
    trap - EXIT TERM
    trap '' INT # a second Ctrl-C must not leave servers behind
    "$clean_up" || true
    [ -z "$reserved" ] || rmdir "$reserved" || true
    exit "$status"
}

# Reserves 50 free ports of TCP and UDP until the script exits, and stores the first in `port`. Call end_with first. The ports are outside
# those of outgoing connections and of the tests. A directory is the lock between scripts, so its path must not depend on TMPDIR.
# A script sets `chosen_port` to the user's choice, which is not reserved.
reserve_ports() {
    port=${chosen_port:-}
    [ -z "$port" ] || return 0
    locks=/tmp
    [ -w /tmp ] || locks=${TMPDIR:-/tmp}
    lowest_port=61000
    [ "$(uname -s)" != Darwin ] || lowest_port=41000
    for port in $(seq $lowest_port 50 $((lowest_port + 4450))); do
        # shellcheck disable=SC2046  # one word a port
        if ! any_port_is_used $(seq "$port" $((port + 49))) && mkdir "$locks/netbelt-ports.$port" 2>/dev/null; then
            reserved=$locks/netbelt-ports.$port
            return
        fi
    done
    fail "no ports from $lowest_port on are free: if no script of netbelt runs, remove $locks/netbelt-ports.*"
}

# The seconds that a shown command may spend in a loop, in `wait`, or in one request of curl.
patience=60

# begin_demo TOOL...: puts the tools on the PATH, reserves ports, and changes to the empty directory $work. At exit, ends the background
# jobs and the clusters there, and deletes the directory.
begin_demo() {
    find_tools "$@"
    PATH=$NETBELT_BIN:$PATH
    # The user's settings would point the tools to the user's own clusters and keys.
    user_settings=''
    for setting in ADVERTISE ADVERTISE_CLIENT DATA_DIR DHT_BOOTSTRAP INSECURE JOIN LISTEN LISTEN_METRICS MAX_DATA MAX_HISTORY \
        NETBELT_CERT_FILE NETBELT_CERT_KEY_FILE NETBELT_KEY_FILE NETBELT_TRUSTED_CA_FILE NODE_ID NOTIFY_SOCKET PEERS PEER_IDS PORT \
        RAFT_DIR RAFT_FLAGS RAFT_NODES RAFT_PORT REPLICA_DIR REPLICA_PORT RUST_LOG SERVER_NAMES; do
        eval "user_settings=\$user_settings\${$setting+' $setting'}"
        unset "$setting"
    done
    work=$(mktemp -d "${TMPDIR:-/tmp}/netbelt-$name.XXXXXX")
    cd "$work" || exit
    work=$PWD
    end_with end_demo
    reserve_ports
    export XDG_DATA_HOME="$work/.data" CURL_HOME="$work"
    echo "max-time = $patience" >.curlrc
}
end_demo() {
    unset -f sleep # `yields` may have failed
    for kept in "$work"/.*-cluster; do
        [ ! -d "$kept" ] || netbelt cluster --dir "$kept" down >/dev/null 2>&1 || true
    done
    end_servers
    rm -rf "$work"
}
# Ends the background jobs, also those that are paused, and waits for them. Kills a job that is still running after 10 s.
end_servers() {
    jobs >/dev/null        # forgets the jobs that have ended, whose IDs other processes may have
    jobs -p >"$work/.jobs" # in a subshell, `jobs` lists nothing
    while read -r job; do
        if kill "$job"; then kill -CONT "$job" || true; fi
    done <"$work/.jobs" 2>/dev/null
    while read -r job; do
        within 100 not kill -0 "$job" || kill -KILL "$job" || true
    done <"$work/.jobs" 2>/dev/null
    command wait 2>/dev/null
}

# Prints how to get a shell in which the printed commands work. With the user's RAFT_DIR, they would destroy the user's own cluster.
explain_pasting() {
    echo "To repeat the commands, paste them one by one into a shell, after this line:"
    proxy=${http_proxy:-}${https_proxy:-}${HTTPS_PROXY:-}${all_proxy:-}${ALL_PROXY:-}
    direct=${proxy:+ no_proxy=$(quoted "$no_proxy")}
    echo "${user_settings:+unset$user_settings; }export PATH=$(quoted "$NETBELT_BIN"):\"\$PATH\"$direct; cd \"\$(mktemp -d)\""
}
# Prints $1 as one word of the shell.
quoted() {
    case $1 in
    *[!A-Za-z0-9_./:@-]*) printf "'%s'\n" "$(printf '%s' "$1" | sed "s/'/'\\\\''/g")" ;;
    *) echo "$1" ;;
    esac
}

# show LINE [PATTERN [CODE]]: prints a command line, runs it in this shell, and prints its output. Fails unless a line of the output matches
# the extended regular expression PATTERN and the exit code matches the glob CODE (0). Needs begin_demo.
# The shown lines of an exercise must work when pasted at once: they include every action and every wait, and use only variables that they
# set. A variable holds one word, because zsh does not split it. A printed line has at most 100 characters.
show() {
    printf '%s$ %s%s\n' "$bold" "$1" "$plain"
    yields "$@" || reject "$@"
    print_output
    checks=$((checks + 1))
}
# show_wrapped START REST [PATTERN]: shows a command that continues on a second line.
show_wrapped() { show "$(printf '%s \\\n    %s' "$1" "$2")" "${3:-}"; }
# show_function NAME BODY: shows the definition of a function, unless it has been shown before.
show_function() {
    case $shown_functions in *" $1 "*) return ;; esac
    shown_functions="$shown_functions $1 "
    show "$1() { $2; }"
}
shown_functions=''
# show_failure LINE [PATTERN]: shows a command that must fail.
show_failure() { show "$1" "${2:-}" '[1-9]*'; }
# show_until CONDITION [PATTERN]: shows a loop that waits until the command line CONDITION succeeds.
show_until() { show "until $1; do sleep 0.1; done" "${2:-}"; }
# show_when LINE PATTERN: like `show`, but first waits until the command has this output. The wait is not shown, so exercises use show_until.
show_when() {
    printf '%s$ %s%s    # after a moment\n' "$bold" "$1" "$plain"
    eventually yields "$@" || reject "$@"
    print_output
}
# show_addresses COUNT: stores the addresses from $port on in the variables n1, n2, ...
show_addresses() { show "$(for number in $(seq "$1"); do echo "n$number=127.0.0.1:$((port + number - 1))"; done | xargs)"; }
# Defines address_of, which prints the address of a named node. Needs `show_addresses 3`.
# shellcheck disable=SC2016  # `show` evaluates it
show_address_of() { show_function address_of 'case $1 in n1) echo $n1 ;; n2) echo $n2 ;; n3) echo $n3 ;; esac'; }
# Prints the output of the last shown command.
output() { cat "$work/.output"; }
# output_has PATTERN...: fails unless each extended regular expression matches a line of that output.
output_has() { for pattern; do assert "expected an output with /$pattern/" grep -Eq -e "$pattern" "$work/.output"; done; }
# output_is LINE...: fails unless that output has exactly these lines.
output_is() { assert "expected the output: $*" [ "$(output)" = "$(printf '%s\n' "$@")" ]; }

yields() {
    code=0 deadline=''
    # These functions give the shown loops and `wait PID...` a deadline, without cluttering them.
    # shellcheck disable=SC2317,SC2329  # eval calls it
    sleep() {
        [ "$(date +%s)" -lt "${deadline:=$(($(date +%s) + patience))}" ] ||
            fail "the command still waits after $patience s. $(output | tail -n 3)" 2>&8
        command sleep "$@"
    }
    # shellcheck disable=SC2317,SC2329
    wait() {
        for awaited; do
            while kill -0 "$awaited" 2>/dev/null; do sleep 0.02; done
        done
        command wait "$@"
    }
    eval "$1" 8>&2 >"$work/.output" 2>&1 </dev/null || code=$?
    unset -f sleep wait
    [ -z "${BASH_VERSION:-}" ] || remove_job_reports
    # shellcheck disable=SC2254  # CODE is a glob
    case $code in
    ${3:-0}) [ -z "${2:-}" ] || grep -Eq -e "$2" "$work/.output" ;;
    *) return 1 ;;
    esac
}
# bash, which is the sh of macOS, reports a killed job in the output of a later command, even in the middle of a line.
remove_job_reports() {
    report="$(printf '%s\n' "$root" | sed 's/[^A-Za-z0-9]/./g').scripts.lib.sh: [^:]*: +[0-9]+ .*"
    sed -E "/^$report/d; s/$report//" "$work/.output" >"$work/.cleaned"
    cat "$work/.cleaned" >"$work/.output"
}
print_output() { [ ! -s "$work/.output" ] || printf '%s\n' "$(cat "$work/.output")"; }
reject() {
    print_output
    fail "expected the exit code ${3:-0}${2:+ and an output with /$2/}; the exit code is $code"
}
# logged PATTERN FILE...: waits until each log file has a line that matches.
logged() {
    pattern=$1
    shift
    for log in "$@"; do eventually grep -q "$pattern" "$log" || fail "$log lacks '$pattern': $(tail -n 3 "$log")"; done
}

# Chooses a temporary directory and ports for a Raft cluster. The cluster is stopped and deleted at exit.
begin_cluster() {
    find_tools raft-node raft-ctl
    RAFT_DIR=$(mktemp -d "${TMPDIR:-/tmp}/netbelt-$name.XXXXXX")
    export RAFT_DIR
    end_with end_cluster
    chosen_port=${RAFT_PORT:-}
    reserve_ports
    export RAFT_PORT="$port"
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
# Runs raft-ctl with a timeout that is enough on a busy machine.
ctl() { "$NETBELT_BIN/raft-ctl" --timeout 30s --nodes "$nodes" "$@"; }
addr_of() { echo "$nodes" | cut -d , -f "${1#n}"; }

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
# Retries a command until it succeeds, for at least 30 s.
eventually() { within 300 "$@"; }
not() { ! "$@"; }
# Prints a time in milliseconds. The date of macOS and of some builds of BusyBox lacks %3N; the uptime has hundredths of a second.
now_ms() {
    case $(date +%3N) in # optional
    [0-9][0-9][0-9]) date +%s%3N && return ;; # optional
    esac
    sed 's/\.\(..\) .*/\10/' "$proc/uptime" 2>/dev/null || perl -MTime::HiRes=time -le 'print int(time * 1000)'
}

# use_cross_toolchain: selects the toolchain of .ci/cross.sh, and sets any_version. That toolchain is older than our
# rust-version, so it must unlock the functions that have become stable since.
use_cross_toolchain() {
    # shellcheck disable=SC2034 # for the caller
    any_version=yes
    PATH=$root/target/ci-cross/bin:$PATH
    export RUSTC_BOOTSTRAP=1
    export RUSTFLAGS="${RUSTFLAGS:-} -Zcrate-attr=feature(bool_to_result,result_option_map_or_default,trim_prefix_suffix) -Aunused_features"
}
