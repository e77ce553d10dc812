#!/bin/sh
# Tests the units under a real systemd: run.sh DIR [PART...], where DIR has the packages of scripts/release.sh.
#
# Each part of checks.sh gets a new machine: systemd in its own namespaces, with an overlay on /usr, empty /etc and /var, and none of the
# host's units.
#
#   USR      the /usr of another system, such as one with a newer systemd
#   OLD_BIN  a directory with the 'netbelt' of 0.4.0 (default: the units of 0.4.0 run the new executable)
set -eu
name=systemd
root=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
packages=$(cd "${1:?usage: tests/systemd/run.sh DIR [PART...]}" && pwd)
shift
[ $# -gt 0 ] || set -- runbook elections worker sync journal upgrade_deb upgrade_tar upgrade_installer upgrade_disk upgrade_private
export USR="${USR:-/usr}"

namespaces='--mount --net --pid --ipc --uts --fork --kill-child'
hierarchy=$(findmnt --noheadings --first-only --types cgroup2 --output TARGET) || hierarchy=''
cgroup=$hierarchy$(sed -n 's/^0:://p' /proc/self/cgroup)/netbelt-test-$$
# shellcheck disable=SC2086  # the options are words
if [ -z "$hierarchy" ] || ! {
    ls "$USR/lib/systemd/systemd" "$USR/bin/dbus-daemon" "$USR/bin/dpkg" "$USR/sbin/nats-server" && unshare $namespaces true &&
        mkdir "$cgroup"
} >/dev/null 2>&1; then
    echo "SKIPPED tests/systemd/run.sh: needs root, cgroup2, systemd, dbus-daemon, dpkg and nats-server" >&2
    exit
fi

work=$(mktemp -d)
machine=''
power_off() {
    [ -z "$machine" ] || { kill -KILL "$machine" && wait "$machine"; } 2>/dev/null || true
    machine=''
    [ ! -d "$cgroup" ] || eventually find "$cgroup" -depth -type d -exec rmdir {} +
}
remove_all() { power_off && rmdir "$work"; }
end_with remove_all
has_booted() { init=$(pgrep --parent "$machine" --exact systemd) && inside systemctl is-active default.target; }
inside() { timeout --foreground 10m nsenter --target "$init" --all env -i PATH=/usr/local/bin:/usr/bin "$@"; }

for part; do
    step "$part"
    mkdir -p "$cgroup"
    # shellcheck disable=SC2086
    unshare $namespaces "$root/tests/systemd/boot.sh" "$work" "$cgroup" "$root" "$packages" &
    machine=$!
    eventually has_booted || fail "systemd boots"
    inside /source/tests/systemd/checks.sh "$part" </dev/null || { inside journalctl --no-pager --lines 30; fail "$part"; }
    power_off
done
