#!/bin/sh
# Builds the root of a machine for run.sh, and becomes its systemd: boot.sh EMPTY_DIR CGROUP CHECKOUT PACKAGES SHARED_DIR
set -eu
[ $$ = 1 ] || { echo "boot.sh needs its own namespaces: use run.sh" >&2 && exit 2; }
umask 022
echo $$ >"$2/cgroup.procs"
mount -t tmpfs -o mode=755 root "$1"
cd "$1"
mkdir -p dev etc/systemd/system home/ada host mnt/backups old overlay/upper overlay/work packages proc root run source sys tmp usr var/tmp \
    var/lib/dpkg var/log
chmod 1777 tmp var/tmp
ln -s usr/bin usr/sbin usr/lib usr/lib64 .
mount -t overlay usr -o "lowerdir=$USR,upperdir=$1/overlay/upper,workdir=$1/overlay/work" usr
mkdir -p usr/local
for dir in usr/local usr/lib/sysusers.d usr/lib/systemd/system usr/lib/systemd/user usr/lib/systemd/*-generators dev; do
    mount -t tmpfs -o mode=755 empty "$dir"
done
mount --bind -r "$3" source
mount --bind -r "$4" packages
mount --bind "$5" mnt/backups
[ -z "${OLD_BIN:-}" ] || mount --bind -r "$OLD_BIN" old
mount -t proc proc proc
mount --bind -r proc/sys proc/sys
mount -t sysfs -r sysfs sys
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev
cp -a /dev/null dev/console
mkdir dev/pts
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx

printf '%s\n' root:x:0:0::/root:/bin/sh ada:x:1000:1000::/home/ada:/bin/sh >etc/passwd
printf '%s\n' root:x:0: ada:x:1000: >etc/group
printf '%s: files systemd\n' passwd group >etc/nsswitch.conf
chown 1000:1000 home/ada
tr -d - </proc/sys/kernel/random/uuid >etc/machine-id
# The kernel's log and its auditing belong to the host.
printf '%s\n' '[Journal]' ReadKMsg=no Audit= >etc/systemd/journald.conf
cat >etc/bus.conf <<END
<busconfig>
  <listen>systemd:</listen>
  <policy context="default"><allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/></policy>
</busconfig>
END

# unit PATH LINE...
unit() {
    path=usr/lib/systemd/$1
    shift
    printf '%s\n' '[Unit]' DefaultDependencies=no "$@" >"$path"
}
for target in system/sysinit system/basic user/basic user/default; do unit $target.target; done
unit system/default.target 'Requires=systemd-journald.service dbus.service' 'After=systemd-journald.service dbus.service'
unit system/systemd-journald.service '[Service]' Type=notify ExecStart=/usr/lib/systemd/systemd-journald StandardOutput=null
unit system/dbus.socket '[Socket]' ListenStream=/run/dbus/system_bus_socket
unit system/dbus.service Requires=dbus.socket '[Service]' Type=notify 'ExecStart=/usr/bin/dbus-daemon --config-file /etc/bus.conf'

pivot_root . host
hash -r
umount --lazy /host
mount --make-rshared /
exec env -i container=netbelt-test unshare --cgroup sh -ec 'mount -t cgroup2 cgroup2 /sys/fs/cgroup && exec "$@"' sh \
    setpriv --bounding-set=-audit_control,-audit_read,-sys_module,-sys_rawio,-sys_time,-syslog /usr/lib/systemd/systemd
