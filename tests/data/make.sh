#!/bin/sh
# Writes a sample of a stored format into a directory next to this file: make.sh KIND BINARIES NAME
#
# KIND is one of the functions below. BINARIES is a directory with a build of the release. tests/cli/all_tools/stored_formats.rs opens the samples. Never replace
# a sample: add one when a format changes.
#
#   NAME               KIND     build
#   raft-node-1        raft     7f6ea27, the last with data format 1
#   raft-node-2-early  raft     the parent of 106e255, between 7f6ea27 and 7e886a0; without log/reserve
#   raft-node-2        raft     7e886a0
#   raft-node-3        switched the first with data format 3
#   raft-node-3-alarms alarms   the first with etcd's alarms
#   replica-node       replica  7e886a0
#   bully-elect        bully    7e886a0
#   sync-peer          peers    7e886a0
#   job-log            joblog   7e886a0
#   dht-node           state    7e886a0
#   dht-node           values   2eeec434
#   key-file           keys     2eeec434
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
export XDG_DATA_HOME="$work"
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
    find "$@" -type f -size +64k -exec fallocate --dig-holes {} \;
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

# Leases, transactions with sessions, a compaction and binary data, each in a snapshot and in the log after it.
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
    stop n1
    pack n1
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

# Four jobs, of which one has failed.
joblog() {
    # shellcheck disable=SC2016
    printf '%s\n' one 'two words' "it's" fails |
        worker-pool -j 1 --joblog "$sample/jobs.log" -- sh -c 'echo "$1"; [ "$1" != fails ]' sh {} || [ $? = 1 ]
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

# These keys are public. Never use them for a cluster.
keys() {
    raft-node keygen >"$sample/cluster.key"
    raft-node keygen --client "$sample/cluster.key" >"$sample/client.key"
}

"$1"
ls -l "$sample"
