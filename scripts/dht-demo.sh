#!/bin/sh
# DHT exercise 1: a value is stored through one of twenty nodes and found through another, even after half of the nodes are killed.
# shellcheck disable=SC2016,SC2154  # `show` evaluates the command lines, which set variables
set -eu
name=dht-demo
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
chosen_port=${DHT_PORT:-}
begin_demo dht-node dht-put dht-get
explain_pasting
node() { echo "127.0.0.1:$((port + $1 - 1))"; }

step "Start twenty nodes, each with the addresses of two nodes"
warn_of_speed
show "export DHT_BOOTSTRAP=$(node 1),$(node 2) XDG_DATA_HOME=\"\$PWD\""
show_function start_node 'dht-node --listen 127.0.0.1:$1 >$1.log 2>&1 & echo $! >$1.pid'
last=$((port + 19))
show "for p in \$(seq $port $last); do start_node \$p; done"
show "for p in \$(seq $port $last); do until grep -qs joined \$p.log; do sleep 0.1; done; done"

step "Store a value"
ask "dht-put contacts the third node. Which nodes store the value, and how does a client of the ninth node find them?"
show "address=\$(dht-put greeting 'hello, world' --bootstrap $(node 3)) && echo \$address"
show "dht-get \$address --bootstrap $(node 9)" '^hello, world$'
answer "The eight nodes whose IDs are closest to the hash of the address, by XOR distance. A reader computes the same hash, and asks" \
    "each node for closer ones (an iterative lookup)."

step "Store a large value"
ask "Can the DHT store a value that does not fit into one datagram?"
show "seq 20000 >numbers; large=\$(dht-put numbers @numbers --bootstrap $(node 5))"
show "dht-get \$large --out copy --bootstrap $(node 12) && cmp numbers copy && wc -c copy"
answer "Yes. dht-put splits it into chunks, and stores each under its own hash. dht-get verifies and joins them."

step "Every second node crashes"
ask "About half of the value's eight replicas are lost. Does a lookup need a repair first?"
show "for p in \$(seq $((port + 1)) 2 $last); do kill -9 \$(cat \$p.pid); rm \$p.pid; done"
show "dht-get \$address --trace --bootstrap $(node 9)" '^hello, world$'
output_has 'has it'
answer "No. The lookup queries several nodes in parallel, and skips those that time out. One surviving replica is enough."

step "A missing value, and a dead bootstrap node"
ask "How does a script distinguish a missing value from an unreachable network?"
show "dht-get nothing --bootstrap $(node 9); echo exit code \$?" '^exit code 1$'
show "dht-get nothing --bootstrap $(node 2) --timeout 1s; echo exit code \$?" '^exit code 3$'
answer "By the exit code: 1 if the closest nodes respond without the value, and 3 if no node responds."

step "Clean up"
show 'kill $(cat *.pid) && wait $(cat *.pid); unset DHT_BOOTSTRAP XDG_DATA_HOME'
verdict
