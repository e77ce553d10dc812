#!/bin/sh
# Runs `netbelt cluster` from a checkout: see --help. Builds the tools, unless NETBELT_BIN is set or this version is installed.
set -eu
name=raft-cluster
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
run_cluster raft "$@"
