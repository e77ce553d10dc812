#!/bin/sh
# Prints the kind and the path of each item that rustdoc shows for the crate netbelt: scripts/generate/public-names.sh >tests/public-names.txt
set -eu
cd "$(dirname "$0")/../.."
cargo doc --locked --no-deps --quiet --package netbelt --lib
grep -o '<li><a href="[^"]*">[^<]*' "${CARGO_TARGET_DIR:-target}/doc/netbelt/all.html" |
    sed -n 's|.*["/]\([a-z]*\)\.[A-Za-z0-9_]*\.html">\(.*\)|\2 \1|p' | LC_ALL=C sort
