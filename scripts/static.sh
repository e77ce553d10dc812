#!/bin/sh
# Fills a directory with the files of the container image: see --help.
set -eu
name=static.sh
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"

usage() {
    cat <<END
usage: scripts/static.sh [--etcd] DIR

Fills DIR with all that the container image needs (Dockerfile): the executable 'netbelt', a link to it for each tool, its shared
libraries, the JSON schemas, the licences, and an empty directory 'data'. For other hosts, use the packages of scripts/release.sh.

If NETBELT_BIN names a directory, 'netbelt' comes from there, and nothing is built.

With --etcd, DIR gets only what the target 'etcd' adds: etcd's names, Bitnami's paths, and the etcdctl, dash and busybox on the PATH.
END
}

etcd=''
[ "${1:-}" != --etcd ] || { etcd=yes && shift; }
case ${1:-} in
-h | --help)
    usage
    exit
    ;;
'' | -*)
    usage >&2
    exit 2
    ;;
esac
[ $# -eq 1 ] || { usage >&2 && exit 2; }
dir=$1

# copy_notices PATH...: copies the licences that this machine has.
copy_notices() {
    for notice; do
        [ ! -e "$notice" ] || { mkdir -p "$dir${notice%/*}" && cp -RL "$notice" "$dir${notice%/*}"; }
    done
}

# copy_libraries PROGRAM
copy_libraries() {
    for library in $(ldd "$1" 2>/dev/null | grep -o '/[^ ]*'); do
        mkdir -p "$dir$(dirname "$library")"
        cp -L "$library" "$dir$library"
    done
}

if [ -n "$etcd" ]; then
    etcdctl=$(command -v etcdctl) || fail "etcdctl is not installed (Debian: apt-get install etcd-client)"
    dash=$(command -v dash) || fail "dash is not installed"
    busybox=$(command -v busybox) || fail "busybox is not installed"
    mkdir -p "$dir/usr/local/bin" "$dir/opt/bitnami/etcd/bin" "$dir/bin" "$dir/tmp" "$dir/bitnami/etcd/data"
    chmod 1777 "$dir/tmp" "$dir/bitnami/etcd" "$dir/bitnami/etcd/data" # a new volume inherits the mode
    cp "$dash" "$dir/bin/sh"
    cp "$busybox" "$dir/bin"
    copy_libraries "$busybox"
    for program in cat env grep sleep test timeout true wget; do ln -sf busybox "$dir/bin/$program"; done
    cp "$root/docker/etcd/nc.sh" "$dir/bin/nc"
    mkdir -p "$dir/opt/bitnami/scripts/etcd"
    cp "$root/docker/etcd/healthcheck.sh" "$dir/opt/bitnami/scripts/etcd"
    ln -sf /usr/local/bin/etcd /usr/local/bin/etcdctl /usr/local/bin/etcdutl "$dir/opt/bitnami/etcd/bin"
    cp "$etcdctl" "$dir/usr/local/bin"
    ln -sf ../../../netbelt "$dir/usr/local/bin/etcd"
    ln -sf ../../../netbelt "$dir/usr/local/bin/etcdutl"
    copy_notices /usr/share/doc/etcd-client/copyright /usr/share/doc/dash/copyright /usr/share/common-licenses/Apache-2.0 \
        /usr/share/doc/busybox*/copyright /usr/share/common-licenses/GPL-2
    exit
fi

if [ -z "${NETBELT_BIN:-}" ]; then
    need_cargo
    cargo build --manifest-path "$root/Cargo.toml" --target-dir "$root/target" --release --locked --features nats --bin netbelt
    NETBELT_BIN=$root/target/release
fi
find_tools netbelt
mkdir -p "$dir/data"
cp "$NETBELT_BIN/netbelt" "$dir/netbelt"
! command -v strip >/dev/null || strip "$dir/netbelt"
link_tools "$dir"
# glibc is not linked statically, because a static glibc crashes in the name service modules of a host, such as systemd's myhostname.
copy_libraries "$dir/netbelt"
install -D -m 644 -t "$dir/usr/share/netbelt/schemas" "$root"/schemas/*.json

doc=$dir/usr/share/doc/netbelt
mkdir -p "$doc"
cp "$root"/LICENSE-* "$doc"
if command -v cargo >/dev/null; then
    "$root/scripts/generate/notices.sh" netbelt >"$doc/THIRD-PARTY"
else
    echo "$name: $dir lacks the licences of the crates. Install cargo before you publish the image." >&2
fi
# The licences of the shared libraries, where Debian and Fedora keep them.
copy_notices /usr/share/doc/libc6/copyright /usr/share/doc/libgcc-s1/copyright /usr/share/common-licenses/LGPL-2.1 \
    /usr/share/common-licenses/GPL-3 /usr/share/licenses/glibc /usr/share/licenses/libgcc
