#!/bin/sh
# Measures how much of another program's cached data a first backup forces to the source's disk, beside rsync. The source is on ext4 with a
# journal, where the other program rewrites 32 MiB every 50 ms. A second backup under strace counts the calls of syncfs on that disk.
#
# It needs Linux and root. Put BENCH_DIR on tmpfs.
# Environment: see lib.sh; FILES (100000)
set -eu

name=sync-flush.sh
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=benches/lib.sh
. "$root/benches/lib.sh"
need mkfs.ext4 findmnt python3 rsync strace
find_tools sync-peer
files=${FILES:-100000}
cd "$dir"
export XDG_STATE_HOME="$dir/copy/state"

truncate -s $((files / 200 + 200))M image
mkfs.ext4 -q -N $((files + 10000)) -E lazy_itable_init=0,lazy_journal_init=0 image
mkdir disk
mount -o loop image disk
unmount() {
    umount --lazy "$dir/disk"
    remove_all
}
end_with unmount
python3 "$root/benches/sync_files.py" make disk/source "$files"
sync -f disk
spawn python3 -c 'import os, time
file = os.open("disk/busy", os.O_CREAT | os.O_WRONLY)
while os.pwrite(file, b"x" * (32 << 20), 0): time.sleep(0.05)'
sleep 3 # a file counts as old after 2 s

mebibytes() { awk '{ printf "%.0f", $7 / 2048 }' "/sys/block/$(basename "$(findmnt -no SOURCE disk)")/stat"; }
# back_up [WRAPPER...]
back_up() {
    mkdir copy
    case $program in
    rsync) "$@" rsync -a disk/source/ copy/to/ ;;
    *) "$@" "$(executable "$program")" once disk/source --with copy/to --send-only ;;
    esac >>log 2>&1 || fail "$program: $(tail -n 3 log)"
    rm -r copy
}
for round in $(seq "$rounds"); do
    # shellcheck disable=SC2046  # one word for each build
    for program in $(in_order "$round" $(builds sync-peer) rsync); do
        sync -f disk # the kernel writes the cache by itself after 30 s
        before=$(mebibytes)
        back_up
        record "first backup of $files files: MiB written to the source's disk" "$program" $(($(mebibytes) - before))
        back_up strace --follow-forks --seccomp-bpf --decode-fds=path --trace=syncfs --output=calls
        record "first backup of $files files: calls of syncfs there" "$program" "$(grep -c 'syncfs(.*/disk' calls || true)"
    done
done
report
