#!/bin/sh
# Prints the directory of a cargo and a rustc that have the target wasm32-unknown-unknown, for WASM_TOOLCHAIN of scripts/play.sh.
# If the machine's toolchain lacks the target, installs one from conda-forge, outside of PATH.
set -eu
cd "$(dirname "$0")/.."
target=wasm32-unknown-unknown version=1.96.0 prefix=$PWD/target/ci-wasm
if [ -d "$(rustc --print target-libdir --target $target)" ]; then
    prefix=$(rustc --print sysroot)
elif [ ! -d "$prefix/lib/rustlib/$target" ]; then
    micromamba create -y -q -p "$prefix" -c conda-forge --no-deps rust=$version "rust-std-$(rustc --print host-tuple)=$version" \
        rust-std-$target=$version >&2
fi
echo "$prefix/bin"
