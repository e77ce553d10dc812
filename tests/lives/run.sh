#!/bin/sh
# Runs generated lives of clusters, a home or a job: run.sh BINARIES [OPTION...]. See --help, and docs/contributing/testing.md.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
PATH=$PATH:/usr/sbin:/sbin

skip() { echo "SKIPPED lives: needs $1" >&2 && exit; }
case " $* " in
*' --home '*) programs='sqlite3 git logrotate gzip rsync setfacl sshd' ;;
*) programs='openssl faketime' ;;
esac
for program in python3 $programs; do
    command -v "$program" >/dev/null || skip "$program"
done
unshare --net --pid --fork --mount-proc ip link set lo up 2>/dev/null || skip 'root and iproute2'
exec python3 -Bu "$here/runner.py" "$@"
