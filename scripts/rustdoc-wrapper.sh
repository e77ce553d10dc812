#!/bin/sh
# Runs rustdoc with a temporary directory in target. rustdoc starts the doc-tests there, and /tmp may be mounted with noexec.
set -eu
export TMPDIR="${0%/*}/../target/tmp"
mkdir -p "$TMPDIR"
exec rustdoc "$@"
