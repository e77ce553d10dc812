#!/bin/sh
# Installs a toolchain for scripts/play.sh and scripts/macos.sh in target/ci-cross, unless the machine's toolchain has their targets.
# conda-forge lags behind our rust-version, so those scripts ignore it with this toolchain.
set -eu
cd "$(dirname "$0")/.."
wasm=wasm32-unknown-unknown macos=aarch64-apple-darwin version=1.96.0
has_targets() { [ -d "$prefix/lib/rustlib/$wasm" ] && [ -d "$prefix/lib/rustlib/$macos" ]; }
prefix=$(rustc --print sysroot)
has_targets || prefix=$PWD/target/ci-cross
has_targets ||
    micromamba create -y -q -p "$prefix" -c conda-forge --no-deps rust=$version "rust-std-$(rustc --print host-tuple)=$version" \
        rust-std-$wasm=$version rust-std-$macos=$version
