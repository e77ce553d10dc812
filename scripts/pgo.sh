#!/bin/sh
# Builds netbelt with profile-guided optimisation: see --help.
set -eu
name=pgo.sh
root=$(cd "$(dirname "$0")/.." && pwd)
build_profile=release # of the load generator
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"

usage() {
    cat <<END
usage: scripts/pgo.sh

Builds the profile 'dist' with counters, runs scripts/pgo-load.sh, and builds again with the counts. Writes 'netbelt' with the queue and
a link for each tool to target/trained, and prints that directory. Further flags for rustc come only from RUSTFLAGS.

Needs Linux, openssl, and llvm-profdata with the major version of LLVM in 'rustc -vV': from 'rustup component add llvm-tools', or on the
PATH (conda-forge: llvm-tools). Exits with 3 without them.
END
}
case $* in
'') ;;
-h | --help) usage && exit ;;
*) usage >&2 && exit 2 ;;
esac
need_cargo
cd "$root"
host=$(rustc --print host-tuple)
libraries=$(rustc --print target-libdir)
llvm=$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')

lacks() { echo "no profile-guided optimisation: it needs $*" >&2 && exit 3; }
[ "$(uname -s)" = Linux ] || lacks Linux
ls "$libraries"/libprofiler_builtins-*.rlib >/dev/null 2>&1 || lacks "a Rust toolchain with the profiler's runtime, such as rustup's"
for profdata in "$libraries/../bin/llvm-profdata" "llvm-profdata-$llvm" llvm-profdata ''; do
    [ -n "$profdata" ] || lacks "llvm-profdata $llvm (rustup component add llvm-tools)"
    ! "$profdata" --version 2>/dev/null | grep -q "LLVM version $llvm\." || break
done
command -v openssl >/dev/null || lacks openssl

# build FLAG DIR: builds with this flag of rustc, and puts the tools into DIR. --target keeps the flag away from build scripts.
build() {
    # The encoded form allows spaces in a path.
    # shellcheck disable=SC2086 # cargo also splits RUSTFLAGS at spaces
    flags=$(printf '%s\037' ${RUSTFLAGS:-} "$1")
    CARGO_ENCODED_RUSTFLAGS=${flags%?} \
        cargo build --target-dir "$work" --target "$host" --profile dist --locked --features nats --bin netbelt || fail "the build failed"
    mkdir "$2"
    cp "$work/$host/dist/netbelt" "$2"
    link_tools "$2"
}

work=$root/target/train out=$root/target/trained
rm -rf "$work/counting" "$work/counts" "$out"
find_load
build -Cprofile-generate "$work/counting"
# With %m, all processes add their counts to one file. Variables such as NETBELT_PORTABLE would train other code.
env -i PATH="$PATH" TMPDIR="${TMPDIR:-/tmp}" LLVM_PROFILE_FILE="$work/counts/%m.profraw" NETBELT_BIN="$work/counting" \
    WRITE_LOAD="$WRITE_LOAD" scripts/pgo-load.sh >&2 || fail "the training failed"
"$profdata" merge --output "$work/netbelt.profdata" "$work"/counts/*.profraw || fail "$profdata cannot read the counts"
build "-Cprofile-use=$work/netbelt.profdata" "$out"
echo "$out"
