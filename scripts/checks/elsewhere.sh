#!/bin/sh
# Runs the README's commands in a clone, on another machine or its imitation: see --help.
set -eu
name=elsewhere
root=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"

usage() {
    cat <<'END'
usage: scripts/checks/elsewhere.sh SETTING [COMMAND...]

Runs the demo, the default tests, the long tests and the lessons with curl, or else COMMAND, in a clone of HEAD. Needs root.

  laptop     16 processors, a kernel without IPv6, an ordinary user, a clone by Git for Windows with a space in its path,
             a proxy, German, UTC+5:45, umask 002, and personal settings of git, curl and netbelt
  container  64 processors, IPv6 switched off, root with Docker's capabilities, 64 MB in /dev/shm, umask 077,
             and netbelt's default ports in use
  unstable   a minimal Debian unstable with uutils as coreutils, XFS, a /tmp that cannot run programs, and an ordinary user

Tests may skip there. COMMIT selects another commit. WORK names a directory that keeps the clone and its build for the next run.
END
}

# Fills the home with the clone and its crates, because the setting has no network.
check_out() {
    mkdir -p "$home"
    chown -R root: "$home"
    # shellcheck disable=SC2086 # the options are words
    [ -d "$clone" ] || git clone --quiet --no-hardlinks --no-checkout $git_options "$root" "$clone"
    git -C "$clone" fetch --quiet "$root" "$(git -C "$root" rev-parse "${COMMIT:-HEAD}")"
    git -C "$clone" checkout --quiet --force --detach FETCH_HEAD
    CARGO_HOME=$home/.cargo cargo fetch --quiet --locked --manifest-path "$clone/Cargo.toml"
}

# Debian's own Rust can be older than the project requires.
copy_toolchain() {
    mkdir -p "$home/rust"
    toolchain=$(rustc --print sysroot)
    [ -d "$home/rust/bin" ] || cp -R "$toolchain/bin" "$toolchain/lib" "$home/rust"
}

# Gives an imitated machine its processors.
imitate() {
    # shellcheck disable=SC2086
    cc -shared -fPIC -DPROCESSORS=$processors $defines -o "$home/machine.so" "$root/scripts/checks/elsewhere.c"
}

# Creates the root of Debian unstable, unless WORK has it, and mounts it at $system.
mount_unstable() {
    image=$work/unstable.xfs
    if [ ! -e "$image" ]; then
        truncate -s 14G "$image.new"
        mkfs.xfs -q -f -m reflink=1 "$image.new"
        mount -o loop "$image.new" "$system"
        install_unstable
        umount "$system"
        mv "$image.new" "$image"
    fi
    mount -o loop "$image" "$system"
}

install_unstable() {
    # shellcheck disable=SC2016  # apt expands it
    mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' | grep -m 1 '/debian/$') ||
        fail "apt knows no mirror of Debian: run this on Debian, after apt-get update"
    packages=gcc,libc6-dev,git,curl,jq,procps,openssh-client,openssh-server,openssl,iproute2,zstd,python3,rust-coreutils
    # The index of unstable expires in a week, and a caching mirror can be older. apt still checks its signature.
    mmdebstrap --quiet --variant=apt --include=$packages --aptopt='Acquire::Check-Valid-Until "false"' sid "$system" "$mirror"
    echo "elsewhere:*:$user:$user::/home/elsewhere:/bin/sh" >>"$system/etc/passwd"
    echo "elsewhere:x:$user:" >>"$system/etc/group"
    echo "127.0.0.1 localhost $(uname -n)" >"$system/etc/hosts"
    # Ubuntu 26.04 keeps GNU's cp, mv and rm, and the kill of procps.
    for program in "$system"/usr/lib/cargo/bin/coreutils/*; do
        case ${program##*/} in cp | mv | rm | kill) ;; *) ln -sf "${program#"$system"}" "$system/usr/bin" ;; esac
    done
}

# shellcheck disable=SC2317
end_setting() {
    [ -z "$pid" ] || { kill -KILL "$pid" && wait; }
    [ "$setting" != unstable ] || ! mountpoint -q "$system" || umount --recursive "$system" || return
    [ -n "${WORK:-}" ] || rm -rf "$work"
}

# on_laptop COMMAND...
on_laptop() {
    mkdir -p "$home/locales" "$home/.config/git"
    localedef -i de_DE -f UTF-8 "$home/locales/de_DE.UTF-8"
    for pair in commit.gpgSign=true core.autocrlf=true color.ui=always init.defaultBranch=trunk status.showUntrackedFiles=no; do
        git config --file "$home/.gitconfig" "${pair%=*}" "${pair#*=}"
    done
    printf 'a\nnotes\n*.c\n' >"$home/.config/git/ignore"
    printf 'include\nwrite-out = "\\n"\n' >"$home/.curlrc"
    # ssh needs an account, which exists only in this mount namespace.
    { cat /etc/passwd && echo "elsewhere:*:$user:$user::$home:/bin/sh"; } >"$home/passwd"
    mount --bind "$home/passwd" /etc/passwd
    chown -R "$user:$user" "$home"
    proxy=http://127.0.0.1:3128
    login setpriv --reuid "$user" --regid "$user" --clear-groups env LOCPATH="$home/locales" LANG=de_DE.UTF-8 LANGUAGE=de TZ=Asia/Kathmandu \
        http_proxy=$proxy https_proxy=$proxy ALL_PROXY=$proxy PORT=3000 RAFT_NODES=127.0.0.1:1 RAFT_DIR=/dev/null/own RUST_LOG=debug "$@"
}

# on_container COMMAND...
on_container() {
    for interfaces in all default; do echo 1 >/proc/sys/net/ipv6/conf/$interfaces/disable_ipv6; done
    mount -t tmpfs -o size=64m,noexec tmpfs /dev/shm
    # The child keeps the ports until the PID namespace ends.
    # shellcheck disable=SC2016
    perl -MIO::Socket::INET -e '
        push @held, IO::Socket::INET->new(LocalPort => $_, Listen => 5) || die, IO::Socket::INET->new(LocalPort => $_, Proto => "udp") || die
            for 2379, 2380, 3001 .. 3005, 4001 .. 4005, 6881, 7000 .. 7005, 7070, 7080, 7101 .. 7105, 9000;
        fork or sleep'
    kept=+chown,+dac_override,+fowner,+fsetid,+kill,+setgid,+setuid,+setpcap,+net_bind_service,+net_raw,+sys_chroot,+mknod,+audit_write,+setfcap
    login setpriv --inh-caps -all --bounding-set -all,$kept "$@"
}

# on_unstable COMMAND...
on_unstable() {
    chown -R "$user:$user" "$home"
    mount -t proc proc "$system/proc"
    for shared in dev sys; do mount --rbind "/$shared" "$system/$shared"; done
    # Without memory for their data, the tests use XFS.
    mount -t tmpfs -o size=64m tmpfs "$system/dev/shm"
    mount --bind -o noexec "$system/tmp" "$system/tmp"
    # A process in a chroot cannot create a user namespace.
    cd "$system"
    mount --move . /
    # shellcheck disable=SC2016
    chroot . setpriv --reuid "$user" --regid "$user" --clear-groups env -i HOME=/home/elsewhere \
        PATH=/home/elsewhere/rust/bin:/usr/local/bin:/usr/bin:/bin sh -ec 'cd ~/netbelt; rustc --version; timeout --version; exec "$@"' sh "$@"
}

# login COMMAND...: runs COMMAND with a new environment. The build keeps to the real number of processors.
login() {
    env -i HOME="$home" PATH="$home/rust/bin:/usr/local/bin:/usr/bin:/bin" LD_PRELOAD="$home/machine.so" CARGO_BUILD_JOBS="$(nproc)" "$@"
}

setting=${1:-}
case $setting in
laptop)
    processors=16 defines=-DNO_IPV6_SOCKETS user=54321 folder='My Projects/netbelt' git_options='-c core.autocrlf=true -c core.symlinks=false'
    umask 002
    ;;
container)
    processors=64 defines='' folder=netbelt git_options=''
    umask 077
    ;;
unstable)
    user=54321 folder=netbelt git_options=''
    umask 022
    ;;
-h | --help) usage && exit ;;
*) usage >&2 && exit 2 ;;
esac
shift
namespaces='--net --mount --pid --fork --kill-child --mount-proc'

if [ -z "${ELSEWHERE_HOME:-}" ]; then
    if [ "$setting" = unstable ]; then
        needs='mmdebstrap, xfsprogs and loop devices'
        files="$(command -v mmdebstrap || echo none) $(command -v mkfs.xfs || echo none) /dev/loop-control"
    else
        needs=locales files=/usr/share/i18n/locales/de_DE
    fi
    # shellcheck disable=SC2086
    if ! { unshare $namespaces ip link set lo up && ls $files; } >/dev/null 2>&1; then
        echo "SKIPPED the setting $setting: needs root, iproute2, $needs" >&2 && exit
    fi
    if [ "$setting" != unstable ] && grep -qs '^[0-9]' /sys/fs/cgroup/cpu.max; then
        echo "SKIPPED the processors of $setting: needs a machine without a processor quota" >&2
    fi
    need cargo cc curl git jq perl
    work=${WORK:-$(mktemp -d)} pid=''
    mkdir -p "$work/$setting"
    chmod a+x "$work"
    system=$(realpath "$work/$setting")
    end_with end_setting
    if [ "$setting" = unstable ]; then home=$system/home/elsewhere && mount_unstable; else home=$system && imitate; fi
    copy_toolchain
    clone=$home/$folder
    check_out
    # In the background, so that a signal can end it.
    # shellcheck disable=SC2086
    ELSEWHERE_HOME=$home env --default-signal unshare $namespaces "$root/scripts/checks/elsewhere.sh" "$setting" "$@" &
    pid=$! result=0
    wait $pid || result=$?
    pid=''
    exit $result
fi

# From here on, the script is the first process of the namespaces.
home=$ELSEWHERE_HOME system=${ELSEWHERE_HOME%/home/elsewhere}
cd "$home/$folder"
ip link set lo up
if [ "$setting" = unstable ]; then step "$setting"; else step "$setting, with $(login nproc) processors"; fi
# shellcheck disable=SC2016
[ $# -gt 0 ] || set -- sh -exc 'skips() { sed -n "/Skipped tests, by/,\$p" target/test.log; }
    ./scripts/demo.sh; ./scripts/test.sh; skips; ./scripts/test.sh --long; skips
    for lesson in bully replica raft; do ./scripts/demo.sh $lesson >/dev/null; done'
"on_$setting" "$@" </dev/null
