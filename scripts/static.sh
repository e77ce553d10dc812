#!/bin/sh
# Builds all tools as static executables for this machine's architecture, and puts them into a directory: see --help.
set -eu
name=static.sh
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"

usage() {
    cat <<END
usage: scripts/static.sh DIR

Fills DIR with the executable 'netbelt', which contains all tools and needs no shared libraries, a link to it for each tool, and an
empty directory 'data'. That is all that the container image needs (Dockerfile). The build takes about 9 minutes on two cores.

If NETBELT_BIN names a directory of cargo's, the executable comes from there, together with the shared libraries that it needs.
END
}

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
mkdir -p "$dir/data"

if [ -z "${NETBELT_BIN:-}" ]; then
    need_cargo
    host=$(rustc -vV | sed -n 's/^host: //p')
    # Call the getrandom system call directly, because a static program cannot look up the libc function at run time.
    export RUSTFLAGS='-C target-feature=+crt-static --cfg getrandom_backend="linux_getrandom"'
    # With --target, the flags do not apply to procedural macros, which cannot be linked statically.
    cargo build --manifest-path "$root/Cargo.toml" --target-dir "$root/target/static" --target "$host" --release --locked \
        --config 'profile.release.strip=true' --features nats --bin netbelt
    executable=$root/target/static/$host/release/netbelt
else
    executable=$NETBELT_BIN/netbelt
    [ -x "$executable" ] || fail "$executable is missing: cargo build --bin netbelt"
fi

cp "$executable" "$dir/netbelt"
for tool in "$root"/src/bin/*.rs; do
    tool=$(basename "$tool" .rs)
    [ "$tool" = netbelt ] || ln -sf netbelt "$dir/$tool"
done
if [ -n "${NETBELT_BIN:-}" ]; then
    for library in $(ldd "$executable" | grep -o '/[^ ]*'); do
        mkdir -p "$dir$(dirname "$library")"
        cp -L "$library" "$dir$library"
    done
fi
