#!/bin/sh
# An exercise on sync-peer with three directories: pairing, a conflict, a deletion while a peer is offline, the history, and a restore.
# shellcheck disable=SC2016,SC2154  # `show` evaluates the command lines, which set variables
set -eu
name=sync-demo
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
begin_demo sync-peer
explain_pasting

# start PEER NUMBER [OPTIONS]: without --peer, the peer finds the others by multicast.
start() { show "sync-peer run $1 --listen 0.0.0.0:$((port + $2))${3:+ $3} >$1.log 2>&1 & $1=\$!"; }
stop_all() { show 'kill $ada $ben $cho && wait $ada $ben $cho'; }
to_ada='--peer $ada_addr' to_ben='--peer $ben_addr'
# differences DIR DIR: prints how the directories differ, except for their own state. BusyBox's diff cannot exclude a name.
differences() { LC_ALL=C diff -rq "$1" "$2" 2>&1 | grep -Ev '[/ ]\.sync([/: ]|$)' || true; }
are_same() { [ -z "$(differences ada ben)$(differences ada cho)" ]; }

step "Prepare three directories, each with its own key and ID"
for peer in ada ben cho; do show "sync-peer init $peer --folder notes"; done
show "ada_addr=127.0.0.1:$((port + 1)) ben_addr=127.0.0.1:$((port + 2))"

step "Pair two directories"
ask "An attacker may intercept the first connection. How do Ada and Ben detect that?"
# Not a pipeline, because the clean-up signals only the first process of a job.
show 'echo yes >consent'
show 'sync-peer pair ada --name ben --listen $ada_addr --no-discovery --json <consent >ada.pair 2>&1 &'
show_until 'grep -qs addr ada.pair'
show 'sync-peer pair ben $ada_addr --name ada --json <consent >ben.pair && wait $!'
show "grep -o '\"code\":\"[0-9]*\"' ada.pair ben.pair"
assert "both sides show the same code" [ "$(output | sed -n 's/^ada//p')" = "$(output | sed -n 's/^ben//p')" ]
answer "They compare the six digits before they answer yes. A man in the middle has a separate connection to each side, so the codes" \
    "would differ."

step "Add a third peer by its ID, and change files"
ask "The peers start without each other's addresses. How does a file reach all of them?"
for peer in ada ben; do
    show "sync-peer trust cho \$(sync-peer id $peer) --name $peer"
    show "sync-peer trust $peer \$(sync-peer id cho) --name cho"
done
start ada 1
start ben 2
start cho 3
show "echo 'milk, bread' >ada/shopping"
show 'for i in $(seq 100); do grep -s milk cho/shopping && break; sleep 0.1; done'
if [ -z "$(output)" ]; then
    echo "(This network has no multicast, so the peers need addresses.)"
    stop_all
    start ada 1
    start ben 2 "$to_ada"
    start cho 3 "$to_ada $to_ben"
fi
show_until 'cmp -s ada/shopping ben/shopping && cmp -s ada/shopping cho/shopping'
show 'seq 200000 >large; mkdir ben/photos; cp large ben/photos'
show_until 'cmp -s large ada/photos/large && cmp -s large cho/photos/large'
show 'cksum */shopping */photos/large'
assert "the directories are equal" eventually are_same
answer "Peers discover each other by multicast, or else need --peer. Each watches its directory, and sends changes to the peers that it trusts."

step "Cause a conflict"
ask "While Cho is offline, Ada and Cho edit the same file, and Ben deletes another one. What happens when Cho reconnects?"
show 'kill $cho && wait $cho'
show "echo 'milk, bread, cheese' >ada/shopping; rm ben/photos/large"
show_until 'grep cheese ben/shopping'
show "echo 'milk, bread, wine' >cho/shopping"
start cho 3 "$to_ada $to_ben"
show_until 'grep -q wine ada/shopping && [ ! -e cho/photos/large ]'
show 'sync-peer wait ada --timeout 30s && grep milk */shopping*'
assert "the directories are equal" eventually are_same
assert "both versions exist" [ "$(sort ada/shopping* | tr '\n' ';')" = 'milk, bread, cheese;milk, bread, wine;' ]
show 'sync-peer conflicts ada'
answer "The edits are concurrent, so all peers keep both: the newer one keeps the name, and the other becomes a conflict copy. The" \
    "deletion is replicated like an edit, so Cho deletes its copy too."

step "Show the history of a file, and the author of each line"
show 'sync-peer log ada shopping'
show 'sync-peer blame ada shopping' 'cho .*wine'

step "Restore a deleted file"
ask "Ben has deleted photos/large. Can Ada restore it on all peers?"
show 'sync-peer log ada photos/large | tee changes'
show "sync-peer checkout ada before --at \$(awk 'NR == 1 { print \$1 }' changes)"
show 'cmp large before/photos/large && cat before/shopping' '^milk, bread$'
show 'sync-peer restore ada photos/large'
show 'sync-peer wait ada --timeout 30s && cmp large cho/photos/large && echo restored' '^restored$'
assert "the directories are equal" are_same
show 'sync-peer verify cho'
answer "Yes, each peer keeps old versions. checkout copies an earlier state to another directory. restore makes an old version the newest" \
    "change, which reaches all peers."

step "Clean up"
stop_all
verdict
