#!/bin/sh
# Compares sync-peer with rsync (as a daemon with and without --fsync, and over ssh), tar over socat, and unison. The data is 10,000 small
# files or one file of 1 GiB. Measures the first transfer, a run without changes, and a run after one small change.
# Then measures two long-running sync-peer processes: latency, a directory rename, start-up time, and use of memory, CPU and disk.
# All directories are below TMPDIR. Only sync-peer and rsync --fsync sync the files to disk before they report success.
# Environment: NETBELT_BIN, the directory of the tools (default: target/dist); ROUNDS (3; 0 skips the comparison); GIB (1); FILES (100000),
# the number of files for the long-running processes
set -eu

name=sync-bench
root=$(cd "$(dirname "$0")/.." && pwd)
export build_profile=dist
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
find_tools sync-peer
need rsync python3 jq
PATH=$NETBELT_BIN:$PATH
work=$(mktemp -d "${TMPDIR:-/tmp}/netbelt-$name.XXXXXX")
pids=''
stop_all() {
    # shellcheck disable=SC2086  # one word a process
    [ -z "$pids" ] || kill $pids 2>/dev/null || true
    # shellcheck disable=SC2086
    [ -z "$pids" ] || wait $pids 2>/dev/null || true
    pids=''
}
clean() {
    stop_all
    rm -rf "$work"
}
end_with clean
cd "$work"
gib=${GIB:-1}

now() { date +%s.%N; }
# timed COMMAND...: runs COMMAND and prints its duration in seconds.
timed() {
    began=$(now)
    "$@" >"$work/said" 2>&1 || fail "$*: $(tail -n 3 "$work/said")"
    echo "$(now) $began" | awk '{ printf "%.2f", $1 - $2 }'
}
port_of() { sed -n 's/.*"addr":"[^"]*:\([0-9]*\)".*/\1/p' "$1"; }

# Each program has two functions. The one that ends in `_up` serves the directory `from`, and the other copies it to the directory `to`.
sync_peer_up() {
    rm -rf from/.sync to/.sync
    sync-peer init from --folder bench >from.id
    sync-peer init to --folder bench >to.id
    sync-peer trust from "$(cat to.id)"
    sync-peer trust to "$(cat from.id)"
    sync-peer run from --no-discovery --listen 127.0.0.1:0 --ready-file ready -q &
    pids="$pids $!"
    within 300 test -s ready || fail "sync-peer does not start"
    within 3000 settled || fail "sync-peer does not come to rest"
}
settled() { sync-peer status from --json | jq -e '.running and .left.files == 0 and .files >= '"$(find from -name .sync -prune -o -type f -print | wc -l)" >/dev/null; }
sync_peer() { sync-peer once to --no-discovery --listen 127.0.0.1:0 --peer "127.0.0.1:$(port_of ready)" -q --timeout 10m; }

rsync_up() {
    # Set uid, because a daemon that root has started would otherwise run as user `nobody`, who has no access to this directory.
    printf 'use chroot = no\nuid = %s\n[from]\npath = %s/from\n' "$(id -u)" "$work" >rsyncd.conf
    rsync --daemon --no-detach --port 27873 --address 127.0.0.1 --config rsyncd.conf --log-file rsyncd.log &
    pids="$pids $!"
    within 100 sh -c 'rsync rsync://127.0.0.1:27873/from/ >/dev/null 2>&1' || fail "rsync does not start"
}
rsync_plain() { rsync -a --exclude .sync rsync://127.0.0.1:27873/from/ to/; }
rsync_fsync_up() { rsync_up; }
rsync_fsync() { rsync -a --fsync --exclude .sync rsync://127.0.0.1:27873/from/ to/; }

ssh_up() {
    mkdir -p ssh /run/sshd
    [ -f ssh/key ] || { ssh-keygen -q -t ed25519 -N '' -f ssh/key && ssh-keygen -q -t ed25519 -N '' -f ssh/host; }
    cp ssh/key.pub ssh/authorized
    chmod 700 ssh "$work"
    /usr/sbin/sshd -D -p 27822 -h "$work/ssh/host" -o ListenAddress=127.0.0.1 -o AuthorizedKeysFile="$work/ssh/authorized" \
        -o StrictModes=no -o PidFile=none -o UsePAM=no 2>ssh/log &
    pids="$pids $!"
    within 100 through_ssh true || fail "sshd does not start: $(cat ssh/log)"
}
through_ssh() {
    ssh -q -p 27822 -i "$work/ssh/key" -o UserKnownHostsFile="$work/ssh/known" -o StrictHostKeyChecking=accept-new 127.0.0.1 "$@"
}
rsync_ssh() {
    rsync -a --exclude .sync -e "ssh -q -p 27822 -i $work/ssh/key -o UserKnownHostsFile=$work/ssh/known" "127.0.0.1:$work/from/" to/
}
unison_run() {
    unison -batch -silent -confirmbigdel=false -ignore 'Name .sync' -times -perms 0o777 \
        -sshargs "-q -p 27822 -i $work/ssh/key -o UserKnownHostsFile=$work/ssh/known" "$work/to" "ssh://127.0.0.1/$work/from"
}

tar_up() {
    socat -b 262144 TCP-LISTEN:27874,bind=127.0.0.1,reuseaddr,fork SYSTEM:"tar -C from --exclude=.sync -cf - ." &
    pids="$pids $!"
}
tar_socat() { socat -b 262144 -u TCP:127.0.0.1:27874,retry=50,interval=0.05 STDOUT | tar -C to -xf -; }

programs='sync_peer rsync_fsync rsync_plain'
if command -v ssh >/dev/null && [ -x /usr/sbin/sshd ] && [ "$(id -u)" = 0 ]; then programs="$programs rsync_ssh"; fi
if command -v unison >/dev/null && [ "${programs% rsync_ssh}" != "$programs" ]; then programs="$programs unison_run"; fi
if command -v socat >/dev/null; then programs="$programs tar_socat"; fi
up_for() {
    case $1 in
    sync_peer) sync_peer_up ;;
    rsync_plain | rsync_fsync) rsync_up ;;
    rsync_ssh | unison_run) ssh_up ;;
    tar_socat) tar_up ;;
    esac
}

# measure ROW CHANGE: times each program three times: for the first transfer, without changes, and after the command CHANGE.
measure() {
    for round in $(seq "${ROUNDS:-3}"); do
        line="$1, $round:"
        for program in $programs; do
            rm -rf to ready "$HOME/.unison/ar"* "$HOME/.unison/fp"*
            mkdir to
            up_for "$program"
            first=$(timed "$program")
            [ "$program" = tar_socat ] || { idle=$(timed "$program") && "$2" && again=$(timed "$program"); }
            diff -rq -x .sync from to >/dev/null || fail "$program has not brought everything"
            line="$line $program $first"
            [ "$program" = tar_socat ] || line="$line/$idle/$again"
            stop_all
        done
        echo "$line"
    done
}
one_more() { echo "$round $program" >from/d7/one-more; }
one_byte() { printf '%s' "$round" | dd of=from/large bs=1 seek=$((gib * 500000000 + $$)) conv=notrunc status=none; }

echo "Seconds: all of it from nothing / nothing has changed / one small thing has changed"
mkdir from
python3 - <<'P'
import os
for d in range(100):
    os.mkdir(f"from/d{d}")
    for f in range(100):
        with open(f"from/d{d}/{f}", "wb") as out:
            out.write(os.urandom(1000 + 37 * f))
P
measure "10,000 files" one_more
rm -rf from
mkdir from
head -c "${gib}G" /dev/urandom >from/large
measure "$gib GiB" one_byte
rm -rf from to
[ "${FILES:-100000}" -gt 0 ] || exit 0

echo
echo "Two that stay, with ${FILES:-100000} files"
mkdir from to
python3 "$root/benches/sync_files.py" make from "${FILES:-100000}"
began=$(now)
sync_peer_up
sync-peer run to --no-discovery --listen 127.0.0.1:0 --peer "127.0.0.1:$(port_of ready)" -q --ready-file to.ready &
to=$!
pids="$pids $to"
within 3000 sync-peer wait from --timeout 1h
echo "all of it, looked at and sent: $(echo "$(now) $began" | awk '{ printf "%.1f", $1 - $2 }') s"
python3 "$root/benches/sync_files.py" watch "$to" "$gib"
kill "$to"
wait "$to" || true
rm to.ready
echo "to be ready again: $(timed sh -c 'sync-peer run to --no-discovery --listen 127.0.0.1:0 -q --ready-file to.ready & echo $! >to.pid; while [ ! -s to.ready ]; do sleep 0.01; done') s"
echo "to know that nothing has changed: $(timed sh -c 'until sync-peer status to --json | jq -e .settled >/dev/null; do sleep 0.01; done') s"
kill "$(cat to.pid)"
