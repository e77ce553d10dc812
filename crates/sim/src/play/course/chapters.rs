//! The texts and scripts of the course. They must fit on a phone together with the picture.

use super::parts::{Chapter, Focus, Step, Task};
use crate::play::goal::Goal;

pub(super) const CHAPTERS: &[Chapter] = &[ONE_COPY, REPLICATION, BULLY, ELECTION, LOG, RULES, DHT];

const ONE_COPY: Chapter = Chapter {
    name: "copy",
    title: "One copy",
    summary: "Acknowledgements, crashes and disks",
    protocol: "replica",
    steps: &[
        Step::new(
            "An acknowledgement is a promise",
            "A client writes a=x. The server n1 stores the write on its disk, and answers “ok”. The write is acknowledged, so \
             the client relies on it.",
            "put 1 a x; expect 1 put=acknowledged",
        )
        .after("nodes 1"),
        Step::new(
            "A crash stops the service",
            "n1 crashes. The data is still on its disk, but no client can read it. With one copy, every crash and every upgrade \
             is an outage.",
            "crash 1; get 1 a",
        ),
        Step::new(
            "The disk brings the data back",
            "n1 restarts and replays its log: the row of boxes, with an entry for each write and an empty one (–) for each start. \
             The client reads x again, because the disk has survived.",
            "restart 1; get 1 a; expect 1 got=x",
        ),
    ],
    task: Task {
        title: "Break the promise",
        text: "This server is empty. Use the buttons to get a write acknowledged, and then lose it for good.",
        hint: "Write first. A crash is not enough, because the disk survives it.",
        preparation: "nodes 1",
        buttons: "put get crash restart wipe",
        wait_ms: 1000,
        goal: Goal::LostWrite,
        moral: "One broken disk has taken the only copy. Data needs several machines.",
        command: "scripts/raft-lost-disk.sh",
    },
};

const ALL_HAVE_X: &str = "nodes 3; pass 8500; put 1 a x; pass 300";

const REPLICATION: Chapter = Chapter {
    name: "replication",
    title: "Replication",
    summary: "Failover, stale reads and lost writes",
    protocol: "replica",
    steps: &[
        Step::new(
            "One node takes the writes",
            "Three servers, called nodes, keep a copy each. Only the leader takes writes, so they have one order. It answers “ok” \
             at once, while the copies (A) are still in flight: replication is asynchronous.",
            "put 1 a x; pass 60; expect 1 put=acknowledged; expect 2 store=none",
        )
        .after("nodes 3; pass 8500"),
        Step::new(
            "The followers copy its log",
            "The other nodes are followers. Each appends the write to its log, and confirms it (✓). From here on, a=x survives \
             the loss of any disk.",
            "pass 120; expect 2 last=2; expect 3 last=2",
        ),
        Step::new(
            "Silence reveals a crash",
            "The arc around a follower is its election timer, which each message of the leader resets. n1 crashes, so the timers \
             run down.",
            "pass 120; crash 1; pass 6000; expect 2 leader=1; expect 3 leader=1",
        ),
        Step::new(
            "A follower takes over",
            "The timers run out. The logs are equal, so the lowest number, n2, takes over: a failover. Each new leader starts a new \
             term. n1 is still down, but the client can read x.",
            "pass 1600; get 2 a; expect 2 state=leader term=2 got=x",
        ),
        Step::new(
            "A stale read",
            "Start again, with a=x on all nodes. n1 acknowledges a=y, and the client reads from n3 before the copy (A) arrives. It \
             gets the old value x. Replication lag causes such stale reads.",
            "put 1 a y; pass 60; get 3 a; expect 1 put=acknowledged store=a=y; expect 3 got=x",
        )
        .after(ALL_HAVE_X)
        .named("stale-read"),
        Step::new(
            "One crash loses a write",
            "Start again. n1 acknowledges a=y, but crashes before the copies leave its machine. n2 takes over without y, so even the \
             leader answers x. That is the risk of asynchronous replication.",
            "put 1 a y; crash 1; drop all; pass 8000; get 2 a; expect 1 up=false; expect 2 state=leader got=x lacks=a=y",
        )
        .after(ALL_HAVE_X)
        .named("lost-write"),
        Step::new(
            "The old leader rolls back",
            "n2 accepts a=z, and n1 restarts with y on its disk. The logs have diverged, so n1 rolls back y and copies z. \
             Synchronous replication avoids the loss: its “ok” waits for the copies.",
            "put 2 a z; pass 300; restart 1; pass 2000; expect 1 leader=2 store=a=z rejected=a=y",
        )
        .named("rollback"),
    ],
    task: Task {
        title: "Lose an acknowledged write",
        text: "Make a write vanish from every log, this time without a crash. That takes two leaders with different writes. Click \
               a node to act on it. Time stands still until you press Wait.",
        hint: "Cut off n1, and write to it. Wait for a second leader, and write to that one too. Then heal the network, and wait.",
        preparation: "nodes 3; pass 8500",
        buttons: "put get isolate heal",
        wait_ms: 9000,
        goal: Goal::LostWrite,
        moral: "Two leaders acknowledged writes, but only one log could stay. Copies are not enough: the nodes must also agree \
                on one leader.",
        command: "scripts/replica-faults.sh",
    },
};

const BULLY: Chapter = Chapter {
    name: "bully",
    title: "The bully election",
    summary: "Heartbeats, split brain and quorums",
    protocol: "bully",
    steps: &[
        Step::new(
            "The highest number leads",
            "The bully election has one rule: the running node with the highest number leads. n5 repeats “I am the coordinator” \
             (C). Such a regular message is a heartbeat, and resets the timers.",
            "pass 335; expect 1 leader=5",
        )
        .after("nodes 5; pass 2200"),
        Step::new(
            "A timeout starts an election",
            "n5 crashes, and its heartbeats stop. We let n2 time out first. It becomes a candidate, and sends “election” (E) to all \
             higher nodes: n3, n4 and n5.",
            "pass 165; crash 5; fire 2 silence; pass 35; expect 2 state=candidate; expect 4 state=follower",
        ),
        Step::new(
            "Each node asks the higher ones",
            "n3 and n4 answer “I take over” (A) and become candidates, so n2 will give up. Each asks the nodes above it (E): n3 \
             asks n4 and n5, and n4 asks n5.",
            "pass 70; expect 3 state=candidate; expect 4 state=candidate",
        )
        .named("ask-higher"),
        Step::new(
            "The highest running node wins",
            "n4 answers n3, which gives up too. The crashed n5 never answers n4. After a timeout, n4 therefore leads, and announces \
             that to the others (C).",
            "pass 140; expect 3 state=follower; expect 4 state=candidate; fire 4 silence; pass 35; expect 4 state=leader; expect 2 \
             state=follower",
        ),
        Step::new(
            "Silence can mislead",
            "Start again. This time n5 runs on, but a network partition separates n4 and n5 from the others. To n3, that looks exactly \
             like two crashes, so it leads too. This is a split brain.",
            "isolate 4 5; pass 4000; expect 3 state=leader; expect 5 state=leader",
        )
        .after("nodes 5; pass 1700"),
        Step::new(
            "A majority prevents it",
            "The same partition, but a leader needs the lasting support of a majority, or quorum: three of five. Only one side can have \
             that. n5 steps down, and gets only two trial votes (pre-votes). n3 is elected.",
            "isolate 4 5; pass 2100; expect 3 state=leader; expect 5 leader=none",
        )
        .after("nodes 5 quorum=on; pass 2200"),
    ],
    task: Task {
        title: "Get three leaders",
        text: "The quorum rule is off again. Make three nodes act as leaders at the same time.",
        hint: "Each part of a divided network elects its own leader. Cut off two nodes, one after the other, and wait.",
        preparation: "nodes 5; pass 1700",
        buttons: "crash restart isolate heal",
        wait_ms: 4000,
        goal: Goal::Leaders(3),
        moral: "No node can distinguish a crash from a partition. That is why Raft lets a majority decide everything.",
        command: "scripts/bully-split-brain.sh",
    },
};

const ELECTION: Chapter = Chapter {
    name: "election",
    title: "Raft's election",
    summary: "Terms, split votes and random timeouts",
    protocol: "raft",
    steps: &[
        Step::new(
            "Each timer is random",
            "Raft is a protocol that needs a majority for each leader and each write. No node outranks another. All start as \
             followers, with timers of random length. Watch the arcs: n2 has the shortest.",
            "pass 170; expect 2 state=follower",
        )
        .after("nodes 5 prevote=off checkquorum=off"),
        Step::new(
            "A candidate asks for votes",
            "The timer of n2 runs out. It starts term 1 as a candidate, votes for itself, and asks the others (V). Click any \
             message to see its fields.",
            "pass 33; expect 2 state=candidate voted_for=2",
        )
        .showing(Focus::Sign("V")),
        Step::new(
            "Each node has one vote per term",
            "Each node gives its vote (✓) to the first candidate that asks, and stores that on its disk. One vote has arrived \
             so far. Two of five are not enough.",
            "pass 15; next 1; expect 2 state=candidate; expect 5 voted_for=2",
        ),
        Step::new(
            "A majority elects the leader",
            "With the third vote, n2 leads. A rival would need three votes too, so one node would have to vote twice. Therefore \
             a term never has two leaders.",
            "pass 15; expect 2 state=leader",
        ),
        Step::new(
            "The leader crashes",
            "The heartbeats of n2 reset the election timers, until n2 crashes. The timer of n3 runs out first, so n3 starts term 2 \
             and asks for votes (V).",
            "pass 100; crash 2; pass 168; expect 2 up=false; expect 3 state=candidate term=2",
        )
        .named("leader-crash"),
        Step::new(
            "A new leader takes over",
            "In a new term, every node has a new vote. n3 wins a majority and replaces n2. When n2 restarts, a message with the \
             higher term makes it follow n3.",
            "pass 50; restart 2; pass 90; expect 3 state=leader term=2; expect 2 leader=3 term=2",
        )
        .named("failover"),
        Step::new(
            "A split vote",
            "Start again, with n2 down. Suppose that n1 and n4 time out at the same moment. n5 votes for n1, and n3 for n4. Neither \
             candidate gets three votes, so term 1 has no leader.",
            "fire 1 election; fire 4 election; pass 14; deliver 1 5; deliver 4 3; pass 20; expect 1 state=candidate term=1; expect \
             4 state=candidate term=1; expect 5 voted_for=1; expect 3 voted_for=4",
        )
        .after("nodes 5 prevote=off checkquorum=off; crash 2")
        .named("split-vote"),
        Step::new(
            "Random timeouts break the tie",
            "With equal timeouts, the vote could split in every term. So each node draws a random election timeout, from 150 to 300 \
             ms. n4 times out first, and wins term 2 before a rival starts.",
            "pass 260; expect 4 state=leader term=2",
        )
        .named("random-timeouts"),
        Step::new(
            "A pre-vote keeps the peace",
            "A higher term deposes a leader, so a real raft-node first asks whether it could win: a pre-vote. Start again under n2. \
             n3 is cut off and stays in term 1, so its return will not disturb n2.",
            "isolate 3; pass 140; expect 3 pre_vote=true term=1; expect 2 state=leader",
        )
        .after("nodes 5; pass 400"),
    ],
    task: Task {
        title: "Make n1 the leader",
        text: "Three of five nodes are down, and there is no pre-vote. Get n1 elected. “Time out” lets a node's timer run out at once.",
        hint: "n1 needs three votes, and must ask first. Restart a node, then time out n1, and wait.",
        preparation: "nodes 5 prevote=off checkquorum=off; crash 3; crash 4; crash 5",
        buttons: "crash restart fire",
        wait_ms: 120,
        goal: Goal::LeaderIs(1),
        moral: "Any node can lead, but only with a majority of all five. Without one, Raft stops rather than risk two leaders.",
        command: "scripts/raft-failover.sh",
    },
};

const LED_BY_N1: &str = "nodes 3 prevote=off checkquorum=off; fire 1 election; pass 112";

const LOG: Chapter = Chapter {
    name: "log",
    title: "Raft's log",
    summary: "Commits, log repair and linearizable reads",
    protocol: "raft",
    steps: &[
        Step::new(
            "The client must wait",
            "The leader appends x to its log, and sends it to the followers (A). Unlike the leader in chapter 2, it does not \
             answer yet, because x has only one copy.",
            "write 1 x; pass 7; expect 1 last=2 commit=1",
        )
        .after(LED_BY_N1),
        Step::new(
            "An entry must fit",
            "Each append names the entry before it, by index and term. A follower accepts x only if it has that previous entry. \
             So two logs that share an entry also share all earlier ones.",
            "pass 3; expect 2 last=1",
        )
        .showing(Focus::Sign("A")),
        Step::new(
            "A majority commits",
            "The followers store x, and confirm it. Once two of three disks have it, x is committed: its box fills, n1 applies it to \
             its data, and the client gets “ok”. The followers learn of that later.",
            "pass 21; expect 1 commit=2; expect 2 last=2 commit=1",
        ),
        Step::new(
            "A follower forwards a write",
            "The client need not know the leader. It sends y to n3, which forwards it to n1. When n1 reports the commit, n3 \
             answers the client.",
            "pass 20; write 3 y; pass 61; expect 1 data=x,y",
        ),
        Step::new(
            "The leader tracks each follower",
            "n3 is cut off, and z commits without it. For each follower, n1 keeps the last entry known to match, and the next \
             entry to send. n3 matches only up to entry 3.",
            "isolate 3; write 1 z; pass 31; expect 1 commit=4; expect 3 last=3",
        )
        .showing(Focus::Node(1)),
        Step::new(
            "The leader repairs a log",
            "The network heals. n3 rejects an append, because it lacks the previous entry. n1 goes back, and sends z again. A \
             follower discards any entries that differ from the leader's.",
            "heal; pass 90; expect 3 last=4; expect 1 state=leader",
        )
        .showing(Focus::Node(1)),
        Step::new(
            "A majority prevents a stale read",
            "n1 is cut off, and n2 takes over and commits w. The stale leader n1 lacks w. It may answer a read only after a \
             majority confirms its leadership, so the client waits. Such a read is linearizable.",
            "isolate 1; fire 2 election; pass 70; write 2 w; pass 40; read 1; pass 100; expect 1 state=leader data=x,y,z \
             read=waits; expect 2 state=leader data=x,y,z,w",
        )
        .named("read"),
    ],
    task: Task {
        title: "Get a write discarded",
        text: "Try the trick of chapter 2 on Raft: get a write into a log, and have it replaced. In this task, nodes neither \
               forward nor retry writes.",
        hint: "Cut off n1, and write to it. Wait until another node leads. Then heal the network, and wait.",
        preparation: LED_BY_N1,
        buttons: "propose crash restart isolate heal",
        wait_ms: 300,
        goal: Goal::DiscardedWrite,
        moral: "The write was never committed, and is in no log. The client got an error instead of “ok”, so no promise \
                was broken. A real raft-node would retry at the new leader.",
        command: "scripts/raft-partition.sh",
    },
};

const N3_LACKS_X: &str =
    "nodes 3 prevote=off checkquorum=off; fire 1 election; pass 112; isolate 3; write 1 x; pass 100; crash 1; heal";

const RULES: Chapter = Chapter {
    name: "rules",
    title: "Breaking a rule",
    summary: "Why votes and entries must be durable",
    protocol: "raft",
    steps: &[
        Step::new(
            "No vote for an older log",
            "n1 committed x with n2, and crashed. n3 lacks x, and asks for votes. n2 rejects it, because its own log is newer. \
             Every majority has a node with x, so every leader will have x.",
            "pass 78; expect 3 state=candidate; expect 2 term=2 voted_for=none",
        )
        .after(N3_LACKS_X),
        Step::new(
            "A node must never forget",
            "That argument needs nodes to keep their votes and entries. Break this rule. In a new cluster, n1 cannot reach n3, and \
             wins with the vote of n2. Then n2 loses its disk, and is back in term 0.",
            "fire 1 election; pass 61; wipe 2; expect 1 state=leader; expect 2 term=0",
        )
        .after("nodes 3 prevote=off checkquorum=off; cut 1 3; cut 3 1"),
        Step::new(
            "The checker notices",
            "n3 asks for votes in term 1, and n2 votes a second time. The simulator checks Raft's guarantees after each event, \
             and stops. The menu “Break a rule” has more such bugs.",
            "fire 3 election; pass 30",
        ),
    ],
    task: Task {
        title: "Lose a committed entry",
        text: "x is committed and acknowledged, and n1 is down. Get a leader elected that lacks x.",
        hint: "Only the log of n2 keeps n3 from winning. Erase the disk of n2, time out n3, and wait.",
        preparation: N3_LACKS_X,
        buttons: "wipe fire",
        wait_ms: 120,
        goal: Goal::LeaderWithoutCommittedEntry,
        moral: "The new leader lacks x, because a voter has lost its log. That is why real nodes reject a peer that returns \
                with an empty disk.",
        command: "scripts/raft-lost-disk.sh",
    },
};

/// The network of the lesson `dht-lookup`, whose script explains these lines.
macro_rules! network {
    ($more:literal) => {
        concat!(
            "nodes 16 n15:manner=read-only; wipe 4; wipe 4; run 12000; isolate 4 6 7 8 9 10 14 16; wipe 1; deliver all; heal; ",
            "wipe 15; drop all; ",
            $more
        )
    };
}

const DHT: Chapter = Chapter {
    name: "dht",
    title: "The DHT",
    summary: "XOR distance, buckets and lookups",
    protocol: "dht",
    steps: &[
        Step::new(
            "Nodes and keys have ids",
            "A million nodes cannot all copy one log. In a distributed hash table (DHT), each value lives on a few. Each node has a \
             random id, which orders this ring. The key “photo” gets an id computed from its letters.",
            "",
        )
        .after(network!("")),
        Step::new(
            "Distance is XOR",
            "XOR has a 1 where two ids differ. For n4 and the key, 01010000 XOR 01011000 is 00001000, so the distance (d) is 8. The \
             table marks the leading bits that agree: the more, the closer.",
            "",
        ),
        Step::new(
            "The closest nodes store the value",
            "The client writes x through n12, which finds the eight nodes closest to the key. Each stores a copy. A reader can \
             compute the same distances, so no directory is needed.",
            "put 12 photo x; deliver all; expect 12 put=8 copies; expect 4 keeps=photo",
        ),
        Step::new(
            "Buckets sort the contacts",
            "A node groups the nodes that it knows by the first bit that differs from its own id. Here all fit. In a large network the \
             far buckets overflow, so most far nodes stay unknown.",
            "",
        )
        .showing(Focus::Node(4)),
        Step::new(
            "A lookup starts anywhere",
            "The client reads through the guest n15, which stores nothing and knows only n1. Asking n1 is the first hop. n1 lacks the \
             value, and names its contacts that are closest to the key (N).",
            "get 15 photo; pass 22; expect 1 keeps=none",
        )
        .showing(Focus::Sign("N")),
        Step::new(
            "Each hop gets closer",
            "n15 asks the closest of these, several at once. They name still closer nodes. Each hop matches at least one more \
             bit of the key, so even a million nodes need at most about 20 hops.",
            "pass 30; expect 15 got=waits",
        ),
        Step::new(
            "The closest nodes answer",
            "The third hop reaches nodes that have the value. n15 asks all eight, to get the newest version, and answers \
             the client.",
            "deliver all; expect 15 got=x",
        ),
        Step::new(
            "The value moves on",
            "n4 and n7 crash, and half an hour passes. The other holders notice the silence, and copy the value to the next \
             closest nodes. It has eight copies again.",
            "crash 4; crash 7; pass 1800000; expect 3 keeps=photo; expect 12 keeps=photo",
        ),
    ],
    task: Task {
        title: "Keep the value alive",
        text: "Six of the eight holders have just crashed. n4 and n7 must go too. Crash both, without losing the value.",
        hint: "Wait first, so that n4 and n7 can copy the value to other nodes. Then crash them.",
        preparation: network!("put 12 photo x; deliver all; crash 6; crash 8; crash 9; crash 10; crash 14; crash 16"),
        buttons: "crash",
        wait_ms: 1_800_000,
        goal: Goal::ValueOutlives(&[4, 6, 7, 8, 9, 10, 14, 16]),
        moral: "All eight first holders are gone, and the value lives on. That ends the course. The menus have more lessons, and \
                free play.",
        command: "scripts/dht-demo.sh",
    },
};
