#!/bin/sh
# Installs the tools with their completions and man pages, or removes them: see --help.
set -eu

# Duration of the first build on two cores, without and with --fast.
build_minutes='5 to 25'
fast_minutes='9 to 30'

root=$(cd "$(dirname "$0")/.." && pwd)
profile=release
prefix=/usr/local
[ -w $prefix ] || [ -w $prefix/bin ] || [ -z "${HOME:-}" ] || prefix=$HOME/.local
action=install_tools
units=
# The tools to install as separate executables. If it is empty, all tools are links to one.
alone=
# Lists have one item per line, because a file's name may contain spaces.
IFS='
'

usage() {
    cat <<END
usage: scripts/install.sh [--prefix DIR]                installs the tools in DIR/bin, and completions, schemas and the manual in DIR/share
       scripts/install.sh --fast [--prefix DIR]         the same with link-time optimisation: up to a tenth faster, and a longer build
       scripts/install.sh --units [--prefix DIR]        also installs systemd units; for /usr and /usr/local, it creates their users
       scripts/install.sh [--prefix DIR] TOOL...        builds and installs only sync-peer, tcp-echo, udp-listen, udp-send or worker-pool
       scripts/install.sh --uninstall [--prefix DIR]    removes what the installation created below DIR

DIR is /usr/local by default, or ~/.local if you may not write to /usr/local.
Without TOOL, each tool is a link to the executable 'netbelt'.
If NETBELT_BIN names a directory, the executables come from there, and nothing is built.
END
}

# Prints the message $1 and exits with status $2 (default: 1).
fail() {
    echo "install.sh: $1" >&2
    exit "${2:-1}"
}

while [ $# -gt 0 ]; do
    case $1 in
    --prefix)
        [ $# -ge 2 ] || fail "--prefix needs a directory" 2
        prefix=$2
        shift
        ;;
    --prefix=*) prefix=${1#--prefix=} ;;
    --fast)
        profile=dist
        build_minutes=$fast_minutes
        ;;
    --units) units=yes ;;
    --uninstall) action=uninstall_tools ;;
    -h | --help)
        usage
        exit
        ;;
    *)
        [ -f "$root/src/bin/$1.rs" ] || fail "unknown argument '$1'. See scripts/install.sh --help" 2
        [ -f "$root/crates/standalone/examples/$1.rs" ] || fail "$1 has no separate build. Omit its name to install all tools" 2
        alone=$alone$IFS$1
        ;;
    esac
    shift
done
if [ -n "$alone" ]; then
    [ "$action$units" = install_tools ] || fail "--units and --uninstall apply to all tools. Omit the names of tools" 2
fi
[ -z "$units" ] || [ "$(uname -s)" != Darwin ] || fail "--units needs systemd, which macOS lacks" 2
case $prefix in
'') fail "--prefix needs a directory, and this one has no name" 2 ;;
/*) ;;
*) prefix=$PWD/$prefix ;;
esac

# The file that lists all installed paths, relative to the prefix, one per line. Directories end with a slash, and are listed only if the
# installation created them.
list=/share/netbelt/installed.txt

# Runs a command that changes files below the prefix. If it fails, its own message names the cause, such as a full disk.
change() {
    message=$("$@" 2>&1) || fail "cannot change $prefix: $message"
}

# Exits with an error if files cannot be created in the directory $1. The directory need not exist yet.
check_writable() {
    existing=$1
    while [ ! -e "$existing" ]; do existing=$(dirname "$existing"); done
    [ -d "$existing" ] || fail "cannot install to $prefix: $existing is not a directory"
    [ -w "$existing" ] || fail "no permission to write to $existing. Choose another directory, such as --prefix ~/.local"
}

# Prints the profile for the executable $1. Alone, sync-peer is optimised as in the whole toolkit, and not for size.
profile_of() {
    case $1 in
    netbelt | sync-peer) echo "$profile" ;;
    *) echo standalone ;;
    esac
}

# Prints the path of the built executable $1.
built() { echo "${NETBELT_BIN:-$root/target/$(profile_of "$1")${alone:+/examples}}/$1"; }

run_cargo() {
    cargo build --manifest-path "$root/Cargo.toml" --target-dir "$root/target" --locked "$@" ||
        fail "the build failed, and nothing was installed"
}

build() {
    PATH=$PATH:${CARGO_HOME:-${HOME:-}/.cargo}/bin
    command -v cargo >/dev/null ||
        fail "cargo is missing. Install a Rust toolchain (https://rustup.rs), or set NETBELT_BIN to a directory with binaries"
    # One command for several tools would give each the features of the others.
    for tool in $alone; do
        set -- --profile "$(profile_of "$tool")" --package netbelt-standalone --features "$tool" --example "$tool"
        # As one unit, this crate would keep a single processor busy for most of the build, with nothing beside it.
        [ "$tool $profile" != 'sync-peer release' ] || set -- "$@" --config profile.release.package.netbelt-sync.codegen-units=4
        run_cargo "$@"
    done
    [ -z "$alone" ] || return 0
    echo "The first build takes $build_minutes minutes on two cores."
    run_cargo --profile "$profile" --bin netbelt
    "$root/scripts/play.sh" >/dev/null || echo "Without that file, netsim play lacks the bugs of its menu 'Break a rule'."
}

# Replaces the executable $1 atomically, so that a full disk leaves the installed tools working.
install_executable() {
    new=$prefix/bin/.netbelt.new
    trap 'rm -rf "$stage" "$new"' EXIT
    change mkdir -p "$prefix/bin"
    # A machine that only installs NETBELT_BIN may lack strip.
    strip -o "$new" "$(built "$1")" 2>/dev/null || change cp "$(built "$1")" "$new"
    change chmod 755 "$new"
    change mv -f "$new" "$prefix/bin/$1"
}

# stage_tool NAME COMMAND...: writes the completions and man pages of a tool to $stage, and an empty file in place of the tool.
stage_tool() {
    tool=$1
    shift
    message=$("$@" --generate "$stage/share" 2>&1) || fail "cannot write the man pages of $tool: $message"
    : >"$stage/bin/$tool"
}

stage_all() {
    for source in "$root"/src/bin/*.rs; do
        tool=$(basename "$source" .rs)
        if [ "$tool" = netbelt ]; then set --; else set -- "$tool"; fi
        stage_tool "$tool" "$(built netbelt)" "$@"
    done
    cp "$root"/schemas/*.json "$stage/share/netbelt/schemas"
    cp "$root/docs/alerts.yml" "$stage/share/netbelt"
    # Messages name these pages.
    "$root/scripts/generate/manual.sh" "$stage/share/doc/netbelt" || fail "cannot copy the manual, and nothing was installed"
    page=$(dirname "$(built netbelt)")/../netsim-play.html
    [ ! -f "$page" ] || cp "$page" "$stage/share/netbelt"
    # If an earlier installation included the systemd units, install them again.
    ! grep -qs '^/lib/systemd/' "$prefix$list" || units=yes
    if [ -n "$units" ]; then
        mkdir -p "$stage/lib/systemd/system" "$stage/lib/sysusers.d" "$stage/share/systemd/user"
        cp "$root/systemd/sysusers.d/netbelt.conf" "$stage/lib/sysusers.d"
        cp "$root"/systemd/*.service "$stage/lib/systemd/system"
        cp "$root"/systemd/user/*.service "$stage/share/systemd/user"
        quoted=$(printf '%s' "$prefix" | sed 's/[&|\\]/\\&/g; s/%/%%/g')
        for unit in "$stage"/lib/systemd/system/* "$stage"/share/systemd/user/*; do
            sed "s|^ExecStart=/usr/local/\([^ ]*\)|ExecStart=\"$quoted/\1\"|" "$unit" >"$stage/unit"
            cp "$stage/unit" "$unit"
        done
    fi
}

install_tools() {
    check_writable "$prefix/bin"
    check_writable "$prefix/share"
    [ -n "${NETBELT_BIN:-}" ] || build
    for tool in ${alone:-netbelt}; do
        [ -x "$(built "$tool")" ] || fail "cannot install the tools: $(built "$tool") is missing"
    done

    # Generate the completions and man pages in a temporary directory first, to learn which files will be installed.
    stage=$(mktemp -d 2>&1) || fail "cannot create a temporary directory: $stage"
    trap 'rm -rf "$stage"' EXIT
    trap 'exit 130' INT
    trap 'exit 143' TERM
    mkdir -p "$stage/bin" "$stage/share/netbelt/schemas"
    for tool in $alone; do
        stage_tool "$tool" "$(built "$tool")"
        cp -f "$root/schemas/$tool.schema.json" "$root/schemas/common.schema.json" "$stage/share/netbelt/schemas"
    done
    [ -n "$alone" ] || stage_all

    : >"$stage/old"
    [ ! -f "$prefix$list" ] || cp "$prefix$list" "$stage/old"
    for file in "$stage"/bin/*; do
        file=${file#"$stage"}
        [ ! -d "$prefix$file" ] || fail "cannot install to $prefix: $prefix$file is a directory"
        [ ! -e "$prefix$file" ] || grep -qxF "$file" "$stage/old" ||
            echo "install.sh: replacing $prefix$file, which this script did not install" >&2
    done
    {
        for directory in / $(cd "$stage" && find . -mindepth 1 -type d | sed 's|^\.\(.*\)|\1/|'); do
            [ -d "$prefix$directory" ] || echo "$directory"
        done
        sed -n '/\/$/p' "$stage/old"
        (cd "$stage" && find . -mindepth 2 -type f | sed 's|^\.||')
    } >"$stage/list"
    files=$(sed '/\/$/d' "$stage/list")
    [ -z "$alone" ] || LC_ALL=C sort -u -o "$stage/list" "$stage/list" "$stage/old" # the other tools stay installed
    # Write the list before the files, so that --uninstall can also remove an installation that failed halfway.
    change mkdir -p "$prefix${list%/*}"
    change cp "$stage/list" "$prefix$list"
    for tool in ${alone:-netbelt}; do install_executable "$tool"; done
    for file in $files; do
        change mkdir -p "$prefix${file%/*}"
        case ${alone:+alone:}$file in
        /bin/netbelt | alone:/bin/*) echo "$prefix$file" ;;
        /bin/*)
            change rm -f "$prefix$file"
            # Some file systems, such as exFAT, have no links.
            ln -s netbelt "$prefix$file" 2>/dev/null || change install -m 755 "$prefix/bin/netbelt" "$prefix$file"
            echo "$prefix$file"
            ;;
        *.sh) change install -m 755 "$stage$file" "$prefix$file" ;;
        *) change install -m 644 "$stage$file" "$prefix$file" ;;
        esac
    done
    # Remove the files that only the previously installed version had.
    files=$(sed '/\/$/d' "$stage/old")
    for file in $files; do
        grep -qxF "$file" "$stage/list" || change rm -f "$prefix$file"
    done
    echo "Completions, man pages and JSON schemas are below $prefix/share."
    [ -n "$alone" ] || echo "The manual starts at $prefix/share/doc/netbelt/docs/README.md."
    case :$PATH: in
    *:"$prefix/bin":*) ;;
    *) echo "Add $prefix/bin to PATH to call the tools by name." ;;
    esac
    [ -z "$units" ] || prepare_units
}

# Creates the users of the system units and the directory of their settings, if systemd searches the prefix.
prepare_units() {
    echo "The units are below $prefix/lib/systemd and $prefix/share/systemd. docs/install.md explains them."
    case ${prefix%/} in /usr | /usr/local) mkdir -p /etc/netbelt && systemd-sysusers netbelt.conf && return ;; esac
    echo "Before you start a system unit, run as root: systemd-sysusers '$prefix/lib/sysusers.d/netbelt.conf'"
}

# Removes the listed files, and then the listed directories that are empty.
remove_files() {
    files=$(sed '/\/$/d' "$prefix$list")
    directories=$(sed -n '/\/$/p' "$prefix$list" | LC_ALL=C sort -r)
    for file in $files; do change rm -f "$prefix$file"; done
    change rm -f "$prefix$list"
    for directory in $directories; do rmdir "$prefix$directory" 2>/dev/null || :; done
}

uninstall_tools() {
    [ -f "$prefix$list" ] || fail "found no installation in $prefix: $prefix$list is missing"
    remove_files
    echo "Removed the tools from $prefix."
}

"$action"
