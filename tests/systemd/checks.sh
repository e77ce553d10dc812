#!/bin/sh
# The checks of run.sh, which run on the machine of boot.sh: checks.sh PART
# shellcheck disable=SC2317  # the parts are called by name
set -eu
name=systemd-$1
root=/source
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
grep -qz container=netbelt-test /proc/1/environ || fail "this script changes its machine: use run.sh"
cd /root
mkdir /etc/netbelt
deb=/packages/netbelt_$(version)_$(dpkg --print-architecture).deb
archive=/packages/netbelt-$(version)-$(uname -m)-linux.tar.gz
nodes='raft-node replica-node bully-elect dht-node'

install_deb() { dpkg --force-depends --install "$1"; }
unpack() { mkdir -p new && tar -xzf "$archive" -C new --strip-components 1; }
# from_manual FIRST LAST: runs the commands of the manual between the lines that match these patterns.
from_manual() {
    commands=$(sed -n "/^    .*$1/,/$2/p" "$root/docs/install.md" "$root/docs/operation.md" "$root/docs/recovery.md" |
        sed "s/sudo //g; s|netbelt-[^ ]*tar.gz|$archive|")
    bash -ec "${commands:-false}"
}
ctl() { raft-ctl --nodes 127.0.0.1:7001 --key-file /etc/netbelt/belt.key --timeout 30s "$@"; }
# prints TEXT COMMAND...
prints() { [ "$(shift && "$@")" = "$1" ]; }
# has UNIT PROPERTY VALUE
has() { prints "$3" systemctl show --value --property "$2" "$1"; }
# logs PRIORITY UNIT PATTERN
logs() { journalctl --output cat --priority "$1" --unit "$2" | grep -q "$3"; }
# drop_in UNIT LINE...
drop_in() {
    mkdir -p "/etc/systemd/system/$1.service.d"
    (shift && printf '%s\n' '[Service]' "$@") >"/etc/systemd/system/$1.service.d/test.conf"
    systemctl daemon-reload
}

configure_nodes() {
    raft-node keygen --out /etc/netbelt/belt.key >/dev/null
    printf '%s\n' NODE_ID=n1 LISTEN=127.0.0.1:7001 >/etc/netbelt/raft-node.env
    printf '%s\n' NODE_ID=n1 LISTEN=127.0.0.1:7002 >/etc/netbelt/replica-node.env
    printf '%s\n' NODE_ID=1 LISTEN=127.0.0.1:7003 'ARGUMENTS=--quorum -- sleep infinity' >/etc/netbelt/bully-elect.env
    echo 'ARGUMENTS=--listen 127.0.0.1:7004' >/etc/netbelt/dht-node.env
}
start_store() { systemctl start raft-node && ctl set colour green; }
serves_value() { systemctl start raft-node && prints green ctl get colour; }
is_empty() { systemctl start raft-node && { ! ctl get colour && ctl set shape round; }; }

part_runbook() {
    check "the .deb installs" install_deb "$deb"
    configure_nodes
    drop_in raft-node StartLimitInterval=0
    check "raft-node takes a write" start_store
    check "and a backup" ctl snapshot --out today.backup
    systemctl stop raft-node
    tar -cf data.tar -C /var/lib raft-node
    check "tar archives its data" tar -tf data.tar raft-node/netbelt.json
    mv /var/lib/raft-node moved
    check "the node is empty after its directory was moved away" is_empty
    systemctl stop raft-node
    check "systemctl clean works" systemctl clean --what=state raft-node
    check "and deletes the data" eventually test ! -e /var/lib/raft-node
    mkdir /var/lib/raft-node
    mount -t tmpfs -o mode=755 disk /var/lib/raft-node
    check "the runbook restores to a disk that is mounted there" from_manual 'systemd-run --pipe' 'today.backup'
    check "which only its user can read" prints 700 stat -c %a /var/lib/raft-node
    check "the node serves the backup" serves_value
    raft-node --id n2 --listen 127.0.0.1:7005 --join 127.0.0.1:7001 --key-file /etc/netbelt/belt.key >/dev/null 2>&1 &
    has_two_voters() { [ "$(ctl members --json | grep -c '"voter":true')" = 2 ]; }
    check "a second member joins" eventually has_two_voters
    kill -KILL $!
    systemctl stop raft-node
    check "the runbook forces a new cluster" from_manual '--unit force' force-new-cluster
    check "which has the data" serves_value
    systemctl stop raft-node
    check "the runbook clears the disk" from_manual 'mkdir -m 700' '^$'
    check "so the node is empty" is_empty
    check "the package purges" dpkg --purge netbelt
    check "that stops the node" has raft-node ActiveState inactive
    check "and keeps its data and its user" prints netbelt-raft stat -c %U /var/lib/raft-node/netbelt.json
}

part_worker() {
    check "the .deb installs" install_deb "$deb"
    nats-server -js -a 127.0.0.1 -sd queue >/dev/null 2>&1 &
    check "the queue starts" eventually tcp-echo probe 127.0.0.1:4222
    cat >/etc/job <<'END'
for dir in . "$HOME" "$TMPDIR"; do cp "/usr/bin/$1" "$dir/program" && "$dir/program" || exit; done
END
    printf '%s\n' QUEUE=nats://127.0.0.1/build 'ARGUMENTS=-- sh /etc/job {}' >/etc/netbelt/worker-pool-build.env
    run_job() { worker-pool submit nats://127.0.0.1/build ::: "$1" && timeout 60 worker-pool results nats://127.0.0.1/build --follow; }
    check "a worker starts" systemctl start worker-pool@build
    check "with a dynamic user" has worker-pool@build DynamicUser yes
    check "a job runs the files that it has written" run_job true
    check "another job fails" not run_job false
    check "which is a warning" eventually logs warning worker-pool@build '^worker-pool: job .*(false)'
    check "unlike the ready line" logs info..info worker-pool@build 'ready on'
}

as_ada() { setpriv --reuid ada --regid ada --clear-groups env HOME=/home/ada XDG_RUNTIME_DIR=/run/ada "$@"; }
sync_unit() { echo "sync-peer@$(systemd-escape --path "/home/ada/$1")"; }
# waits_minutes COMMAND...: succeeds if this `systemctl show` prints a unit that waits minutes for its restart after exit code 3.
waits_minutes() { [ "$("$@" | grep -cxE 'SubState=auto-restart|ExecMainStatus=3|RestartUSec=[0-9]+min')" = 3 ]; }

part_sync() {
    check "the .deb installs" install_deb "$deb"
    systemd-run --quiet --uid ada -p Type=notify -p Delegate=yes -p RuntimeDirectory=ada -E XDG_RUNTIME_DIR=/run/ada \
        /usr/lib/systemd/systemd --user
    cd /home/ada
    settings=.config/netbelt/sync-peer
    as_ada mkdir -p notes 'private/my-notes 2' remote $settings/home/ada/private
    as_ada touch notes/public 'private/my-notes 2/secret'
    echo 'ARGUMENTS=--with /home/ada/shared' >$settings.env
    echo 'ARGUMENTS=--with /home/ada/own' >"$settings/home/ada/private/my-notes 2.env"
    for dir in notes 'private/my-notes 2'; do
        as_ada sync-peer init "$dir" >/dev/null
        check "the user unit starts for $dir" as_ada systemctl --user start "$(sync_unit "$dir")"
    done
    check "an instance without its own settings has the shared ones" eventually test -e shared/public
    check "its own settings replace them" eventually test -e own/secret

    install -D /dev/stdin /usr/local/bin/ssh <<'END'
#!/bin/sh
echo 'ada@server: Permission denied (publickey).' >&2
exit 255
END
    as_ada sync-peer init remote >/dev/null
    echo 'ARGUMENTS=--with server:notes' >$settings/home/ada/remote.env
    echo 'ARGUMENTS=/home/ada/remote --with server:notes' >/etc/netbelt/sync-peer-ada.env
    as_ada systemctl --user start --no-block "$(sync_unit remote)"
    check "the user unit waits after a refused login" eventually waits_minutes as_ada systemctl --user show "$(sync_unit remote)"
    systemctl start --no-block sync-peer@ada
    check "and so does the system unit" eventually waits_minutes systemctl show sync-peer@ada
    check "the refusal is an error in the journal" eventually logs err sync-peer@ada '^sync-peer: .*Permission denied'
}

part_journal() {
    check "the .deb installs" install_deb "$deb"
    configure_nodes
    echo 'ARGUMENTS=--listen 0.0.0.0:7004' >/etc/netbelt/dht-node.env
    systemctl start dht-node raft-node
    check "a warning has its priority" eventually logs warning..warning dht-node 'WARN other machines can reach'
    check "and so has information" eventually logs info..info raft-node ' INFO '
    echo 'ARGUMENTS=--no-such-option' >/etc/netbelt/dht-node.env
    systemctl restart --no-block dht-node
    check "each line of a usage error is an error" eventually logs err dht-node '^Usage:'
    systemd-run --quiet sh -c 'exec dht-node --listen 0.0.0.0:7006 2>/root/log'
    check "a service's redirected log has no prefix" eventually grep '^[0-9].* WARN other machines can reach' log
}

# stage_old DIR PREFIX: writes an installation with the units of 0.4.0 to DIR/PREFIX.
stage_old() {
    unpack
    mkdir -p "$1$2/lib/systemd/system"
    cp -a new/bin "$1$2"
    [ ! -e /old/netbelt ] || cp /old/netbelt "$1$2/bin"
    for unit in "$root"/tests/systemd/0.4.0/*; do sed "s|/usr/local|$2|" "$unit" >"$1$2/lib/systemd/system/${unit##*/}"; done
}
# systemd 257 gives a dynamic user another kind of private /tmp, which only PrivateTmpEx shows.
hardening() {
    # shellcheck disable=SC2086  # the units are words
    systemctl show $nodes worker-pool@build | grep -v ^PrivateTmpEx |
        grep -E '^(Capability|Device|LockPers|MemoryDeny|NoNew|Private|Protect|Read.*Paths|RemoveIPC|Restrict|StateDir|SystemCall|UMask)'
}

# upgrade running|stopped COMMAND...: fills the old nodes with data, and upgrades them with COMMAND.
# shellcheck disable=SC2086
upgrade() {
    configure_nodes
    systemctl daemon-reload
    check "the units of 0.4.0 start" systemctl start $nodes
    check "with their data behind a link" test -L /var/lib/raft-node
    check "raft-node takes a write" start_store
    address=$(dht-put --bootstrap 127.0.0.1:7004 --immutable green 2>/dev/null) || fail "dht-node takes a value"
    identities=$(grep -o '"incarnation": *[^,]*' /var/lib/*/netbelt.json)
    hardening >before
    [ "$1" = running ] || systemctl stop $nodes
    processes=$(systemctl show --property MainPID $nodes)
    shift
    check "the new release installs" "$@"
    check "without starting or stopping a node" prints "$processes" systemctl show --property MainPID $nodes
    check "starting raft-node is harmless, even if it runs" systemctl start raft-node
    check "and does not give its directory to root" not prints 0 stat -L -c %u /var/lib/raft-node
    # The loader creates a file there for each process of root that gets these settings.
    mkdir -m 700 /run/loaded
    printf '%s\n' LD_DEBUG=libs LD_DEBUG_OUTPUT=/run/loaded/by | tee -a /etc/netbelt/*.env >/dev/null
    check "the new units start" systemctl restart $nodes
    check "no process of root gets their settings" rmdir /run/loaded
    for unit in $nodes; do
        check "$unit has a directory and a lasting user" prints "directory 700 netbelt-${unit%-*}" stat -c '%F %a %U' "/var/lib/$unit"
    done
    check "the nodes keep their identities" prints "$identities" grep -o '"incarnation": *[^,]*' /var/lib/*/netbelt.json
    check "raft-node keeps its data, address and key" serves_value
    check "and takes a write" ctl set shape round
    check "dht-node keeps its value" prints green dht-get --bootstrap 127.0.0.1:7004 "$address"
    check "bully-elect runs its command" eventually pgrep --uid netbelt-bully --exact sleep
    hardening | diff before - || fail "the hardening is the same"
    pass "the hardening is the same"
}

part_upgrade_deb() {
    stage_old old /usr
    mkdir old/DEBIAN
    dpkg-deb --field "$deb" | sed 's/^Version: .*/Version: 0.4.0/' >old/DEBIAN/control
    dpkg-deb -Znone --build old old.deb >/dev/null
    check "the old .deb installs" install_deb old.deb
    upgrade running install_deb "$deb"
}

part_upgrade_tar() {
    stage_old '' /usr/local
    upgrade stopped from_manual 'tar -xzf' '^$'
}

part_upgrade_installer() {
    stage_old '' /usr/local
    mkdir -p /usr/local/share/netbelt
    find /usr/local ! -type d -printf '/%P\n' >list
    mv list /usr/local/share/netbelt/installed.txt
    run_installer() { NETBELT_BIN=$PWD/new/bin "$root/scripts/install.sh" && systemctl daemon-reload; }
    upgrade running run_installer
}

# upgrade_on_disk DIR: upgrades a running raft-node with a disk at DIR, from where systemd cannot move the data.
upgrade_on_disk() {
    stage_old '' /usr/local
    configure_nodes
    install -d -m 700 /var/lib/private "$1"
    mount -t tmpfs -o mode=700 disk "$1"
    drop_in raft-node StartLimitInterval=0
    check "the old unit writes to its disk" start_store
    check "the new release installs" from_manual 'tar -xzf' '^$'
    systemctl kill --signal KILL raft-node
    check "the automatic restart fails with a reason" eventually logs err netbelt-data@raft-node 'may still hold the data'
    check "a manual start fails too" not systemctl start raft-node
    check "neither creates an empty directory" test ! -e /var/lib/raft-node
    systemctl stop raft-node
}

part_upgrade_disk() {
    upgrade_on_disk /var/lib/private/raft-node
    drop_in raft-node StartLimitInterval=0 DynamicUser=yes User=
    check "a drop-in returns to the dynamic user" serves_value
    drop_in raft-node StartLimitInterval=0
    check "without it, the node fails again" not systemctl restart raft-node
    systemctl stop raft-node
    mkdir /var/lib/raft-node
    check "also with an empty mount point" not systemctl start raft-node
    mount --bind /var/lib/private/raft-node /var/lib/raft-node
    umount /var/lib/private/raft-node
    rmdir /var/lib/private/raft-node
    check "with the disk in the new place, the node has its data" serves_value
    check "and owns it" prints netbelt-raft stat -c %U /var/lib/raft-node/netbelt.json
}

part_upgrade_private() {
    upgrade_on_disk /var/lib/private
    mv -T /var/lib/private/raft-node /var/lib/raft-node
    echo ARGUMENTS=--moved >>/etc/netbelt/raft-node.env
    check "after the upgrade steps, the node has its data" serves_value
    check "and owns it" prints netbelt-raft stat -c %U /var/lib/raft-node/netbelt.json
}

"part_$1"
verdict
