#!/bin/sh
# Generates the diagrams in docs/pictures from the scripts in docs/scenarios. Needs netsim in PATH or in NETBELT_BIN.
# usage: scripts/generate/draw.sh [NAME.netsim..]    (default: all existing diagrams)
set -eu
cd "$(dirname "$0")/../../docs/scenarios"
netsim=${NETBELT_BIN:+$NETBELT_BIN/}netsim
trace=$(mktemp)
trap 'rm -f "$trace"' EXIT
if [ $# -eq 0 ]; then
    "$netsim" dht --nodes 10000 --dead 0.3 --lookups 1 --trace - | "$netsim" draw - >../pictures/dht-lookup.svg
    for script in raft-*.netsim bully-*.netsim; do
        [ ! -e "../pictures/${script%.netsim}.svg" ] || set -- "$@" "$script"
    done
fi
for script in "$@"; do
    name=${script%.netsim}
    "$netsim" "${script%%-*}" --script "$script" --trace "$trace" >/dev/null
    # If the script has this marker, leave the set-up steps before the marker out of the diagram.
    begins=$(sed -n '/^# The picture begins here/=' "$script")
    "$netsim" draw "$trace" ${begins:+--from $((begins + 1))} >"../pictures/$name.svg"
done
