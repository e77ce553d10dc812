#!/bin/bash
# Backs up a whole Debian system with a container's layers as `/`, for three nights, to a mounted disk and over ssh. Each run must restore
# so that rsync finds no difference.
#
#     tests/lives/machine.sh BINARIES [SYSTEM]
#
# SYSTEM is a root directory that mmdebstrap has made. Without it, the script makes one. It needs root on Debian.
set -euo pipefail
PATH=$PATH:/usr/sbin:/sbin

skip() { echo "SKIPPED machine: needs $1" >&2 && exit; }
for program in mmdebstrap rsync setfacl sshd; do
    command -v $program >/dev/null || skip $program
done
unshare --net --pid --fork --mount-proc true 2>/dev/null || skip root

if [ -z "${INSIDE_MACHINE:-}" ]; then
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    system=${2:-$work/system}
    if [ $# -lt 2 ]; then
        # shellcheck disable=SC2016  # apt expands it
        mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' | grep '/debian/$' | sed -n 1p)
        # shellcheck source=/dev/null
        suite=$(. /etc/os-release && echo "$VERSION_CODENAME")
        mmdebstrap --quiet --variant=apt --include=iputils-ping,openssh-client "$suite" "$system" "$mirror"
    fi
    mkdir "$work/memory"
    INSIDE_MACHINE=1 unshare --net --pid --fork --mount-proc "$0" "$(realpath "$1")" "$(realpath "$system")" "$work/memory"
    exit
fi

binaries=$1
mount -t tmpfs -o mode=755 tmpfs "$3"
cd "$3"
cp -a "$2" root
cp "$binaries/sync-peer" root/usr/local/bin
PATH=$binaries:$PATH
export XDG_STATE_HOME=$PWD/state

ip link set lo up
mkdir -p /run/sshd root/root/.ssh
ssh-keygen -q -t ed25519 -N '' -f root/root/.ssh/id_ed25519
key=$PWD/root/root/.ssh/id_ed25519
echo "127.0.0.1 $(cat "$key.pub")" >root/root/.ssh/known_hosts
"$(command -v sshd)" -f /dev/null -h "$key" -o "AuthorizedKeysFile=$key.pub" -o StrictModes=no -o PidFile=none \
    -o ListenAddress=127.0.0.1 -o "SetEnv=PATH=$PATH"
printf '#!/bin/sh\nexec %s -F /dev/null -i %s -o UserKnownHostsFile=%s "$@"\n' "$(command -v ssh)" "$key" "${key%/*}/known_hosts" >ssh
chmod +x ssh
PATH=$PWD:$PATH

# The backup's disk and the cache are mounted inside the system. With -x, only their mount points belong to it.
mkdir -p disk root/mnt/disk root/var/state
mount -t tmpfs -o mode=755 tmpfs disk
mount --bind disk root/mnt/disk
mount -t tmpfs -o mode=755 tmpfs root/var/state
mount -t proc proc root/proc

layers=root/var/lib/containers
mkdir -p $layers/{base,top,work} merged
cp -a root/etc root/usr/bin $layers/base
in_container() {
    mount -t overlay overlay -o lowerdir=$layers/base,upperdir=$layers/top,workdir=$layers/work merged
    (cd merged && eval "$1")
    umount merged
}

work_of_day_1() {
    in_container 'rm etc/shadow; rm -r etc/apt; mkdir etc/apt; echo new >etc/apt/sources.list'
    mkfifo -m 620 root/run/initctl
    mknod -m 660 root/dev/sda b 8 0
    ln root/dev/sda root/dev/disk
    cp -al root/usr/share/doc root/var/doc.0
    setfacl -m u:33:r root/etc/shadow
    setfacl -d -m g:4:rx root/var/log
    truncate -s 1G root/var/log/lastlog
    head -c 20M /dev/urandom >root/var/lib/database
}
work_of_day_2() {
    in_container 'rm bin/su; chmod 700 bin/ls; mv etc/passwd etc/passwd-'
    mv root/usr/share/doc root/usr/share/documents
    dd if=/dev/urandom of=root/var/lib/database bs=4k seek=1000 count=3 conv=notrunc status=none
    chown -hR 1000:1000 root/var/cache root/etc/alternatives
    chmod u-s root/usr/bin/passwd
    rm root/run/initctl
    mkdir root/run/initctl
}
work_of_day_3() {
    rm -r root/var/doc.0 $layers/top/etc
    mv root/var/lib/database root/var/lib/database.1
    echo rows >root/var/lib/database
    ln -sfn nowhere root/etc/localtime
    touch -d 2001-01-01 root/srv
}

for night in 1 2 3; do
    work_of_day_$night
    for backup in /mnt/disk/backup "127.0.0.1:$PWD/remote"; do
        chroot root env HOME=/root XDG_STATE_HOME=/var/state PATH=/usr/local/bin:/usr/bin sync-peer once / --with "$backup" --send-only -x --quiet
    done
    rsync -aHAXSx root/ "night-$night"
done

for backup in "$PWD/disk/backup" "127.0.0.1:$PWD/remote"; do
    sync-peer verify . --with "$backup"
    night=0
    for time in $(sync-peer runs . --with "$backup" | cut -d ' ' -f 1); do
        night=$((night + 1))
        sync-peer restore restored . --with "$backup" --at "$time" --allow-setuid --owners ids --quiet >/dev/null
        # A run writes into the disks on two of the mount points, after it has read their times.
        differences=$(rsync -naHAXi --checksum --delete "night-$night/" restored/ | sed -E '\%^\.d\.\.t\.+ (mnt/disk|var/state)/$%d')
        [ -z "$differences" ] || { echo "night $night of $backup differs: ${differences:0:2000}" >&2 && exit 1; }
        echo "night $night of $backup: $(find restored | wc -l) paths, no difference"
        rm -rf restored
    done
    [ $night = 3 ]
done
