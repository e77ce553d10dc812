#!/bin/sh
# Compares sync-peer with syncthing, with rsync and unison over ssh, and with a local rsync, which alone does not encrypt. Every copy is
# compared with its source. ROWS selects among:
#
#   files  10,000 small files: the first copy, memory, one changed file, and a rename of their directory
#   large  one large file: the first copy, and one changed byte
#   text   the bytes on the wire for 23 MB of Python's library, as one file and as 10,000, with --compress
#   save   the time from saving a file until the other side has it
#   many   100,000 files: time and memory, also after they were renamed and deleted (only sync-peer)
#   once   `sync-peer once --with` and `rsync -a`, each from the command to its exit, with the login of ssh and the set-up of both sides.
#          Its parts can be named alone: once-files (10,000 new files, then no change), once-large, once-many (peak memory)
#   backup 100,000 files to a local directory: the first night, one without a change, one with a changed file, and a restore. Its peers are
#          `rsync -a`, the same with `sync -f` (rsync-sync), and restic
#   dirs   `once --with` for 200 and 2,000 directories, flat and nested, with the portable implementation and with Linux's. The portable
#          first run calls fsync for each entry, which flushes the disk only on Linux: BENCH_DIR=/dev/shm leaves that out
#
# The times include the scan of the source. In the other rows, all programs are connected before the files appear: ssh is already
# logged in. sync-peer and syncthing call fsync. rsync and unison do not; add rsync-fsync or rsync-local-sync to PROGRAMS to see its cost.
# sshd needs root.
# Environment: see lib.sh; ROWS (all); PROGRAMS (sync-peer rsync rsync-local unison syncthing); DIRS, of 100 small files each (100);
# MIB, the large file (1024); FILES, for `many`, `once-many` and `backup` (100000); FEW_DIRS, for `dirs` (200);
# BACKUPS, the programs of `backup` (all)
set -eu

name=sync.sh
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=benches/lib.sh
. "$root/benches/lib.sh"
need curl python3 ss
find_tools sync-peer
PATH=$NETBELT_BIN:$PATH
dirs=${DIRS:-100}
mib=${MIB:-1024}
files=${FILES:-100000}
helper=$root/benches/sync_files.py
watches=false
cd "$dir"

# Each program has two functions. `start_` serves the empty directory run/from, and `copy_` returns when run/to has the same files.
start_sync_peer() {
    for side in from to; do sync-peer init "run/$side" --folder bench >"run/$side.id" 2>>log; done
    sync-peer trust run/from "$(cat run/to.id)" -q
    sync-peer trust run/to "$(cat run/from.id)" -q
    if [ "$row" = text ]; then set -- --compress; fi
    spawn sync-peer run run/from --no-discovery --listen "127.0.0.1:$port" --ready-file run/ready "$@"
    await test -s run/ready
    spawn sync-peer run run/to --no-discovery --listen 127.0.0.1:0 --peer "127.0.0.1:$port"
    await copy_sync_peer
}
copy_sync_peer() { sync-peer wait run/from --timeout 1h; }

start_sshd_alone() {
    mkdir -p /run/sshd
    [ -f key ] || ssh-keygen -q -t ed25519 -N '' -f key
    # With another HOME, the login does not run the user's start-up files, and unison does not touch the user's archives.
    spawn /usr/sbin/sshd -D -e -f /dev/null -p "$port" -h "$dir/key" -o ListenAddress=127.0.0.1 -o AuthorizedKeysFile="$dir/key.pub" \
        -o StrictModes=no -o PidFile=none -o PasswordAuthentication=no -o KbdInteractiveAuthentication=no \
        -o SetEnv="HOME=$dir/run PATH=$dir/agents:$PATH"
    # AES-GCM is faster than ssh's default cipher on processors with AES instructions.
    printf '%s\n' "Port $port" "IdentityFile $dir/key" "UserKnownHostsFile $dir/known" 'StrictHostKeyChecking accept-new' \
        'Ciphers aes128-gcm@openssh.com' 'KexAlgorithms curve25519-sha256' 'ControlPath ssh-%p' >ssh_config
    await ssh -F ssh_config 127.0.0.1 true
}
start_sshd() {
    start_sshd_alone
    spawn ssh -F ssh_config -M -N 127.0.0.1
    await ssh -F ssh_config -O check 127.0.0.1
}
start_rsync() { start_sshd; }
copy_rsync() { rsync -a "$@" -e 'ssh -F ssh_config' "127.0.0.1:$dir/run/from/" run/to/; }
start_rsync_fsync() { start_sshd; }
copy_rsync_fsync() { copy_rsync --fsync; }
start_rsync_local() { :; }
copy_rsync_local() { rsync -a run/from/ run/to/; }
start_rsync_local_sync() { :; }
copy_rsync_local_sync() { copy_rsync_local && sync -f run/to; }
start_unison() { start_sshd; }
copy_unison() {
    UNISON=$dir/run/unison unison -batch -silent -times -sshargs "-F $dir/ssh_config" run/to "ssh://127.0.0.1/$dir/run/from"
}

# syncthing_config SIDE NUMBER: switches off everything that would contact another host, and the delay of 1 s before a download. The
# watcher waits 10 ms instead of 10 s.
syncthing_config() {
    cat <<END
<configuration version="37">
  <folder id="bench" path="$dir/run/$1" fsWatcherEnabled="$watches" fsWatcherDelayS="0.01">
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
for program in ${PROGRAMS:-sync-peer rsync rsync-local unison syncthing}; do
    case $program in
    sync-peer) ;;
    rsync | rsync-fsync) { has_program rsync && has_sshd && rsync --version | sed -n 1p; } || continue ;;
    rsync-local | rsync-local-sync) has_program rsync || continue ;;
    unison) { has_program unison && has_sshd && unison -version; } || continue ;;
    syncthing) has_syncthing || continue ;;
    *) fail "unknown program in PROGRAMS: $program" ;;
    esac
    programs="$programs $program"
done

is_server() { [ "$program" = sync-peer ] || [ "$program" = syncthing ]; }
copy() { "copy_$function" >>log 2>&1 || fail "$program: $(tail -n 3 log)"; }
seconds() { echo $(($(now_ms) - began)) | awk '{ print $1 / 1000 }'; }
# Prints the bytes that the open connections of the servers have carried, in both directions.
wire_bytes() {
    ss -Htin state established "( sport = :$port or sport = :$((port + 1)) )" | tr ' ' '\n' |
        awk -F : '/^bytes_(acked|received):/ { sum += $2 } END { printf "%.0f\n", sum }'
}
# timed ROW COMMAND...: records the duration of a change and its copy, and checks the result.
timed() {
    label=$1
    shift
    sync # otherwise a program that calls fsync would pay for its predecessor's writes
    bytes=$(wire_bytes) began=$(now_ms)
    "$@"
    copy
    record "$label: seconds" "$program" "$(seconds)"
    diff -rq -x .sync -x .stfolder run/from run/to >&2 || fail "$program made a wrong copy"
}
record_bytes() {
    case $program in rsync-local*) return ;; esac
    record "$label: KB on the wire" "$program" $((($(wire_bytes) - bytes) / 1000))
}
# record_memory ROW: records the largest of the server processes. syncthing works in a child process.
record_memory() {
    is_server || return 0
    for field in VmRSS VmHWM; do
        record "$1: MiB ($field)" "$program" "$(
            for pid in $pids; do echo "$pid"; pgrep -P "$pid" || true; done | while read -r pid; do cat "/proc/$pid/status"; done |
                awk -v field="$field:" '$1 == field && $2 > most { most = $2 } END { print most / 1024 }'
        )"
    done
}
# measure FUNCTION [PROGRAM...]: runs FUNCTION in each round for each program, or for those among the named ones.
measure() {
    steps=$1
    shift
    for round in $(seq "$rounds"); do
        # shellcheck disable=SC2086  # one word for each program
        for program in $(in_order "$round" $programs); do
            case " ${*:-$program} " in *" $program "*) ;; *) continue ;; esac
            function=$(echo "$program" | tr - _)
            mkdir -p run/from run/to
            "start_$function"
            "$steps"
            stop_all
            [ ! -d run/from/data ] || mv run/from/data .
            # Small files stay until the end, because ext4 creates files more slowly after many deletions.
            find run -type f -size +10M -delete
            mv run "done-$port"
        done
    done
    [ ! -d data ] || mv data "data-$port"
}
first_copy() {
    # rsync and unison would miss a change within the second of the previous one, and sync-peer reads a new file twice.
    if [ -n "$(find data -type f -mmin -10 -print -exec touch -d yesterday {} +)" ]; then sleep 2; fi
    find data -type f -exec cat {} + >/dev/null # each program finds the source in the cache
    timed "$1, first copy" mv data run/from/
}

change_file() { now_ms >run/from/data/0/0; }
small_files() {
    first_copy "${dirs}00 files"
    record_memory "${dirs}00 files"
    timed "${dirs}00 files, one changed" change_file
    [ "$program" = sync-peer ] || return 0
    timed "${dirs}00 files, directory renamed" mv run/from/data run/from/renamed
    mv run/from/renamed data
}
change_byte() { dd if=byte of=run/from/data/large bs=1 seek="$offset" conv=notrunc status=none; }
large_file() {
    first_copy "$mib MiB"
    offset=$(shuf -n 1 -i "0-$((mib * 1048576 - 1))")
    dd if=run/from/data/large bs=1 skip="$offset" count=1 status=none | LC_ALL=C tr '\000-\377' '\001-\377\000' >byte
    timed "$mib MiB, one byte changed" change_byte
    record_bytes
}
text_files() {
    first_copy "23 MB of text in $parts"
    record_bytes
}
save_files() { record 'from saving to seeing: ms' "$program" "$(cd run && python3 "$helper" save)"; }
# restart ROW: starts each side alone, and records the time until it is ready, and its memory after the first scan.
restart() {
    for side in from to; do
        stop_all
        rm -f run/ready
        began=$(now_ms)
        spawn sync-peer run "run/$side" --no-discovery --listen 127.0.0.1:0 --ready-file run/ready
        until [ -s run/ready ]; do
            kill -0 $! || fail "$(tail -n 3 log)"
            sleep 0.01
        done
        record "$1, start of '$side': seconds" "$program" "$(seconds)"
        sleep 1
        record_memory "$1, start of '$side'"
    done
}
# Lets the peers flush, and release memory.
rest_peers() { sleep $((4 + files / 50000)); }
many_files() {
    [ -d data ] || python3 "$helper" make data "$files"
    first_copy "$files files"
    rest_peers
    record_memory "$files files"
    timed "$files files, directory renamed" mv run/from/data run/from/renamed
    mv run/from/renamed data
    sync-peer wait run/from --timeout 1h --yes-delete="$files" >>log 2>&1
    [ -z "$(ls run/to)" ] || fail "the files were not deleted"
    rest_peers
    record_memory "$files files renamed and deleted"
    restart "$files files renamed and deleted"
}

# measure_once FUNCTION [PROGRAM]: runs FUNCTION in each round for sync-peer and rsync, which copy `data` to run/to through a new login.
measure_once() {
    program=once
    if ! has_program rsync || ! has_sshd; then
        rm -r data
        return
    fi
    mkdir -p client
    printf '#!/bin/sh\nexec "%s" -F "%s/ssh_config" "$@"\n' "$(command -v ssh)" "$dir" >client/ssh
    chmod +x client/ssh
    find data -type f -exec touch -d yesterday {} +
    sleep 2 # sync-peer reads a new file twice
    for round in $(seq "$rounds"); do
        for program in $(in_order "$round" sync-peer rsync ${2:+"$2"}); do
            mkdir run
            start_sshd_alone
            find data -type f -exec cat {} + >/dev/null
            "$1"
            diff -rq -x .sync data run/to >&2 || fail "$program made a wrong copy"
            stop_all
            [ ! -d data/.sync ] || mv data/.sync run/
            find run -type f -size +10M -delete
            mv run "done-$port"
        done
    done
    mv data "data-$port"
}
# copy_once [WRAPPER...]
copy_once() {
    case $program in
    rsync) set -- "$@" rsync -a data/ "127.0.0.1:$dir/run/to/" ;;
    ssh-alone) set -- "$@" sh -c "ssh 127.0.0.1 'mkdir ~/to && cat >~/to/large' <data/large" ;;
    *) set -- "$@" sync-peer once data --with "127.0.0.1:$dir/run/to" ;;
    esac
    PATH=$dir/client:$PATH "$@" >>log 2>&1 || fail "$program: $(tail -n 3 log)"
}
timed_once() {
    sync
    began=$(now_ms)
    copy_once
    record "once, $1: seconds" "$program" "$(seconds)"
}
once_files() {
    timed_once "${dirs}00 new files"
    sleep 2
    # sync-peer reads the files again that it has written within the last 2 s of its previous run.
    timed_once "${dirs}00 files, first run without a change"
    timed_once "${dirs}00 files, nothing changed"
}
once_large() { timed_once "$mib MiB"; }
once_many() {
    mkdir agents
    printf '#!/bin/sh\nexec python3 "%s" peak "%s/run/remote" "%s" "$@"\n' "$helper" "$dir" "$(command -v "$program")" >"agents/$program"
    chmod +x "agents/$program"
    for label in "$files new files" "$files files, nothing changed"; do
        copy_once python3 "$helper" peak run/local
        for side in local remote; do record "once, $label: peak MiB, $side" "$program" "$(cat "run/$side")"; done
    done
    rm -r agents
}

# cost COMMAND...: sets `wall` and `cpu` in seconds, and `peak` in MiB.
cost() {
    sync
    python3 "$helper" cost "$@" >cost.txt 2>>log || fail "$program: $(tail -n 3 log)"
    read -r wall cpu peak <cost.txt
}
back_up() {
    case $program in
    rsync) cost rsync -a data/ run/rsync/ ;;
    rsync-sync) cost sh -c 'rsync -a data/ run/rsync-sync/ && sync -f run' ;;
    restic) cost restic backup data ;;
    *) cost "$(executable "$program")" once data --with "run/$program" --send-only ;;
    esac
}
restore() {
    case $program in
    rsync) cost rsync -a run/rsync/ run/restored/ ;;
    rsync-sync) cost sh -c 'rsync -a run/rsync-sync/ run/restored/ && sync -f run' ;;
    restic) mkdir run/restored && cost restic restore latest:data --target run/restored ;;
    *) cost "$(executable "$program")" restore run/restored . --with "run/$program" ;;
    esac
    [ -z "$(rsync -ainOc --delete --exclude /.sync data/ run/restored/)" ] || fail "$program made a wrong copy"
    rm -r run/restored
}
# night ROW [FUNCTION]
night() {
    # shellcheck disable=SC2086  # one word for each program
    for program in $(in_order "$round" $of_backups); do
        "${2:-back_up}"
        record "backup of $files files, $1: seconds" "$program" "$wall"
        record "backup of $files files, $1: processor seconds" "$program" "$cpu"
        record "backup of $files files, $1: peak MiB" "$program" "$peak"
    done
}
backups() {
    has_program rsync || return 0
    mkdir run
    export XDG_STATE_HOME="$dir/run/state" XDG_CACHE_HOME="$dir/run/cache" RESTIC_REPOSITORY="$dir/run/restic" RESTIC_PASSWORD=bench
    of_backups=${BACKUPS:-$(builds sync-peer) rsync rsync-sync $(! has_program restic >&2 || echo restic)}
    case $of_backups in *restic*) restic version && restic init >>log ;; esac
    python3 "$helper" make data "$files"
    sleep 2 # sync-peer reads a new file twice
    round=1
    night 'the first night'
    for program in $of_backups; do back_up; done
    for round in $(seq "$rounds"); do
        night 'nothing changed'
        now_ms >>data/many/0
        sleep 2 # sync-peer reads a new file twice
        night 'one changed'
        night restore restore
    done
    chmod 700 data # a backup is closed to other users
    [ -z "$(rsync -ainO --delete --exclude /.sync data/ run/sync-peer/)" ] || fail "sync-peer made a wrong copy"
    mv data run/
    mv run done-backup
}

# copy_directories ROW: copies the few and the many directories of `shape` with `program`.
copy_directories() {
    for count in "$few" "${few}0"; do
        before=${cpu:-}
        if [ "$program" = portable ]; then switch=NETBELT_PORTABLE=1; else switch=-uNETBELT_PORTABLE; fi
        cost env "$switch" sync-peer once "run/$shape-$count" --with "$copies/$count"
    done
    record "$count $shape directories, $1: seconds" "$program" "$wall"
    record "$count $shape directories, $1: processor seconds" "$program" "$cpu"
    record "$count $shape directories, $1: times the processor time of $few" "$program" "$(awk "BEGIN { print $cpu / $before }")"
}
directories() {
    few=${FEW_DIRS:-200}
    for shape in flat nested; do
        for count in "$few" "${few}0"; do python3 "$helper" directories "run/$shape-$count" "$shape" "$count"; done
        sleep 2 # sync-peer reads a new file twice
        for round in $(seq "$rounds"); do
            for program in $(in_order "$round" portable linux); do
                copies=run/$shape-$program-$round
                mkdir "$copies"
                copy_directories 'first run'
                copy_directories 'nothing changed'
                for count in "$few" "${few}0"; do
                    diff -rq -x .sync "run/$shape-$count" "$copies/$count" >&2 || fail "$program made a wrong copy"
                    mv "run/$shape-$count/.sync" "$copies/sync-$count"
                done
            done
        done
    done
    mv run done-dirs
}

for row in $(echo " ${ROWS:-files large text save many once backup dirs} " | sed 's/ once / once-files once-large once-many /'); do
    case $row in
    files)
        python3 "$helper" random data "$dirs"
        measure small_files
        ;;
    large)
        mkdir data
        head -c "${mib}M" /dev/urandom >data/large
        measure large_file
        ;;
    text)
        for parts in '1 file' '10000 files'; do
            python3 "$helper" text data "${parts% *}"
            measure text_files sync-peer
        done
        ;;
    save)
        watches=true
        measure save_files sync-peer syncthing
        watches=false
        ;;
    many) measure many_files sync-peer ;;
    backup) backups ;;
    dirs) directories ;;
    once-files)
        python3 "$helper" random data "$dirs"
        measure_once once_files
        ;;
    once-large)
        mkdir data
        head -c "${mib}M" /dev/urandom >data/large
        measure_once once_large ssh-alone
        ;;
    once-many)
        python3 "$helper" make data "$files"
        measure_once once_many
        ;;
    *) fail "unknown row in ROWS: $row" ;;
    esac
done
report
