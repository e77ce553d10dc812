#!/bin/sh
# Measures two running sync-peer processes with many files: latency, a directory rename, start-up time, and use of memory, processor and
# disk. Environment: see lib.sh; FILES (100000, at least 10000); GIB, the size of a large file (1)
set -eu

name=sync-live.sh
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=benches/lib.sh
. "$root/benches/lib.sh"
need python3 jq
find_tools sync-peer
PATH=$NETBELT_BIN:$PATH
cd "$dir"

since() { echo "$1: $(($(now_ms) - began)) ms"; }
start_to() {
    rm -f ready
    spawn sync-peer run to --no-discovery --listen 127.0.0.1:0 --peer "127.0.0.1:$port" --ready-file ready
    to=$!
}
is_settled() { sync-peer status to --json | jq -e .settled; }

mkdir from to
python3 "$root/benches/sync_files.py" make from "${FILES:-100000}"
for side in from to; do sync-peer init $side --folder bench >$side.id 2>>log; done
sync-peer trust from "$(cat to.id)" -q
sync-peer trust to "$(cat from.id)" -q

began=$(now_ms)
spawn sync-peer run from --no-discovery --listen "127.0.0.1:$port" --ready-file ready
await test -s ready
start_to
sync-peer wait from --timeout 1h -q
since "first copy of ${FILES:-100000} files"
python3 "$root/benches/sync_files.py" watch "$to" "${GIB:-1}"

kill "$to"
wait "$to" || true
began=$(now_ms)
start_to
await test -s ready
since 'from a restart until ready'
await is_settled
since 'from a restart until all files are checked'
