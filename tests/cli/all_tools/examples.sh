#!/bin/bash
# examples.sh EXAMPLE [EARLIER...]: provides what an example of --help names, and runs it word for word. EARLIER are the examples above it.
# examples.rs starts it in new network, mount and PID namespaces, in a directory with the tools. All processes end with this script.
# shellcheck disable=SC2016,SC2317  # inner shells expand the variables, and functions are called by name
set -eu
[[ $$ = 1 && -z $(PATH=$PATH:/usr/sbin ip -o address 2>&1) ]] || { echo "needs its own namespaces"; exit 2; }
example=$1 earlier=("${@:2}") root=$(dirname "$0")/../../.. bin=$PWD
example=${example#*\* \* \* } # the schedule of a line for cron
line=${example%% # *}
mkdir home remote && cd home
export PATH=$bin:$PATH:/usr/sbin HOME=$PWD
exec </dev/null

has() { [[ $line =~ $1 ]]; }
all() { grep -oE -- "$1" <<<"$line" | sort -u; }
skip() { echo "$1"; exit 77; }
needs() { type -P "$1" >/dev/null || skip "$1"; }
await() {
    until "$@" >../awaited 2>&1; do
        ((SECONDS < 600)) || { echo "waited in vain for: $*"; cat ../awaited; exit 1; }
        sleep .03
    done
}
serve() { rm -f ../ready; "$@" --ready-file ../ready >/dev/null & await test -s ../ready; }
program() { printf '#!/bin/sh\n%s\n' "$2" >"$1" && chmod +x "$1"; }
# Runs the earlier examples that match a pattern, in this shell.
replay() {
    for step in "${earlier[@]}"; do
        if [[ $step =~ $1 ]]; then eval "$step"; fi
    done
}

# The only address is 127.0.0.1, unless the example names another machine's address or an interface. Host names lead to 127.0.0.1,
# except those of a node's peers.
network() {
    printf '%s\n' 'link set lo up' 'address flush dev lo' 'address add 127.0.0.1/32 dev lo' | ip -batch -
    echo "127.0.0.1 localhost $HOSTNAME $(all '[a-z][a-z0-9.-]*[: ][0-9]{2,}' | sed '/^node[2-9]/d; s/[: ].*//' | xargs)" >../hosts
    mount --bind ../hosts /etc/hosts
    if has 'eth0|(10|192|239|255)(\.[0-9]+){3}|^sync-peer pair'; then
        printf '%s\n' 'link add eth0 type veth peer name eth1' 'link set eth0 up' 'link set eth1 up' \
            'address add 198.51.100.1/24 dev eth0' 'route add default dev eth0' | ip -batch -
        for host in $(all '\b(10|192)(\.[0-9]+){3}'); do ip address add "$host" dev eth0; done
    fi
    for dir in $(all '/run/|/var/lib/'); do mount -n -t tmpfs none "$dir"; done
}

# Input files get two lines, and the user's own programs succeed.
files() {
    for file in $(all '(< ?| @|--file |:::: )[a-z][a-z0-9.]*|\*\.[a-z.]+' | sed -E 's/.*[<@ ]//; s/\*/a/'); do
        printf 'subject,to\nhello,ada\n' >"$file"
    done
    for name in $(all '\./[a-z.-]+'); do program "$name" true; done
    for name in $(all '\b(convert|mail|ping|systemctl)\b'); do program "$bin/$name" true; done
    for name in $(all '\b(curl|zstd)\b'); do needs "$name"; done
    program "$bin/ssh" 'while getopts o:GT name; do [ $name != G ] || exit 0; done
        shift $OPTIND; cd ../remote && HOME=$PWD exec sh -c "$*"'
}

tcp_servers() {
    local addresses options
    addresses=$(all 'unix:[^ ]+|[a-z0-9][a-z0-9.-]*:\{?[0-9.]+\}?|localhost [0-9]+' | tr ' ' :)
    if has 'tcp-echo serve'; then addresses=$(all '--forward [^ ]+' | cut -d ' ' -f 2); fi
    for address in $addresses; do
        options=()
        if has '--one-way|--reverse|--no-echo <'; then options=(--discard); fi
        for each in $(eval echo "$address"); do serve tcp-echo serve --listen "$each" "${options[@]}"; done
    done
}

udp_server() {
    has 'udp-send ([^ :]+)[ :]([0-9]+)'
    local host=${BASH_REMATCH[1]} port=${BASH_REMATCH[2]}
    if has 'udp-send (239|255).*--wait-reply'; then # udp-listen never replies to a group
        needs python3
        python3 -c '
import socket, sys
server = socket.socket(type=socket.SOCK_DGRAM)
server.bind(("", int(sys.argv[2])))
if sys.argv[1].startswith("239"):
    server.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton(sys.argv[1]) + bytes(4))
open("../joined", "w").close()
server.sendto(*server.recvfrom(65535))' "$host" "$port" &
        await test -e ../joined
    else
        serve udp-listen --quiet --listen "0.0.0.0:$port" --reply echo
    fi
}

queue() {
    needs nats-server
    nats-server --jetstream --addr 127.0.0.1 --store_dir ../nats 2>/dev/null &
    await tcp-echo probe 127.0.0.1:4222
    worker-pool submit nats://127.0.0.1/resize --run monday ::: a.png b.png
    program "$bin/inotifywait" 'echo a.png'
    if has ' results '; then worker-pool work nats://127.0.0.1/resize -- true & fi
}

raft_cluster() {
    netbelt cluster up "$(has 'n[23]|7002' && echo 3 || echo 1)"
    if has '\.backup'; then raft-ctl snapshot --out ../backup; fi
    if has 'restore|verify|export'; then cp ../backup today.backup; fi
    if has 'zstd -dc'; then zstd -q today.backup; fi
    case $line in
    *colour*) raft-ctl set colour green ;;
    *change.json*) echo '{"then":[{"put":{"key":"a","value":"1"}}]}' >change.json ;;
    *'$lease'*) replay '^lease='; export lease ;;
    *--after*) for n in {1..42}; do raft-ctl -q set a "$n"; done ;;
    *config/*) while raft-ctl -q set config/a 1; do sleep .1; done & ;;
    *--show*) raft-ctl lock db --value here -- sleep 600 & await raft-ctl lock db --show ;;
    *'remove n4') raft-ctl members add n4=127.0.0.1:7004 ;;
    *'import https'*) # raft-node stands in for etcd
        raft-node keygen --out belt.key && raft-node keygen --etcd belt.key --out certs && mv certs/* .
        serve raft-node --id etcd --listen etcd:2379 --key-file belt.key --server-name etcd ;;
    *import*) serve raft-node --id etcd --listen 0.0.0.0:2379 --advertise 10.0.0.1:2379 --insecure ;;
    esac
}

replica_cluster() {
    netbelt cluster --kind replica up
    serve replica-node --id node-1 --listen 0 && kill $! && wait $!
    mkdir -p node-1.replica/rejected
    grep -m 1 -A 1 'head -1 node-1.replica' "$root/docs/replica-node.md" | tail -n 1 >node-1.replica/rejected/1-2.jsonl
    echo '{"key":"user","value":"Ada"}' >backup.jsonl
    if has after=; then for n in 1 2; do curl -fL -X PUT -d "$n" 127.0.0.1:4001/key/user; done; fi
}

bully_cluster() {
    rule=$(has /leader && echo lowest || echo highest)
    for n in 3 2 1; do
        serve bully-elect --id "$n" --listen "127.0.0.1:710$n" --rule "$rule" --peer 1=127.0.0.1:7101,2=127.0.0.1:7102,3=127.0.0.1:7103 "$@"
    done
    bully-elect wait 127.0.0.1:7101 --timeout 1m
}

# Also replaces the placeholders KEY, TARGET and HASH.
dht_network() {
    serve dht-node
    export DHT_BOOTSTRAP=127.0.0.1:6881
    has dht-get || return 0
    for name in greeting notes NAME; do dht-put "$name" hello; done
    dht-put --public board hello
    dht-put --salt foobar hello
    key=$(dht-put name hello | cut -d / -f 1) target=$(dht-put --immutable hello --json | jq -r .target)
    dht-put --announce "$target" --port 7000
    example=${example//KEY/$key} && example=${example//TARGET/$target} && example=${example//HASH/$target}
}

sync_directories() {
    mkdir app docs notes other
    echo text | tee app/main.c docs/thesis.tex >notes/todo.txt
    case $line in
    *'restore docs'*) replay ' once ' && rm docs/thesis.tex ;;
    *' pair '*)
        sync-peer init other --folder notes
        sync-peer pair other <<<y &
        exec <<<y ;;
    *--at*)
        needs faketime
        mount -n -t tmpfs none /dev/shm # faketime names a semaphore there after its process id
        faketime -m --exclude-monotonic -f -3h sync-peer once notes --with nas:notes
        echo more >>notes/todo.txt
        serve sync-peer run notes --with nas:notes && sync-peer wait notes ;;
    *todo.txt*) sync-peer once notes --with nas:notes ;;
    'sync-peer run notes') sync-peer init notes ;;
    esac
}

stand_ins() {
    case $line in
    *' keygen'*) replay . ;;
    */etc/etcd/*) echo 'name: one' >etcd.conf.yml && example=${example/\/etc\/etcd/.} ;;
    'netbelt cluster'*' up'*) ;;
    'netbelt cluster --kind'*) replay --kind ;;
    'netbelt cluster'*) netbelt cluster up ;;
    *nats://*) queue ;;
    *worker-pool*) program "$bin/curl" true ;;
    *HTTP/1*:8080*)
        needs python3
        python3 -m http.server --bind 127.0.0.1 8080 &
        await tcp-echo probe 127.0.0.1:8080 ;;
    *tcp-echo*) tcp_servers ;;
    *udp-send*) udp_server ;;
    *dht-get* | *dht-put* | *--bootstrap*) dht_network ;;
    sync-peer*) sync_directories ;;
    *f8.jsonl*) cp "$root/crates/sim/tests/protocols/simulation/scripts/figure-8.netsim" . && replay figure-8 ;;
    'raft-node dump'*) serve raft-node --id n1 && raft-ctl set a 1 && kill $! && wait $! ;;
    *--join\ 127* | *'raft-node restore'* | *etcdutl*) raft_cluster ;;
    *--address*) ip address flush dev eth0 && ip address add 192.0.2.1/24 dev eth0 ;;
    'bully-elect move'*) bully_cluster --sticky ;;
    *--id* | NODE_ID=*) raft-node keygen --out belt.key && program "$bin/my-service" 'exec sleep 600' ;;
    *:4001* | *:4002* | *.replica*) replica_cluster ;;
    *:7101*) bully_cluster ;;
    *' once/backup'*) raft_cluster && raft-ctl once backup -- true ;;
    *raft-ctl* | *:7001* | belt-view*) raft_cluster ;;
    esac
}

# Prints the id of the first tool in the example.
tool() { pgrep -o -s "$shell" '^(tcp-|udp-|dht-|raft-|replica-|bully-|belt-|sync-|worker-|netsim|netbelt)'; }
has_ended() { ! kill -0 "$shell" 2>/dev/null; }
handles_sigterm() { pid=$(tool) && ((0x$(sed -n 's/^SigCgt:\s*//p' "/proc/$pid/status") & 1 << 14)); }
is_up() { has_ended || { handles_sigterm && ss "$1" | grep "pid=$pid,"; }; }

network
files
stand_ins >&2
# `wait` gives the exit code of an example that ends with &.
setsid bash -o pipefail -ec "$example"$'\n''code=$?; [ -z "$!" ] || wait $!; exit $code' <&0 >../stdout &
shell=$! stopped=0

# A server must end with 0 at SIGTERM. Other endless commands, and sweeps of netsim, must run for a while.
if has '^(tcp-echo serve|udp-listen)'; then
    await is_up -lntuxp
    has_ended || kill "$pid"
elif has '(node|elect) --id|^NODE_ID|netbelt etcd( |$)|dht-node|netsim play|--web|sync-peer run|worker-pool work'; then
    await is_up -antuxp
    sleep 1
    has_ended || kill "$pid"
elif has 'watch|keep-alive|--follow|^belt-view$|^netsim.*(--seeds|--nodes [0-9]{4})' && ! has --count; then
    sleep 3
    if pid=$(tool); then kill "$pid" && stopped=143; fi
fi
await has_ended
code=0 && wait "$shell" || code=$?
tail -c 2000 ../stdout
[ "$code" = "$stopped" ] || exit "$code"
