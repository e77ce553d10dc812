#!/bin/sh
# Runs each simulation with unused seeds for a fixed time, on one processor. Exits with status 1 if a seed fails or hangs.
# Usage: scripts/checks/seeds.sh [SIMULATION...]      (default: all; each is a command of netsim with its options, such as 'raft --links')
# Environment: SECONDS_EACH, the time for each simulation (default: 300); FIRST_SEED (default: from the clock); JOBS simulations at a time
# (default: one for each processor); NETBELT_BIN, a directory with netsim (default: a release build)
set -eu
name=seeds
root=$(cd "$(dirname "$0")/../.." && pwd)
build_profile=release
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
need timeout
find_tools netsim
# No simulation runs 10,000 seeds a second, so a later run repeats none.
export SECONDS_EACH="${SECONDS_EACH:-300}" FIRST_SEED="${FIRST_SEED:-$(date +%s)0000}"

[ $# -gt 0 ] || set -- raft 'raft --links' store progress degrade bully replica dht sync
if [ $# -gt 1 ]; then
    printf '%s\0' "$@" | xargs -0 -n 1 -P "${JOBS:-$(nproc)}" "$root/scripts/checks/seeds.sh" || exit 1
    exit
fi

next=$FIRST_SEED
deadline=$(($(date +%s) + SECONDS_EACH))
# Each batch runs to its end, because stopping netsim at the deadline would hide a seed that hangs. The last batch adds up to 5 %.
while :; do
    batch=$next..$((next + 1 + (next - FIRST_SEED) / 20))
    # shellcheck disable=SC2086  # the options are words
    timeout --verbose --foreground $((SECONDS_EACH + 300)) "$NETBELT_BIN/netsim" $1 --quiet --workers 1 --seeds "$batch" >/dev/null ||
        fail "netsim $1 --seeds $batch"
    next=${batch#*..}
    [ "$(date +%s)" -lt "$deadline" ] || break
done
pass "netsim $1 --seeds $FIRST_SEED..$next ($((next - FIRST_SEED)) seeds)"
