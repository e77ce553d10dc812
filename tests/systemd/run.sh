#!/bin/sh
# Tests the units under a real systemd: run.sh DIR [PART...], where DIR has the packages of scripts/release.sh.
#
# Each part of checks.sh gets a new machine: systemd in its own namespaces, with an overlay on /usr, empty /etc and /var, and none of the
# host's units. The part of production.sh gets three.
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
[ $# -gt 0 ] || set -- production runbook worker sync journal upgrade_deb upgrade_tar upgrade_installer upgrade_disk upgrade_private
export USR="${USR:-/usr}"

namespaces='--mount --net --pid --ipc --uts --fork --kill-child'
hierarchy=$(findmnt --noheadings --first-only --types cgroup2 --output TARGET) || hierarchy=''
cgroup=$hierarchy$(sed -n 's/^0:://p' /proc/self/cgroup)/netbelt-test-$$
# shellcheck disable=SC2086  # the options are words
if [ -z "$hierarchy" ] || ! {
    ls "$USR/lib/systemd/systemd" "$USR/bin/dbus-daemon" "$USR/bin/dpkg" "$USR/sbin/nats-server" "$USR/sbin/nginx" "$USR/bin/prometheus" &&
        unshare $namespaces true && mkdir "$cgroup"
} >/dev/null 2>&1; then
    echo "SKIPPED tests/systemd/run.sh: needs root, cgroup2, systemd, dbus-daemon, dpkg, nats-server, nginx and prometheus" >&2
    exit
fi

work=$(mktemp -d)
machines=''
power_off() {
    for machine in $machines; do { kill -KILL "$machine" && wait "$machine"; } 2>/dev/null || true; done
    machines=''
    [ ! -d "$cgroup" ] || eventually find "$cgroup" -depth -type d -exec rmdir {} +
}
remove_all() { power_off && rm -r "$work"; }
end_with remove_all
mkdir "$work/root" "$work/shared"
# These take the number of a machine, and print the process ID of its unshare and of its systemd.
machine() { echo "$machines" | cut -d ' ' -f "$1"; }
init() { pgrep --parent "$(machine "$1")" --exact systemd; }
# on NUMBER COMMAND...
on() {
    target=$(init "$1") && shift &&
        timeout --foreground 10m nsenter --target "$target" --all env -i PATH=/usr/local/bin:/usr/bin:/usr/sbin "$@"
}
boot() {
    mkdir -p "$cgroup/$1"
    # shellcheck disable=SC2086
    unshare $namespaces "$root/tests/systemd/boot.sh" "$work/root" "$cgroup/$1" "$root" "$packages" "$work/shared" &
    machines="$machines$! "
    eventually on "$1" systemctl is-active default.target || fail "systemd boots"
}
# shellcheck source=tests/systemd/production.sh
. "$root/tests/systemd/production.sh"

for part; do
    step "$part"
    boot 1
    if [ "$part" = production ]; then
        production
    else
        on 1 /source/tests/systemd/checks.sh "$part" </dev/null || { on 1 journalctl --no-pager --lines 30; fail "$part"; }
    fi
    power_off
done
