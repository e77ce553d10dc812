#!/bin/sh
# Shows every tool at work with real processes, and fails if a result is wrong. Builds the tools first. With a name, runs one long form.
# shellcheck disable=SC2016  # `show` expands the command lines after it has printed them
set -eu
name=demo
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"

usage() {
    cat <<'END'
usage: scripts/demo.sh [NAME]

Shows every tool in about 100 lines. A NAME, or the name of a tool, selects a long form:

  tcp      tcp-echo
  udp      udp-listen, udp-send
  pool     worker-pool
  bully    bully-elect (needs curl)
  replica  replica-node (needs curl and jq)
  raft     raft-node, raft-ctl, belt-view
  dht      dht-node, dht-put, dht-get
  sync     sync-peer
  sim      netsim

tcp, udp and pool build only their own tools.
NETBELT_BIN is the directory of the tools (default: installed, or built first).
END
}

if [ $# -gt 0 ]; then
    exercises=''
    case $* in
    tcp | echo | tcp-echo) script='echo-demo' ;;
    udp | udp-listen | udp-send) script='udp-demo' ;;
    pool | worker-pool) script='pool-demo' ;;
    bully | bully-elect) script='bully-demo' exercises=bully-split-brain ;;
    replica | replica-node) script='replica-basics' exercises='replica-faults replica-lag replica-election' ;;
    raft | raft-node | raft-ctl | belt-view)
        script='raft-demo' exercises='raft-basics raft-failover raft-partition raft-persistence raft-disaster raft-lost-disk'
        ;;
    dht | dht-node | dht-put | dht-get) script='dht-demo' exercises=dht-nat ;;
    sync | sync-peer) script='sync-demo' ;;
    sim | netsim) script='netsim-demo' ;;
    -h | --help | help) usage && exit ;;
    *)
        printf "demo: there is no demo '%s'\n\n" "$*" >&2
        usage >&2
        exit 2
        ;;
    esac
    [ -n "$exercises" ] || exec "$root/scripts/$script.sh"
    "$root/scripts/$script.sh"
    printf '\nExercises:\n'
    for exercise in $exercises; do echo "  $(dirname "$0")/$exercise.sh"; done
    exit
fi

begin_demo netbelt tcp-echo udp-listen udp-send worker-pool bully-elect replica-node raft-node raft-ctl belt-view \
    dht-node dht-put dht-get sync-peer netsim
explain_pasting
# Each lesson has ten ports, so that a loop can append a digit.
tens=$((port / 10))
tcp=127.0.0.1:$port udp=127.0.0.1:$((port + 1)) sync=127.0.0.1:$((port + 2))
bully=127.0.0.1:$((tens + 1)) replica=127.0.0.1:$((tens + 2)) raft=127.0.0.1:$((tens + 3)) dht=127.0.0.1:$((tens + 4))

step "tcp-echo: an echo server, a client that checks the replies, and a load generator"
show "tcp-echo serve --listen $tcp >tcp.log 2>&1 &"
logged ready tcp.log
show "seq 100000 | tcp-echo send $tcp --check >echoed && wc -l echoed" '^ *100000 '
if command -v jq >/dev/null; then
    show "tcp-echo bench $tcp -d 500ms --warm-up 0s --json | jq -c '{msgs_per_s, p99_us, errors}'" '"errors":0'
else
    show "tcp-echo bench $tcp -d 500ms --warm-up 0s | grep errors" ' 0 errors'
fi
warn_of_speed
show 'kill $!'

step "udp-listen, udp-send: numbered datagrams reveal loss and reordering"
# The smallest usual receive buffer holds all these datagrams, so a slow listener loses none.
show "udp-listen --listen $udp --count 100 --duration 5m --quiet >udp.log &"
logged ready udp.log
show "udp-send $udp --stamp --count 100 --rate 1000"
show "wait \$!; grep -o '100 of.*duplicates' udp.log" ' 0 lost'

step "worker-pool: four jobs at a time, results in order, and one failure"
show "printf '%s\\n' 7 11 0 13 | worker-pool -j 4 --keep-order -- expr 1001 /" 'job 3 \(0\)' 1
[ "$(grep '^[0-9][0-9]*$' .output | tr '\n' ,)" = 143,91,77, ] || fail "the results are wrong or out of order"

step "bully-elect: the highest ID leads, and the next one takes over after a crash"
show "export PEER_IDS=1=${bully}1,2=${bully}2,3=${bully}3"
show "for i in 1 2 3; do bully-elect --id \$i --listen $bully\$i >b\$i.log 2>&1 & echo \$! >b\$i.pid; done"
show "bully-elect wait ${bully}1 --leader 3 --timeout 1m" '^3$'
show "kill -9 \$! && bully-elect wait ${bully}1 --leader 2 --timeout 1m" '^2$'
show 'kill $(cat b1.pid b2.pid); unset PEER_IDS'

step "replica-node --rule lowest: a partition makes two leaders, and the write that loses is saved"
show "netbelt cluster --kind replica up -q --port ${replica#*:}1 -- --rule lowest --heartbeat 100ms --election-timeout 1s" '^3 nodes'
show 'netbelt cluster cut n1'
show_when 'netbelt cluster leader' '^n1 n[23]$'
second=$(sed 's/.*n//' .output)
show "echo '{\"key\":\"colour\",\"value\":\"red\"}' | replica-node restore ${replica}1" '^1 key written'
show "echo '{\"key\":\"colour\",\"value\":\"blue\"}' | replica-node restore $replica$second" '^1 key written'
show 'netbelt cluster heal'
show_when 'grep -h colour .replica-cluster/*/rejected/*.jsonl' '"acknowledged":true'
if grep -q '"red"' .output; then winner=blue; else winner=red; fi
show_when "replica-node dump ${replica}1" "\"$winner\""
show 'netbelt cluster destroy'

step "raft-node, raft-ctl: three clients count under a lock, and the count survives the leader"
show "netbelt cluster up -q --port ${raft#*:}1" '^3 nodes'
show 'export RAFT_NODES=$(netbelt cluster nodes)'
show 'raft-ctl set count 0 --timeout 1m' '^ok'
show "seq 3 | worker-pool -j 3 -- raft-ctl lock turn -q -- sh -c 'raft-ctl set count \$((\$(raft-ctl get count) + 1))'"
show 'netbelt cluster kill leader && raft-ctl get count --timeout 1m' '^3$'

step "belt-view: what happened to that cluster"
show_when 'belt-view --once | head -n 7' '^n. leads term [0-9]+; 2 of 3 nodes answer'
show 'netbelt cluster destroy && unset RAFT_NODES'

step "dht-node, dht-put, dht-get: a value is stored on several nodes, and survives a crash"
show "export DHT_BOOTSTRAP=${dht}1,${dht}2"
show "for i in 1 2 3 4 5; do dht-node --listen $dht\$i >d\$i.log 2>&1 & echo \$! >d\$i.pid; done"
logged joined d1.log d2.log d3.log d4.log d5.log
show_when "dht-put --public greeting hello --bootstrap ${dht}5" '^stored on [345] nodes'
show 'kill -9 $! && dht-get --public greeting --quiet' '^hello$'
show 'kill $(cat d[1-4].pid); unset DHT_BOOTSTRAP'

step "sync-peer: two directories become equal, and a conflict keeps both versions"
show 'a=$(sync-peer init ada --folder notes) && b=$(sync-peer init ben --folder notes)'
show 'sync-peer trust ada $b && sync-peer trust ben $a && echo milk >ada/list && echo wine >ben/list'
show "sync-peer run ada --listen $sync --no-discovery >sync.log 2>&1 &"
logged 'up to date: 1 file' sync.log
show "sync-peer once ben --peer $sync --listen 127.0.0.1:0 --no-discovery -q >/dev/null"
show_when 'grep . ada/*' '^ada/list.sync-conflict.*:'
has_both() { [ "$(sort "$1"/* | tr '\n' ,)" = milk,wine, ]; }
for peer in ada ben; do
    eventually has_both $peer || fail "$peer lacks a version"
done
show 'kill $!'

step "netsim: the code of raft-node in virtual time, with random faults and checked guarantees"
show 'netsim raft --seeds 0..4' '^4 seeds: every property held'
warn_of_speed

step "All results were right. Three things to try, with the PATH from above:"
cat <<END
1. Crash nodes and cut links in a browser:   netsim play
2. Watch a real cluster until Ctrl-C:        netbelt cluster up && belt-view --web; netbelt cluster down
3. See one tool in depth (-h has the names): $(quoted "$root/scripts/demo.sh") raft
END
