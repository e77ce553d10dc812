#!/bin/sh
# Measures how much faster than real time netsim runs Raft clusters with faults, on all processors.
# Environment: see lib.sh; SEEDS (200)
set -eu

name=netsim.sh
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=benches/lib.sh
. "$root/benches/lib.sh"
need jq
find_tools netsim

for _ in $(seq "$rounds"); do
    "$NETBELT_BIN/netsim" raft --seeds "0..${SEEDS:-200}" --json >"$dir/run"
    for field in times_real_time simulated_hours seconds; do
        record "$field" 'netsim raft' "$(jq "select(.event == \"summary\").$field" "$dir/run")"
    done
done
report
