#!/bin/sh
# Compares sync-peer with syncthing, and with rsync and unison over ssh. All four encrypt. Measures the first copy of 10,000 small files and
# of one large file, and the time for one small change to each. Every copy is compared with its source.
#
# The times include the scan of the source. sync-peer and syncthing are connected before the files appear, and call fsync. rsync and
# unison log in each time, and do not call fsync; add rsync-fsync to PROGRAMS to see its cost. The private sshd needs root.
# Environment: see lib.sh; PROGRAMS (sync-peer rsync unison syncthing); DIRS, of 100 small files each (100); MIB, the large file (512)
set -eu

name=sync.sh
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=benches/lib.sh
. "$root/benches/lib.sh"
need curl python3
find_tools sync-peer
PATH=$NETBELT_BIN:$PATH
dirs=${DIRS:-100}
mib=${MIB:-512}
cd "$dir"

# Each program has two functions. `start_` serves the empty directory run/from, and `copy_` returns when run/to has the same files.
start_sync_peer() {
    for side in from to; do sync-peer init "run/$side" --folder bench >"run/$side.id" 2>>log; done
    sync-peer trust run/from "$(cat run/to.id)" -q
    sync-peer trust run/to "$(cat run/from.id)" -q
    spawn sync-peer run run/from --no-discovery --listen "127.0.0.1:$port" --ready-file run/ready
    await test -s run/ready
    spawn sync-peer run run/to --no-discovery --listen 127.0.0.1:0 --peer "127.0.0.1:$port"
    await copy_sync_peer
}
copy_sync_peer() { sync-peer wait run/from --timeout 10m; }

start_sshd() {
    mkdir -p /run/sshd
    [ -f key ] || ssh-keygen -q -t ed25519 -N '' -f key
    # With another HOME, the login does not run the user's start-up files, and unison does not touch the user's archives.
    spawn /usr/sbin/sshd -D -e -f /dev/null -p "$port" -h "$dir/key" -o ListenAddress=127.0.0.1 -o AuthorizedKeysFile="$dir/key.pub" \
        -o StrictModes=no -o PidFile=none -o PasswordAuthentication=no -o KbdInteractiveAuthentication=no \
        -o SetEnv="HOME=$dir/run"
    # AES-GCM is faster than ssh's default cipher on processors with AES instructions.
    printf '%s\n' "Port $port" "IdentityFile $dir/key" "UserKnownHostsFile $dir/known" 'StrictHostKeyChecking accept-new' \
        'Ciphers aes128-gcm@openssh.com' 'KexAlgorithms curve25519-sha256' >ssh_config
    await ssh -F ssh_config 127.0.0.1 true
}
start_rsync() { start_sshd; }
copy_rsync() { rsync -a "$@" -e 'ssh -F ssh_config' "127.0.0.1:$dir/run/from/" run/to/; }
start_rsync_fsync() { start_sshd; }
copy_rsync_fsync() { copy_rsync --fsync; }
start_unison() { start_sshd; }
copy_unison() {
    UNISON=$dir/run/unison unison -batch -silent -times -sshargs "-F $dir/ssh_config" run/to "ssh://127.0.0.1/$dir/run/from"
}

# syncthing_config SIDE NUMBER: switches off everything that would contact another host, and the delay of 1 s before a download.
syncthing_config() {
    cat <<END
<configuration version="37">
  <folder id="bench" path="$dir/run/$1" fsWatcherEnabled="false">
    <device id="$from_id"/><device id="$to_id"/><pullerDelayS>0</pullerDelayS>
  </folder>
  <device id="$from_id"><address>tcp://127.0.0.1:$port</address></device>
  <device id="$to_id"><address>tcp://127.0.0.1:$((port + 1))</address></device>
  <gui enabled="true" tls="false"><address>127.0.0.1:$((port + 2 + $2))</address><apikey>$api_key</apikey></gui>
  <options>
    <listenAddress>tcp://127.0.0.1:$((port + $2))</listenAddress>
    <globalAnnounceEnabled>false</globalAnnounceEnabled><localAnnounceEnabled>false</localAnnounceEnabled>
    <relaysEnabled>false</relaysEnabled><natEnabled>false</natEnabled><stunKeepaliveStartS>0</stunKeepaliveStartS>
    <autoUpgradeIntervalH>0</autoUpgradeIntervalH><urAccepted>-1</urAccepted><crashReportingEnabled>false</crashReportingEnabled>
    <startBrowser>false</startBrowser><setLowPriority>false</setLowPriority>
  </options>
</configuration>
END
}
# rest NUMBER PATH [OPTION...]: calls the API of the source (0) or the destination (1).
rest() {
    url=http://127.0.0.1:$((port + 2 + $1))/rest/$2
    shift 2
    curl -sf -H "X-API-Key: $api_key" "$@" "$url"
}
is_connected() { rest "$1" system/connections | grep -q '"connected": true'; }
start_syncthing() {
    api_key=$(od -An -N16 -tx1 /dev/urandom | tr -d ' ')
    for side in from to; do syncthing generate --home "run/$side.home" --no-port-probing >>log 2>&1; done
    from_id=$(syncthing device-id --home run/from.home) to_id=$(syncthing device-id --home run/to.home)
    number=0
    for side in from to; do
        syncthing_config $side $number >"run/$side.home/config.xml"
        spawn syncthing serve --home "run/$side.home" --no-browser --no-upgrade --no-restart --no-port-probing
        await rest $number system/ping
        number=$((number + 1))
    done
    await is_connected 0
    await is_connected 1
}
status_field() { sed -n "s/^ *\"$1\": \([0-9]*\).*/\1/p"; }
# Each scanned or pulled item raises a side's sequence number by one.
has_pulled() {
    rest 1 'db/status?folder=bench' >run/status
    [ "$(status_field sequence <run/status)" -ge "$1" ] && [ "$(status_field needTotalItems <run/status)" = 0 ]
}
copy_syncthing() {
    rest 0 'db/scan?folder=bench' -X POST
    within 6000 has_pulled "$(rest 0 'db/status?folder=bench' | status_field sequence)"
}

has_sshd() {
    has_program ssh && has_program /usr/sbin/sshd || return 1
    [ "$(id -u)" = 0 ] || ! echo "skipped: $program, because sshd needs root"
}
has_syncthing() {
    has_program syncthing || return 1
    syncthing --version | grep -o '^syncthing v2[^ ]*' || ! echo 'skipped: syncthing, because it is not version 2'
}
programs=''
for program in ${PROGRAMS:-sync-peer rsync unison syncthing}; do
    case $program in
    sync-peer) ;;
    rsync | rsync-fsync) { has_program rsync && has_sshd && rsync --version | sed -n 1p; } || continue ;;
    unison) { has_program unison && has_sshd && unison -version; } || continue ;;
    syncthing) has_syncthing || continue ;;
    *) fail "unknown program in PROGRAMS: $program" ;;
    esac
    programs="$programs $program"
done

# timed ROW: records the duration of one copy, and checks the result.
timed() {
    began=$(now_ms)
    "copy_$function" >>log 2>&1 || fail "$program: $(tail -n 3 log)"
    record "$1: seconds" "$program" "$(echo $(($(now_ms) - began)) | awk '{ print $1 / 1000 }')"
    diff -rq run/from/data run/to/data >&2 || fail "$program made a wrong copy"
}
# measure ROW CHANGE: times each program for the first copy of the directory `data`, and after the command CHANGE.
measure() {
    for round in $(seq "$rounds"); do
        for program in $programs; do
            function=$(echo "$program" | tr - _)
            mkdir -p run/from run/to
            # rsync and unison would miss a change within the second of the previous one.
            find data -type f -mmin -10 -exec touch -d yesterday {} +
            "start_$function"
            sync # otherwise a program that calls fsync would pay for its predecessor's writes
            mv data run/from/
            timed "$1, first copy"
            sync
            "$2"
            timed "$1, one change"
            stop_all
            mv run/from/data .
            # Small files stay until the end, because ext4 creates files more slowly after many deletions.
            find run -type f -size +10M -delete
            mv run "done-$2-$program-$round"
        done
    done
}
change_file() { now_ms >run/from/data/0/0; }
change_bytes() { now_ms | dd of=run/from/data/large bs=1 seek=$((mib * 500000)) conv=notrunc status=none; }

python3 - "$dirs" <<'END'
import os, sys
for directory in range(int(sys.argv[1])):
    os.makedirs(f"data/{directory}")
    for file in range(100):
        with open(f"data/{directory}/{file}", "wb") as out:
            out.write(os.urandom(1000 + 37 * file))
END
measure "$((dirs * 100)) files" change_file
mv data small
mkdir data
head -c "${mib}M" /dev/urandom >data/large
measure "one file of $mib MiB" change_bytes
report
