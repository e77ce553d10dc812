#!/bin/sh
# Links raft-node and replica-node of the release build with glibc's allocator and with mimalloc.
# Compares their speed, and their memory under a limit.
# Usage: benches/allocators.sh     (needs root for the cgroups)
# Environment: that of compare.sh and memory.py; PARTS (speed memory). The tools stay in target/allocators.
set -eu

name=allocators.sh
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
cd "$root"
need_cargo
need jq
built=$root/target/release out=$root/target/allocators
mkdir -p "$out/crate/src"
cargo build --locked --release --quiet --message-format json-render-diagnostics >"$out/artifacts"
printf '[package]\nname = "other"\nedition = "2024"\n[workspace]\n[dependencies]\nmimalloc = "0.1"\n' >"$out/crate/Cargo.toml"
echo 'pub use mimalloc::MiMalloc;' >"$out/crate/src/lib.rs"
other=$out/crate/target/release
cargo build --release --quiet --message-format json-render-diagnostics --manifest-path "$out/crate/Cargo.toml" >>"$out/artifacts"
jq -r '"-Ldependency=" + .filenames[]? | sub("/[^/]*$"; "")' "$out/artifacts" | sort -u >"$out/directories"

# link ALLOCATOR CODE: builds the tools with CODE beside their main function.
link() {
    mkdir -p "$out/$1"
    cp "$built/raft-ctl" "$out/$1"
    for tool in raft replica; do
        echo "$2 fn main() -> std::process::ExitCode { netbelt::programs::${tool}_node() }" |
            rustc - --edition 2024 -O -C strip=debuginfo -o "$out/$1/$tool-node" "@$out/directories" \
                --extern netbelt="$built/libnetbelt.rlib" --extern other="$other/libother.rlib"
    done
}
link glibc ''
# mimalloc returns its free pages when a node would trim the heap of glibc.
link mimalloc '#[global_allocator] static A: other::MiMalloc = other::MiMalloc;
    unsafe extern "C" { safe fn mi_collect(force: bool); }
    #[unsafe(no_mangle)] extern "C" fn malloc_trim(_: usize) -> i32 { mi_collect(true); 1 }'

for part in ${PARTS:-speed memory}; do
    case $part in
    speed) LOADS=${LOADS:-raft replica} benches/compare.sh "$out/glibc" "$out/mimalloc" ;;
    memory)
        for allocator in glibc mimalloc; do
            echo "$allocator"
            BIN=$out/$allocator benches/memory.py flood raft-node || echo "$allocator has failed"
        done
        ;;
    *) fail "PARTS contains $part, which is not a part" ;;
    esac
done
