#!/bin/sh
# Writes a sample of a stored format into a directory next to this file: make.sh KIND BINARIES NAME
#
# KIND is one of the functions below. BINARIES is a directory with the tools of the release and its example replicated_counter.
# tests/cli/all_tools/stored_formats opens the samples. Never replace a sample: add one when a format changes.
#
#   NAME               KIND     build
#   raft-node-1        raft     7f6ea27, the last with data format 1
#   raft-node-2-early  raft     the parent of 106e255, between 7f6ea27 and 7e886a0; without log/reserve
#   raft-node-2        raft     7e886a0
#   raft-node-3        switched the first with data format 3
#   raft-node-3-alarms alarms   the first with etcd's alarms
#   raft-node-4        restored the first with data format 4
#   replica-node       replica  7e886a0
#   bully-elect        bully    7e886a0
#   sync-peer          peers    7e886a0
#   job-log            joblog   7e886a0
#   dht-node           state    7e886a0
#   dht-node           values   2eeec434
#   key-file           keys     2eeec434
#   etcd-3.5           foreign  etcd 3.5.16, from tests/etcd/install.sh
#   0.2.0/KIND         KIND     e34e3173
#   0.3.0/KIND         KIND     763a5c1a
#   0.4.0/KIND         KIND     3c86ff54; for backup, exfat, failing, founded and joined 384a211d, which has the same formats
#   0.5.0/KIND         KIND     f1877c33, except for the following
#   0.5.0/added        added    the first with etcd's `member add`
#   0.5.0/failing      failing  the first that stores a hash of the command
#   0.5.0/state        state    the first that stores the ids of contacts; only state.json
#   0.5.0/cache        cache    the same
#   0.5.0/runs         runs     the first whose backups store limits and runs
#   0.5.0/linked       linked   the same
#   0.5.0/named        named    the first with `netbelt etcdutl`
#   0.6.0/marked       marked   the first whose backups store the identity of their source, and mark a cut run
#   0.6.0/folder       folder   the first with the folder `member`
#   0.6.0/KIND         KIND     15898108, for the others
#   0.7.0/saved        saved    the first that saves etcd's format, and has the file `member/snap`
#   0.8.0/attributes   attributes   the first whose backups keep owners and hard links
#   0.8.0/closed       closed   the first whose backups are closed, date their last run, and name vanished files
#   0.8.0/insync       insync   the first whose dump marks all lines but the last; only dump.jsonl
#   0.8.0/rounds       rounds   de6d348d
#   0.8.0/nights       nights   0.8.0
#   0.9.0/values       values   the first that stores the lifetime of a DHT value
#   0.9.0/rounds       rounds   the first whose `raft-ctl once` records its recent rounds
#   0.9.0/acls         acls     the first whose backups keep the ACLs of NFS 4, and mark unread attributes; it has format 1
#   0.9.0/users        users    the first with data format 5
#   0.9.0/trees        trees    the first whose backups have format 2
set -eu
name=make.sh
root=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
[ $# = 3 ] || fail "usage: make.sh KIND BINARIES NAME"
PATH=$(cd "$2" && pwd):$PATH
sample=$root/tests/data/$3
mkdir -p "$sample"
work=$(mktemp -d)
cd "$work"
export XDG_DATA_HOME="$work" XDG_STATE_HOME="$work"
clean() {
    for file in *.ready; do [ ! -e "$file" ] || stop "${file%.ready}"; done
    rm -rf "$work"
}
end_with clean

# start NAME COMMAND...: starts a server, and waits for its ready file.
start() {
    ready=$1.ready
    shift
    "$@" -q --ready-file "$ready" >/dev/null &
    within 600 test -e "$ready"
}
# stop NAME [SIGNAL]
stop() {
    pid=$(jq .pid "$1.ready")
    kill "-${2:-TERM}" "$pid"
    wait "$pid" || within 600 not kill -0 "$pid"
    rm "$1.ready"
}
# pack DIRECTORY...: an archive keeps what git loses: modes, times and empty directories. It omits the zeros that pad a log.
pack() {
    find "$@" -type f -size +1M -exec sh -c 'cp -p --sparse=always "$1" sparse && mv sparse "$1"' sh {} \;
    tar --sparse --format=posix --owner=0 --group=0 --numeric-owner -czf "$sample/data.tar.gz" "$@"
}
http() { curl -sS --fail --noproxy '*' "$@"; }

# Sets, a delete, client sessions with their responses, membership changes, a snapshot, later log entries, and a backup.
raft() {
    nodes=127.0.0.1:21911
    rctl() { raft-ctl --nodes "$nodes" -q --timeout 60s "$@"; }
    # named CLIENT:SEQ METHOD PATH BODY
    named() { curl -sS --noproxy '*' -X "$2" "http://$nodes$3" -H "Idempotency-Key: $1" -d "$4"; }
    start n1 raft-node --id n1 --listen "$nodes" --data-dir n1 --snapshot-every 1GiB
    rctl set colour green
    rctl set fruit/apple 1
    rctl set fruit/pear 2
    rctl set empty ''
    named "shop-17;since=4:1" POST /kv '{"key":"order","value":"first"}'
    named "shop-17;since=4:2" POST /kv '{"key":"order","value":"second","if_value":"none"}' # the condition fails on purpose
    named "cafe:7" POST /kv '{"key":"tea","value":"grün ☕"}'
    start n2 raft-node --id n2 --listen 127.0.0.1:21912 --data-dir n2 --join "$nodes"
    # shellcheck disable=SC2317
    has_two_voters() { http "http://$nodes/members" | jq -e '[.members[] | select(.voter)] | length == 2'; }
    within 600 has_two_voters
    rctl del fruit/pear
    rctl snapshot # covers all writes above
    rctl set colour blue
    named "shop-17;since=4:3" DELETE /kv/empty ''
    rctl members remove n2
    rctl set tail 'the last write'
    raft-ctl --nodes "$nodes" list --json >"$sample/list.jsonl"
    rctl snapshot --out "$sample/whole.backup"
    stop n1
    pack n1
}

# Leases, transactions with sessions, a compaction and binary data, each in a snapshot and in the log after it. Also both
# kinds of backup, and the name that raft-ctl keeps for its retries.
switched() {
    nodes=127.0.0.1:21911
    rctl() { raft-ctl --nodes "$nodes" -q --timeout 60s "$@"; }
    start n1 raft-node --id n1 --listen "$nodes" --data-dir n1 --snapshot-every 1GiB
    for part in snapshot log; do
        rctl set "$part/old" 1
        rctl set "$part/leased" 2 --lease "$(rctl lease grant 50years)"
        rctl set "$part/ttl" 3 --ttl 50years
        rctl set "$(printf '%s/\377' $part)" "$(printf '\376')"
        http "http://$nodes/txn" -H "Idempotency-Key: $part:1" -o "$sample/$part.json" -d '{"if":[{"key":"'$part'/old","value":"1"}],
            "then":[{"delete":{"key":"'$part'/old","previous":true}},{"put":{"key":"'$part'/new","value":"4"}},{"get":{"prefix":""}}]}'
        [ $part = log ] || { http "http://$nodes/v3/kv/compaction" -d '{"revision":3}' && rctl snapshot; }
    done
    rctl list --json >"$sample/list.jsonl"
    rctl watch --after 1 --count 11 --previous --json >"$sample/changes.jsonl"
    rctl snapshot --out "$sample/whole.backup"
    http "http://$nodes/v3/maintenance/snapshot" -d {} | jq -r .result.blob | base64 -d >"$sample/etcd.backup"
    cp netbelt/raft-ctl/0 "$sample/client-name"
    stop n1
    pack n1
}

# A restore and a trimmed deletion in a snapshot, the same in the log after it, and a backup with leases.
restored() {
    nodes=127.0.0.1:21911
    rctl() { raft-ctl --nodes "$nodes" -q --timeout 60s "$@"; }
    start n1 raft-node --id n1 --listen "$nodes" --data-dir n1 --snapshot-every 1GiB --max-history 64KiB
    for part in snapshot log; do
        for value in 1 2; do rctl set "$part/twice" $value; done
        rctl set "$part/leased" 3 --lease "$(rctl lease grant 50years)"
        rctl set "$part/ttl" 4 --ttl 50years
        rctl snapshot --out "$sample/whole.backup"
        rctl del "$part/ttl"
        rctl set "$part/later" "$(printf %070000d 5)"
        rctl restore --force "$sample/whole.backup"
        [ $part = log ] || rctl snapshot
    done
    rctl list --json >"$sample/list.jsonl"
    stop n1
    pack n1
}

# Users in a snapshot and in the log after it, writes with a caller, a token, a credentials file, and both kinds of backup.
# Each password is the name of its user.
users() {
    export RAFT_NODES=127.0.0.1:21911 NETBELT_USER=root NETBELT_PASSWORD=root
    start n1 raft-node --id n1 --listen $RAFT_NODES --data-dir n1 --snapshot-every 1GiB
    echo root | raft-ctl --timeout 60s user add root --password-stdin
    raft-ctl user enable
    for part in snapshot log; do
        echo $part | raft-ctl user add $part --prefix $part/ --read-prefix shared/ --password-stdin --out $part.credentials
        raft-ctl --credentials $part.credentials set $part/a 1 --ttl 50years
        [ $part = log ] || raft-ctl snapshot
    done
    http "http://$RAFT_NODES/v3/auth/authenticate" -d '{"name":"log","password":"log"}' | jq -j .token >"$sample/token"
    cp snapshot.credentials "$sample"
    raft-ctl user list --json >"$sample/users.jsonl"
    raft-ctl list --json >"$sample/list.jsonl"
    raft-ctl snapshot --out "$sample/whole.backup"
    etcdctl --endpoints $RAFT_NODES --user root:root snapshot save "$sample/etcd.backup"
    stop n1
    pack n1
}

# The record of `raft-ctl once` after two rounds. The host's name is replaced. Needs root.
rounds() {
    export RAFT_NODES=127.0.0.1:21911
    start n1 raft-node --id n1 --listen $RAFT_NODES --data-dir n1
    for time in 12:00 12:10; do
        TZ=UTC unshare --uts sh -c 'hostname sample && exec "$@"' sh faketime -m --exclude-monotonic "2030-03-01 $time:01" \
            raft-ctl once job -- true
    done
    raft-ctl get once/job --raw >"$sample/record.json"
}

# A directory from `raft-node restore` that no node has opened yet. Its source is a dump with leases and a key that was written twice.
founded() {
    nodes=127.0.0.1:21911
    rctl() { raft-ctl --nodes "$nodes" -q --timeout 60s "$@"; }
    start old raft-node --id n1 --listen "$nodes" --data-dir old
    for value in 1 2; do rctl set twice $value; done
    rctl set leased 3 --lease "$(rctl lease grant 50years)"
    rctl set ttl 4 --ttl 50years
    rctl list --json >"$sample/list.jsonl"
    stop old
    raft-node dump --data-dir old --out "$sample/dump.backup"
    raft-node restore "$sample/dump.backup" --id n1 --data-dir n1
    pack n1
}

# A cluster from a backup, with one later write. n1 was restored, n3 has joined it, and n2 was restored but never started.
joined() {
    rctl() { raft-ctl --nodes 127.0.0.1:21911 -q --timeout 60s "$@"; }
    start old raft-node --id n1 --listen 127.0.0.1:21911 --data-dir old
    rctl set saved 1
    rctl snapshot --out whole.backup
    stop old
    for id in n1 n2; do raft-node restore whole.backup --id $id --data-dir $id; done
    start n1 raft-node --id n1 --listen 127.0.0.1:21911 --data-dir n1 --peer n2=127.0.0.1:21912 --peer n3=127.0.0.1:21913 \
        --peers-have-no-data
    start n3 raft-node --id n3 --listen 127.0.0.1:21913 --data-dir n3 --join 127.0.0.1:21911
    rctl set later 2
    rctl list --json >"$sample/list.jsonl"
    within 600 jq -e .cluster n3/peers.json
    for id in n1 n3; do stop $id KILL; done
    pack n1 n2 n3
}

# Copies of three members, which have run at new addresses.
moved() {
    # cluster FIRST_PORT OPTION...
    cluster() {
        base=$1
        shift
        for id in 1 2 3; do
            next=$((id % 3 + 1)) last=$(((id + 1) % 3 + 1))
            start n$id raft-node --id n$id --listen "127.0.0.1:$((base + id))" --data-dir n$id "$@" \
                --peer "n$next=127.0.0.1:$((base + next))" --peer "n$last=127.0.0.1:$((base + last))"
        done
        for id in 1 2 3; do raft-ctl --nodes "127.0.0.1:$((base + id))" -q --timeout 60s set "$((base + id))" written; done
        raft-ctl --nodes "127.0.0.1:$((base + 1))" list --json >"$sample/list.jsonl"
        for id in 1 2 3; do stop n$id; done
    }
    cluster 21910
    for id in 1 2 3; do mv n$id original$id && cp -R original$id n$id; done
    cluster 21920 --moved
    grep replaced n1/peers.json
    pack n1 n2 n3
}

# Two members of `netbelt etcd` in their default directories, with a compaction. Each has a lease and a key that was written twice in a
# snapshot, and the same in the log after it.
etcd() {
    member() {
        netbelt etcd --name "$1" --listen-client-urls "http://127.0.0.1:2191$2" --listen-peer-urls "http://127.0.0.1:2192$2" \
            --initial-cluster one=http://127.0.0.1:21921,two=http://127.0.0.1:21922 --log-level error >/dev/null &
        echo "{\"pid\":$!}" >"$1.ready"
    }
    call() { http "http://127.0.0.1:21911/v3/$1" -d "$2"; }
    # put KEY VALUE LEASE
    put() { call kv/put "$(jq -n '$ARGS.positional | {key: .[0] | @base64, value: .[1] | @base64, lease: .[2]}' --args "$@")"; }
    # fill PREFIX LEASE
    fill() {
        for value in 1 2; do put "$1/twice" $value 0; done
        call lease/grant '{"TTL":2000000000,"ID":'"$2}"
        put "$1/leased" 'grün ☕' "$2"
    }
    ranges() { for n in 1 2; do http "http://127.0.0.1:2191$n/v3/kv/range" -d '{"key":"AA==","range_end":"AA=="}'; done; }
    member one 1
    member two 2
    within 600 ranges
    fill snapshot 1
    call kv/compaction '{"revision":3}'
    ranges # waits until both members have applied the writes
    for n in 1 2; do raft-ctl --nodes 127.0.0.1:2191$n snapshot; done
    fill log 2
    ranges | jq -c . >"$sample/ranges.jsonl"
    for id in one two; do stop $id KILL; done
    pack one.etcd two.etcd
}

# A `netbelt etcd` with three added members: a learner that has started and an unstarted voter in a snapshot, and an unstarted learner in
# the log after it.
added() {
    member() {
        netbelt etcd --name "$1" --listen-client-urls "http://127.0.0.1:2191$2" --listen-peer-urls "http://127.0.0.1:2192$2" \
            --initial-cluster "one=http://127.0.0.1:21921,$1=http://127.0.0.1:2192$2" --initial-cluster-state "$3" \
            --log-level error >/dev/null &
        echo "{\"pid\":$!}" >"$1.ready"
        within 600 http "http://127.0.0.1:2191$2/v3/kv/put" -d '{"key":"aw=="}'
    }
    call() { http "http://127.0.0.1:21911/v3/cluster/member/$1" -d "$2"; }
    add() { call add '{"peerURLs":["http://127.0.0.1:2192'"$1"'"],"isLearner":'"$2}"; }
    member one 1 new
    add 2 true
    member two 2 existing
    add 3 false
    raft-ctl --nodes 127.0.0.1:21911 snapshot
    add 4 true
    call list {} | jq -c '.members[]' >"$sample/members.jsonl"
    for id in one two; do stop $id KILL; done
    pack one.etcd two.etcd
}

# Directories from `netbelt etcdutl` that no member has opened yet: one.etcd has no name, and two.etcd is the only member.
named() {
    start old raft-node --id n1 --listen 127.0.0.1:21911 --data-dir old
    raft-ctl --nodes 127.0.0.1:21911 -q --timeout 60s set saved 1
    raft-ctl --nodes 127.0.0.1:21911 -q snapshot --out whole.backup
    stop old
    netbelt etcdutl snapshot restore whole.backup --data-dir one.etcd
    netbelt etcdutl snapshot restore whole.backup --name two --initial-cluster two=http://127.0.0.1:21922 \
        --initial-advertise-peer-urls http://127.0.0.1:21922
    pack one.etcd two.etcd
}

# Directories with the folder `member`: `started` has the mark of a start in its log, and no member has opened `restored` yet.
folder() {
    netbelt etcd --name one --listen-client-urls http://127.0.0.1:21911 --listen-peer-urls http://127.0.0.1:21921 --data-dir started \
        --log-level error >/dev/null &
    echo "{\"pid\":$!}" >one.ready
    within 600 raft-ctl --nodes 127.0.0.1:21911 -q --timeout 60s set saved 1
    raft-ctl --nodes 127.0.0.1:21911 -q snapshot --out whole.backup
    stop one
    netbelt etcdutl snapshot restore whole.backup --name one --data-dir restored
    pack started restored
}

# A backup in etcd's format, with leases and a key that was written twice, and the directory of its member.
saved() {
    rctl() { raft-ctl --nodes 127.0.0.1:21911 -q --timeout 60s "$@"; }
    netbelt etcd --name one --listen-client-urls http://127.0.0.1:21911 --listen-peer-urls http://127.0.0.1:21921 --data-dir started \
        --log-level error >/dev/null &
    echo "{\"pid\":$!}" >one.ready
    within 600 rctl set saved 1
    for value in 1 2; do rctl set twice $value; done
    rctl set leased 3 --lease "$(rctl lease grant 50years)"
    rctl set ttl 4 --ttl 50years
    rctl list --json >"$sample/list.jsonl"
    etcdctl --endpoints 127.0.0.1:21911 snapshot save "$sample/etcd.backup"
    stop one
    pack started
}

# Directories of a `netbelt etcd` without peers. `unproven` is a copy that was killed while it listened for members, `outgrown` is a copy
# that a member has called, and `emptied` has forgotten its only peer.
lone() {
    # member NAME NUMBER STATE DIRECTORY
    member() {
        netbelt etcd --name "$1" --listen-client-urls "http://127.0.0.1:2191$2" --listen-peer-urls "http://127.0.0.1:2192$2" \
            --initial-cluster "one=http://127.0.0.1:21921,$1=http://127.0.0.1:2192$2" --initial-cluster-state "$3" --data-dir "$4" \
            --log-level error >/dev/null &
        echo "{\"pid\":$!}" >"$1.ready"
    }
    rctl() { raft-ctl --nodes 127.0.0.1:21911 -q --timeout 60s "$@"; }
    member one 1 new emptied
    within 600 rctl set saved 1
    stop one
    for copy in unproven outgrown; do cp -R emptied $copy; done
    member one 1 new unproven
    within 600 grep unproven unproven/peers.json
    stop one KILL
    grep unproven unproven/peers.json

    member one 1 new emptied
    within 600 rctl get saved
    member two 2 existing two
    # shellcheck disable=SC2317
    has_two_voters() { http http://127.0.0.1:21911/members | jq -e '[.members[] | select(.voter)] | length == 2'; }
    within 600 has_two_voters
    stop one
    member one 1 new outgrown
    within 600 grep outgrown outgrown/peers.json
    stop one

    member one 1 new emptied
    within 600 rctl members remove two
    stop two KILL
    rctl members add two=127.0.0.1:21922 # forgets the removed member of this name
    rctl members remove two
    stop one
    jq -e '.emptied and .peers == {} and .begun != true' emptied/peers.json
    pack unproven outgrown emptied
}

# Snapshots that etcd itself has written. plain.db has a branch, a value of several pages, a lease, a compaction, a bump beyond 2^32, and
# a last transaction with a deletion. The others add a key beyond our limit, and authentication.
foreign() {
    member() {
        command etcd --data-dir "$1" --listen-client-urls http://127.0.0.1:21911 --advertise-client-urls http://127.0.0.1:21911 \
            --listen-peer-urls http://127.0.0.1:21921 --log-level error &
        echo "{\"pid\":$!}" >etcd.ready
        within 600 ectl get a
    }
    ectl() { etcdctl --endpoints 127.0.0.1:21911 "$@"; }
    call() { http "http://127.0.0.1:21911/v3/$1" -d "$2"; }
    member old
    for n in $(seq 40); do ectl put "key/$((n % 30))" "$(printf %0100d "$n")"; done
    call lease/grant '{"TTL":2000000000,"ID":7}'
    ectl put leased 'grün ☕' --lease 7
    ectl snapshot save old.db
    stop etcd
    etcdutl snapshot restore old.db --data-dir new --bump-revision 4294967296 --mark-compacted
    member new
    call kv/put '{"key":"AP8=","value":"/gA="}'
    ectl put large "$(printf %09000d 1)"
    ectl put last/deleted ''
    ectl del key/7
    printf '\ndel last/deleted\nput last/put 1\n\n\n' | ectl txn
    call kv/range '{"key":"AA==","range_end":"AA=="}' >range.json
    ectl snapshot save plain.db
    etcdutl snapshot status plain.db -w json >status.json
    ectl put "$(printf %01025d 1)" ''
    ectl snapshot save long-key.db
    ectl del "$(printf %01025d 1)"
    ectl user add root:public
    ectl auth enable
    ectl --user root:public snapshot save users.db
    stop etcd
    pack plain.db long-key.db users.db range.json status.json
}

# One alarm in a snapshot, and one in the log after it.
alarms() {
    nodes=127.0.0.1:21911
    raise() { http "http://$nodes/v3/maintenance/alarm" -d '{"action":"ACTIVATE","alarm":"NOSPACE","memberID":'"$1}"; }
    start n1 raft-node --id n1 --listen "$nodes" --data-dir n1 --snapshot-every 1GiB
    raft-ctl --nodes "$nodes" set leased 1 --ttl 50years
    raise 0
    raft-ctl --nodes "$nodes" snapshot
    raise "$(http "http://$nodes/v3/maintenance/status" -d {} | jq .leader)"
    stop n1
    pack n1
}

# The directory of `netbelt cluster`, with options and a key. Its node has skipped versions.
cluster() {
    raft-node keygen --out "$work/cluster.key"
    rctl() { raft-ctl --nodes 127.0.0.1:21971 --key-file cluster.key --timeout 60s "$@"; }
    netbelt cluster --dir cluster --key-file cluster.key up 1 --port 21971 -- --moved --max-data 7MiB
    # shellcheck disable=SC2317
    end_cluster() { netbelt cluster --dir cluster down; clean; }
    end_with end_cluster
    rctl set before 1
    within 600 rctl skip-versions
    rctl set after 2
    rctl list --json >"$sample/list.jsonl"
    netbelt cluster --dir cluster down
    rm cluster/*.log
    sed -i "s|$work|WORK|" cluster/keys
    pack cluster cluster.key
}

# A node of the library's `service`, with commands in a snapshot and in the log after it.
service() {
    replicated_counter n1 n1=127.0.0.1:21981 >out &
    echo "{\"pid\":$!}" >n1.ready
    within 600 grep -q 'start number 1' out
    http http://127.0.0.1:21981/command -d '{"name":"grün","add":5}'
    raft-ctl --nodes 127.0.0.1:21981 snapshot
    http http://127.0.0.1:21981/command -d '{"name":"grün","add":-7}'
    stop n1
    pack n1.counter
}

# leader PORT_PREFIX: prints the number of the node that leads.
leader() {
    for n in 1 2 3; do
        if http -o /dev/null "http://127.0.0.1:$1$n/leader" 2>/dev/null; then echo "$n" && return; fi
    done
    return 1
}

# Three nodes with votes, after a failover that rolled back one write.
replica() {
    node() {
        start "$1" replica-node --id "node-$1" --listen "127.0.0.1:2192$1" --rule vote --heartbeat 200ms --election-timeout 3s..4s \
            --peer node-1=127.0.0.1:21921 --peer node-2=127.0.0.1:21922 --peer node-3=127.0.0.1:21923 --data-dir "node-$1"
    }
    elect() { within 600 leader 2192 && at=$(leader 2192); }
    put() { http -X PUT -d "$2" "http://127.0.0.1:2192$at/key/$1"; }
    # agree KEY: waits until all nodes have KEY.
    agree() { for n in 1 2 3; do within 600 http "http://127.0.0.1:2192$n/key/$1"; done; }
    for n in 1 2 3; do node $n; done
    elect
    put colour '"green"'
    put gone 1
    http -X DELETE "http://127.0.0.1:2192$at/key/gone"
    put tea '{"name":"grün ☕"}'
    agree tea
    old=$at
    others=$(seq 3 | grep -v "$old")
    for n in $others; do stop "$n" KILL; done
    put lonely '"rolled back"'
    stop "$old" KILL
    for n in $others; do node "$n"; done
    elect
    put colour '"blue"'
    node "$old"
    put tail '"the last write"'
    agree tail
    http "http://127.0.0.1:2192$at/status" | jq -c "{term, offset, rolledBack: \"node-$old\"}" >"$sample/status.json"
    for n in 1 2 3; do stop $n KILL; done
    pack node-1 node-2 node-3
}

# Two nodes that know each other by address, with an in-sync set, skipped versions, a snapshot, later log entries, and a dump.
insync() {
    for n in 1 2; do
        start $n replica-node --id node-$n --listen 127.0.0.1:2199$n --peer 127.0.0.1:2199$((3 - n)) --data-dir node-$n \
            --replication sync --backlog 4KiB --max-data $((6 + n))MiB --heartbeat 200ms
    done
    put() { http -X PUT -d "$2" "http://127.0.0.1:21991/key/$1"; }
    within 600 put first 0
    for n in $(seq 20); do put "key-$n" "[$n]"; done
    put 'skipped?min-version=1000000' '{"name":"grün ☕"}'
    http -X DELETE http://127.0.0.1:21991/key/first
    replica-node dump 127.0.0.1:21991 >"$sample/dump.jsonl"
    for n in 1 2; do stop $n KILL; done
    pack node-1 node-2
}

# Three nodes with a quorum, whose promises are for terms above 1000.
bully() {
    for n in 1 2 3; do
        start $n bully-elect --id $n --listen 127.0.0.1:2193$n --quorum --first-term 1000 --data-dir $n.bully \
            --peer 1=127.0.0.1:21931 --peer 2=127.0.0.1:21932 --peer 3=127.0.0.1:21933
    done
    for n in 1 2 3; do bully-elect wait 127.0.0.1:2193$n --leader 3; done
    http http://127.0.0.1:21933/status | jq -c '{term}' >"$sample/status.json"
    for n in 1 2 3; do stop $n KILL; done
    pack 1.bully 2.bully 3.bully
}

# A node whose command has failed twice.
failing() {
    for _ in 1 2; do
        bully-elect --id 2 --listen 127.0.0.1:21932 --peer 1=127.0.0.1:21931 --data-dir 2.bully -- false || [ $? = 1 ]
    done
    pack 2.bully
}

# Two peers with an edit, a deletion, a conflict, a link, an executable and an empty directory.
peers() {
    ada=$(sync-peer init ada --folder notes) ben=$(sync-peer init ben --folder notes)
    sync-peer trust ada "$ben" --name ben
    sync-peer trust ben "$ada" --name ada
    meet() {
        start ada sync-peer run ada --no-discovery --listen 127.0.0.1:21941
        start ben sync-peer run ben --no-discovery --listen 127.0.0.1:21942 --peer 127.0.0.1:21941
        for peer in ada ben ada; do sync-peer wait $peer; done
        stop ben
        stop ada
    }
    mkdir ada/empty ada/deep
    echo first >ada/edited
    echo deleted >ada/gone
    echo base >ada/both
    echo 'grün ☕' >ada/deep/tea
    chmod 755 ada/deep/tea
    ln -s deep/tea ada/link
    meet
    echo second >ben/edited
    rm ben/gone
    echo by ada >ada/both
    echo by ben >ben/both
    meet
    sync-peer log ada --json >"$sample/log.jsonl"
    pack ada ben
}

# A peer with a compressed log, a checkpoint, ignore rules, copies, and old versions of a large file. Its second peer is not in the sample.
packed() {
    ada=$(sync-peer init ada --folder notes) ben=$(sync-peer init ben --folder notes)
    sync-peer trust ada "$ben" --name ben
    sync-peer trust ben "$ada" --name ada
    start ada sync-peer run ada --no-discovery --listen 127.0.0.1:21941 --copies always --no-delete-guard
    start ben sync-peer run ben --no-discovery --listen 127.0.0.1:21942 --peer 127.0.0.1:21941 --no-delete-guard
    settle() { for peer in ben ada; do sync-peer wait $peer --timeout 5m; done; }
    large() { yes "$1" | head -c 3000000; }
    large first >ben/large
    large gone | head -c 100000 >ben/gone
    echo shared >ada/later.tmp
    settle
    echo tail >>ben/large
    rm ben/gone
    echo '*.tmp' >ada/.syncignore
    settle
    echo private >ada/later.tmp
    # The log is compressed at 4 MiB. Links with long targets fill it with few events, which keeps the sample small.
    mkdir ben/links
    target=$(printf '%4000s' '' | tr ' ' '\001')
    for n in $(seq 400); do ln -s "$target" "ben/links/$n"; done
    settle
    rm -r ben/links
    settle
    within 600 test -e ada/.sync/checkpoint
    echo last >ada/tail
    settle
    stop ben
    stop ada
    sync-peer log ada --json | jq -r .id | sort | sha256sum | cut -c -64 >"$sample/log.sha256"
    pack ada
}

# A directory and its mirror, both prepared by --with. The mirror has its own limits and ignore rule, and has reverted an edit.
mirror() {
    pull() { sync-peer once mirror --with source --receive-only --keep 36500d --ignore '*.own'; }
    mkdir source
    echo first >source/note
    echo '*.o' >source/.gitignore
    echo built >source/main.o
    sync-peer once source --with mirror --gitignore
    pull
    echo local edit >mirror/note
    echo private >mirror/notes.own
    pull
    sed -i "s|\"[^\"]*:$work|\"PLACE|" source/.sync/peers.jsonl mirror/.sync/peers.jsonl
    pack source mirror
}

# zero_reserve DIRECTORY: only the size of .sync/reserve matters, and its 2 MiB would not compress.
zero_reserve() {
    for piece in "$1"/.sync/reserve/*; do dd if=/dev/zero of="$piece" bs="$(wc -c <"$piece")" count=1 conv=notrunc status=none; done
}

# Some paths are stored as lists of bytes.
work_bytes() { jq -rn --arg work "$work" '$work | explode | join(",")'; }

# A backup with stored limits and two runs, and a repository with a rule on standby.
runs() {
    mkdir -p source/.git
    echo first >source/note
    echo private >source/notes.own
    sync-peer once source --with server --ignore '*.own'
    rm source/.syncignore
    sync-peer once source --with backup --send-only --keep 36500d
    echo second >source/note
    sync-peer once source --with backup --send-only
    sed -i "s|$(work_bytes),||" source/.sync/peers.jsonl # the route, which only messages name
    sed -i "s|\"[^\"]*:$work|\"PLACE|" source/.sync/peers.jsonl backup/.sync/peers.jsonl backup/.sync/runs.jsonl
    for peer in source backup; do zero_reserve $peer; done
    pack source backup
}

# The state of a link, with a `forget` that the backup lacks. The second run was incomplete, because the backup's disk was full. Needs root.
linked() {
    mkdir source backup disk
    echo first >source/note
    echo secret >source/key
    unshare -m sh -ec 'mount -t tmpfs -o size=4m tmpfs backup
        sync-peer once source --with backup --send-only --keep 36500d
        seq 900000 >source/note
        sync-peer once source --with backup --send-only || cp -a backup/. disk'
    mv -T disk backup
    echo third >source/note
    sync-peer forget source key
    for state in backup netbelt/sync-peer/*; do sed -i "s|\"[^\"]*:$work|\"PLACE|" "$state/.sync/peers.jsonl" "$state/.sync/runs.jsonl"; done
    jq -c . "$state/.sync/link.json" | sed "s|$(work_bytes)|WORK|g" >link.json
    cp link.json "$state/.sync"
    for peer in backup "$state"; do zero_reserve "$peer"; done
    pack source backup netbelt
}

# pack_backup [source]
pack_backup() {
    for peer in backup "$@"; do
        sed -i "s|\"[^\"]*:$work|\"PLACE|" "$peer"/.sync/*.jsonl
        zero_reserve "$peer"
    done
    pack backup "$@"
}

# A backup that ran out of inodes. Its second run lacks one new file, and its third lacks too many to list them. Needs root.
partial() {
    mkdir source backup disk
    echo first >source/note
    # shellcheck disable=SC2016
    unshare -m sh -ec 'mount -t tmpfs -o nr_inodes=200 tmpfs backup
        push() { sync-peer once source --with backup --send-only --keep 36500d; }
        push
        mkdir backup/.sync/fillers
        touch $(seq -f backup/.sync/fillers/%g 200) 2>/dev/null || :
        echo new >source/new
        push || :
        for n in $(seq 1100); do cp source/new source/$n; done
        push || :
        rm -r backup/.sync/fillers
        cp -a backup/. disk'
    mv -T disk backup
    grep '"partial"' backup/.sync/runs.jsonl
    pack_backup
}

# A backup with a run of `once`, and then states of `run`. Its own rule keeps out a file of which the log has two versions.
continuous() {
    mkdir source
    echo first >source/note
    sync-peer once source --with backup --send-only --keep 36500d
    echo '*.own' >>backup/.sync/ignore
    start source sync-peer run source --with backup --send-only --no-discovery
    within 600 grep is_continuous backup/.sync/runs.jsonl
    # shellcheck disable=SC2317
    is_recorded() { [ "$(jq -s '.[-1].state.stored.events' backup/.sync/runs.jsonl)" = "$(sync-peer log backup --json | wc -l)" ]; }
    for text in second third fourth; do
        for file in note notes.own; do echo "$text $file" >$file && mv $file source; done
        sync-peer wait source
        within 600 is_recorded
    done
    stop source
    pack_backup
}

# A backup with one recorded run, and then a run of a source that reports none. That source stands in for 0.4.0: it sends no `limits`,
# and its report is removed.
unreported() {
    mkdir source bin
    echo first >source/note
    sync-peer once source --with backup --send-only --keep 36500d
    cat >bin/ssh <<'END'
#!/bin/sh
[ "$1" != -G ] || exit 0
for command; do :; done
while IFS= read -r line; do
    printf '%s\n' "$line" | sed 's/"limits":/"unknown":/'
    case $line in *'"place":'*) exec cat ;; esac # the last line of the set-up
done | sh -c "$command"
END
    chmod +x bin/ssh
    echo second >source/note
    PATH=$work/bin:$PATH sync-peer once source --with "host:$work/backup" --send-only --keep 36500d
    sed -i '/"unreported"/q' backup/.sync/runs.jsonl
    grep '"unreported"' backup/.sync/runs.jsonl
    pack_backup
}

# The sample 0.4.0/backup after a run without --keep and --max-size, which leaves both limits unknown.
upgraded() {
    tar -xzpf "$root/tests/data/0.4.0/backup/data.tar.gz"
    sed -i "s|PLACE|$(uname -n):$work|" source/.sync/peers.jsonl backup/.sync/peers.jsonl
    sync-peer once source --with backup --send-only --ignore '*.own'
    pack_backup source
}

# A source and its backup, at rest and with a pinned ignore rule. The backup has a deleted file and a reverted edit.
backup() {
    push() { sync-peer once source --with backup --send-only --keep 36500d --ignore '*.own'; }
    mkdir source
    echo first >source/note
    echo deleted >source/gone
    echo private >source/notes.own
    push
    rm source/gone
    echo local edit >backup/note
    # shellcheck disable=SC2317
    is_at_rest() { push && ls source/.sync/at-rest backup/.sync/at-rest; }
    within 20 is_at_rest
    sed -i "s|\"[^\"]*:$work|\"PLACE|" source/.sync/peers.jsonl backup/.sync/peers.jsonl
    for peer in source backup; do zero_reserve $peer; done
    pack source backup
}

# An exFAT image with two peers, whose indexes record the id of the volume. Needs root.
exfat() {
    mkdir disk
    truncate -s 16M image
    mkfs.exfat image
    mount -t exfat-fuse -o loop image disk
    # shellcheck disable=SC2317
    end_exfat() { umount -lq disk || true; clean; }
    end_with end_exfat
    ada=$(sync-peer init disk/ada --folder notes) ben=$(sync-peer init disk/ben --folder notes)
    sync-peer trust disk/ada "$ben" --name ben
    sync-peer trust disk/ben "$ada" --name ada
    for file in kept obsolete; do echo $file >disk/ada/$file; done
    start ada sync-peer run disk/ada --no-discovery --listen 127.0.0.1:21941
    sync-peer once disk/ben --no-discovery --listen 127.0.0.1:21942 --peer 127.0.0.1:21941
    stop ada
    for peer in ada ben; do zero_reserve disk/$peer; done
    cat /dev/zero >disk/zeros 2>/dev/null || rm disk/zeros # erases deleted files
    umount disk
    pack image
}

# An ext4 image without birth times, with two peers that were restored and so have a witness. Then ada was restored again, without the
# file `kept`, and its log got the same inode. Needs root.
witness() {
    mkdir disk
    truncate -s 16M image
    mkfs.ext4 -q -j -I 128 -N 1024 image # with a journal, ext4 reuses inodes at once
    mount -o loop image disk
    # shellcheck disable=SC2317
    end_witness() { umount -lq disk || true; clean; }
    end_with end_witness
    ada=$(sync-peer init disk/ada --folder notes) ben=$(sync-peer init disk/ben --folder notes)
    sync-peer trust disk/ada "$ben" --name ben
    sync-peer trust disk/ben "$ada" --name ada
    meet() {
        start ada sync-peer run disk/ada --no-discovery --listen 127.0.0.1:21941
        sync-peer once disk/ben --no-discovery --listen 127.0.0.1:21942 --peer 127.0.0.1:21941
        stop ada
    }
    for file in kept obsolete other; do echo $file >disk/ada/$file; done
    meet
    # A restore gives each file a new inode. `renew FILE` does that to one file.
    renew() { cp -p "$1" disk/new && mv disk/new "$1"; }
    for peer in ada ben; do renew disk/$peer/.sync/events.jsonl; done
    meet
    sleep 2 # a witness counts only if its ctime is later than its mtime
    renew disk/ada/.sync/witness
    rm disk/ada/kept
    chmod u+r disk/ben/.sync/witness
    for peer in ada ben; do zero_reserve disk/$peer; done
    umount disk
    # The superblock and the journal have the mount point, and free blocks have deleted files.
    tune2fs -O ^has_journal -M '' image
    e2image -ra image used
    mv used image
    pack image
}

# Four jobs, of which one has failed.
joblog() {
    # shellcheck disable=SC2016
    printf '%s\n' one 'two words' "it's" fails |
        worker-pool -j 1 --joblog "$sample/jobs.log" -- sh -c 'echo "$1"; [ "$1" != fails ]' sh {} || [ $? = 1 ]
}

# Jobs that have succeeded, failed, timed out, and been interrupted.
interrupted() {
    cat >job <<'END'
echo "first $1"
case $1 in
fails) exit 1 ;;
slow) exec sleep 60 ;;
TERM | KILL) kill "-$1" $$ ;;
143) exit 143 ;;
esac
END
    worker-pool -j 1 --timeout 3s --joblog "$sample/jobs.log" sh job ::: works fails slow TERM KILL 143 || [ $? = 1 ]
}

# A node's id and contact, an owner's key, and a signed value for --keep.
state() {
    start other dht-node --listen 127.0.0.1:21951
    start node dht-node --listen 127.0.0.1:21952 --bootstrap 127.0.0.1:21951 --state "$sample/state.json"
    within 600 dht-put --bootstrap 127.0.0.1:21952 --min-copies 2 --key "$sample/dht.key" --save kept.jsonl greeting hello
    stop node
    tail -n 1 kept.jsonl >"$sample/kept.jsonl"
}

# A public value, an immutable one, and one in chunks. The node's clock shows the year 2200, so that they do not expire before that.
values() {
    start node faketime 2200-01-01 dht-node --listen 127.0.0.1:21961 --state state.json
    put() { dht-put --bootstrap 127.0.0.1:21961 "$@"; }
    put --public sample signed
    put --immutable 'Hello World!'
    seq 600 | put --public large
    stop node
    cp state.json.values "$sample"
}

# The nodes that a client remembers, in the year 2200 as above.
cache() {
    start node dht-node --listen 127.0.0.1:21961
    faketime 2200-01-01 dht-put --bootstrap 127.0.0.1:21961 --public sample signed
    cp netbelt/dht-nodes.json "$sample"
}

# Two datagrams, in both files that udp-listen can append to.
capture() {
    udp-listen --listen 127.0.0.1:21965 --count 2 --json --out "$sample/packets.jsonl" --pcap "$sample/packets.pcap" --ready-file ready &
    within 600 test -e ready
    udp-send 127.0.0.1:21965 one
    udp-send 127.0.0.1:21965 two
    wait
}

# A script of netsim, and its trace.
marked() {
    mkdir source
    for file in note $(seq 30); do echo first >"source/$file"; done
    sync-peer once source --with backup --send-only --keep 36500d
    seq 900000 >source/large
    sync-peer once source --with backup --send-only --rate 10KiB &
    within 600 grep -q large backup/.sync/events.jsonl
    kill -KILL $!
    within 600 sh -c 'sync-peer status backup | grep -q "is not running"'
    rm source/large
    sed -i "s|\"[^\"]*:$work|\"PLACE|" backup/.sync/peers.jsonl backup/.sync/runs.jsonl
    # The mark's name has the length of this file.
    mv backup/.sync/tmp/run-* "backup/.sync/tmp/run-$(wc -c <backup/.sync/runs.jsonl)"
    zero_reserve backup
    pack source backup
}

# A backup that was opened again, with an explicit size limit of the default's number, and a file that has vanished during its run.
closed() {
    mkdir source
    echo first >source/note
    head -c 9000000 /dev/urandom >source/large
    sync-peer once source --with backup --send-only --keep 36500d --max-size 10GiB --rate 100KiB &
    within 600 grep -qs large backup/.sync/events.jsonl
    rm source/large
    wait $!
    rm -f backup/.sync/tmp/* backup/.sync/manifests/*/*
    chmod 750 backup
    sed -i "s|\"[^\"]*:$work|\"PLACE|" backup/.sync/peers.jsonl backup/.sync/runs.jsonl
    zero_reserve backup
    pack source backup
}

# The last run has stand-ins for a file and a directory that were deleted before it, beside a file that keeps changing.
stale() {
    mkdir -p source/spool/sent
    for file in notes.db notes.db-wal spool/sent/letter spool/waiting; do echo "first $file" >"source/$file"; done
    sync-peer once source --with backup --send-only --keep 36500d
    rm -r source/notes.db-wal source/spool/sent
    echo second >source/notes.db
    while sleep 0.02; do touch source source/spool; done &
    sync-peer once source --with backup --send-only
    kill $!
    grep -q held backup/.sync/runs.jsonl
    sed -i "s|\"[^\"]*:$work|\"PLACE|" backup/.sync/peers.jsonl backup/.sync/runs.jsonl
    zero_reserve backup
    pack source backup
}
# Needs root, and Python for the extended attributes.
attributes() {
    mkdir -p source/drop
    echo rows >source/data
    ln source/data source/drop/link
    chmod 750 source
    chmod 1777 source/drop
    chown 4242:4343 source/data
    python3 -c 'import os; os.setxattr("source/data", "user.note", b"kept")'
    sync-peer once source --with backup --send-only --keep 36500d
    sed -i "s|\"[^\"]*:$work|\"PLACE|" backup/.sync/peers.jsonl backup/.sync/runs.jsonl
    zero_reserve backup
    pack backup
}
# Needs root, strace and python3-fusepy. The owner and the user 4242 may write `shared`, and its group may only read it.
acls() {
    mkdir export source
    for file in plain shared unread; do echo rows >"export/$file"; done
    chmod 660 export/*
    /usr/bin/python3 "$root/tests/cli/sync/with/nfs4.py" "$work/export" source &
    within 600 test -e source/plain
    python3 -c 'import os, struct
entries = [(7, b"OWNER@"), (7, b"4242"), (1, b"GROUP@")]
acl = b"".join(struct.pack(">IIII", 0, 0, rights, len(who)) + who + bytes(-len(who) % 4) for rights, who in entries)
os.setxattr("source/shared", "system.nfs4_acl", struct.pack(">I", len(entries)) + acl)'
    strace -f -o /dev/null -P "$work/source/unread" -e inject=flistxattr:error=EIO \
        sync-peer once source --with backup --send-only --keep 36500d || [ $? = 1 ]
    umount source
    sed -i "s|\"[^\"]*:$work|\"PLACE|" backup/.sync/peers.jsonl backup/.sync/runs.jsonl
    zero_reserve backup
    pack backup
}
# Three runs of format 1, in which `large` is edited twice, `gone` is deleted and `name` is renamed. As after a kill, the first `note` is
# in `tmp`. The deleted file is in `copies`, as on a peer that has not scanned yet.
nights() {
    mkdir -p source/drawer
    echo first >source/note
    echo deleted >source/gone
    echo renamed >source/drawer/name
    echo constant >source/same
    seq -f %01000g 2000 >source/large
    night() { sync-peer once source --with backup --send-only --keep 36500d; }
    night
    rm source/gone
    printf 'first\nsecond\n' >source/note
    echo second >>source/large
    night
    mv source/drawer/name source/drawer/new-name
    echo third >>source/large
    night
    mv "$(grep -rlx first backup/.sync/chunks)" backup/.sync/tmp/x1
    mkdir -p backup/.sync/copies
    mv "$(grep -rlx deleted backup/.sync/chunks)" backup/.sync/copies
    sed -i "s|\"[^\"]*:$work|\"PLACE|" backup/.sync/peers.jsonl backup/.sync/runs.jsonl
    zero_reserve backup
    pack source backup
}
# Four runs of format 2, of which the first has expired. `large` is reduced to its replaced chunks. The records have checksums, so the
# host gets another name instead. Needs root.
trees() {
    mkdir -p source/drawer
    echo expired >source/note
    echo rows >source/data
    ln source/data source/drawer/link
    ln -s data source/symlink
    mkfifo -m 640 source/pipe
    seq -f %01000g 2000 >source/large
    night() { unshare --uts sh -c 'hostname sample && exec "$@"' sh sync-peer once source --with backup --send-only "$@"; }
    night --keep 36500d --keep-monthly 3
    echo first >source/note
    night --keep 0s
    echo second >source/note
    echo second >>source/large
    night
    mv source/drawer source/shelf
    night
    [ ! -d backup/.sync/reserve ] || zero_reserve backup
    pack backup
}
trace() {
    printf '%s\n' 'nodes 3 prevote=off' 'fire n1 election' 'deliver all' 'crash n3' 'propose n1 tea' 'deliver all' \
        'expect n1 state=leader term=1 commit=2' >"$sample/script.netsim"
    netsim raft --script "$sample/script.netsim" --trace "$sample/trace.jsonl"
}

# These keys are public. Never use them for a cluster.
keys() {
    raft-node keygen >"$sample/cluster.key"
    raft-node keygen --client "$sample/cluster.key" >"$sample/client.key"
    raft-node keygen --read-only "$sample/cluster.key" >"$sample/read-only.key"
}

"$1"
ls -l "$sample"
