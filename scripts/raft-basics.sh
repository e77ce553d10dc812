#!/bin/sh
# Raft exercise 1: three nodes elect a leader, and every node accepts writes and reads. One step needs curl.
# shellcheck disable=SC2016,SC2154  # `show` evaluates the command lines, which set variables
set -eu
name=raft-basics
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/raft-lib.sh
. "$root/scripts/raft-lib.sh"
begin_raft

step "Three nodes elect a leader"
ask "Three identical nodes start at the same time. How many become leader, and how is that decided?"
show_up 3
show 'raft-ctl status --timeout 30s'
assert "exactly one node leads" [ "$(output | awk '$3 == "leader"' | wc -l)" -eq 1 ]
agree() { [ "$(raft-ctl status | awk '/^n. / { print $4, $5 }' | uniq -c | grep -c '^ *3 .* n.$')" = 1 ]; }
assert "all nodes have the same leader and term" eventually agree
answer "One. The node whose random election timeout expires first becomes a candidate, and requests votes. It needs a majority, and each" \
    "node votes once per term, so a term has at most one leader."

step "Every node accepts writes and reads"
ask "What does a follower do with a write, and how soon can a client read that write from another node?"
show_addresses 3
for id in n1 n2 n3; do show "raft-ctl --nodes \$$id set from/$id via-$id --timeout 30s" '^ok'; done
for id in n1 n2 n3; do
    show "for key in from/n1 from/n2 from/n3; do raft-ctl --nodes \$$id get \$key --timeout 30s; done"
    output_is via-n1 via-n2 via-n3
done
show 'raft-ctl get nothing --timeout 30s' 'not found' 1
answer "A follower forwards the write to the leader. Once it is acknowledged, every node returns it: reads are linearizable, because a" \
    "node first catches up to the leader's commit index."

step "Compare-and-set, and delete"
ask "Two clients change the same key, each only if its value is still red. How many succeed?"
show 'raft-ctl set colour red --timeout 30s' '^ok'
show 'raft-ctl cas colour red green --timeout 30s' '^ok'
show 'raft-ctl cas colour red blue --timeout 30s' green 1
show 'raft-ctl get colour --timeout 30s' '^green$'
show 'raft-ctl del colour --timeout 30s'
show 'raft-ctl del colour --timeout 30s' '' 1
answer "One. The log puts all writes in one order, so the second comparison finds green. Likewise, only one delete finds the key."

if command -v curl >/dev/null; then
    step "A client retries a write (needs curl)"
    ask "A response is lost, and the client sends its write again, to another node. Is the write applied twice?"
    write="curl -fsS -H 'Idempotency-Key: basics:1' -d '{\"key\":\"counter\",\"value\":\"1\"}'"
    show "$write \$n1/kv" '"version"'
    first=$(output)
    show "$write \$n2/kv"
    output_is "$first"
    answer "No: both responses have the same version. The cluster recognises the idempotency key, and returns the first result."
else
    echo "SKIPPED a part of $name: needs curl" >&2
fi

step "Compare the nodes"
ask "The nodes share no storage. Do their three stores differ?"
show_checksums
answer "No, the checksums are equal. Each node applies the same log in the same order: this is state machine replication."
end_raft
