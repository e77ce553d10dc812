#!/usr/bin/env bash
# Runs rustc without incremental state when it compiles a crate for the first time. The state costs time and gigabytes, and helps only
# after an edit. CARGO_INCREMENTAL=0 would slow every rebuild, and a plain `cargo test` would compile all our crates again.
#
# This needs bash, because dash drops variables such as CARGO_BIN_EXE_raft-node.
set -eu
given=("$@") first=() directory='' suffix=''
while [ $# -gt 0 ]; do
    case "$1 ${2:-}" in
    '-C incremental='*) shift 2 && continue ;;
    '-C extra-filename='*) suffix=${2#*=} ;;
    '--out-dir '*) directory=$2 ;;
    esac
    first+=("$1")
    shift
done
for earlier in "$directory"/*"$suffix.d"; do
    [ ! -e "$earlier" ] || exec "${given[@]}"
done
exec "${first[@]}"
