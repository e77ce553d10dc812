#!/bin/sh
# Tests netbelt's DHT tools against the mainline crate, libtorrent and bittorrent-dht. Arguments are passed to cargo test.
# An implementation that is not installed is skipped with a notice (Debian: python3-libtorrent, npm).
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
name=interop
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
find_tools dht-node dht-put dht-get
export NETBELT_BIN
cd "$root/tests/interop"
if command -v npm >/dev/null && ! npm ls >/dev/null 2>&1; then
    npm ci --ignore-scripts --no-audit --no-fund --loglevel=error || true # the tests that need it report their skip
fi
exec cargo test --locked --target-dir "$root/target/interop" "$@"
