"""Sends the same seeded random requests to etcd and to three raft-nodes, and compares the answers.

Not compared: ids of members, terms, time that a lease has left, how events are split into messages (but one revision
must not be split), and the few cases, marked "etcd:" below, where etcd itself is erratic.
"""

import collections
import os
import random
from typing import Any

from api import Gateway, Grpc
from servers import Cluster, Etcd

Json = dict[str, Any]

# At most 12 keys, because etcd's sort keeps equal items in key order only up to that length.
KEYS = [b"a", b"a\0", b"a/1", b"a/2", b"a0", b"b", b"b/1", b"c", b"\xc3\xa9", b"\xff", b"\xff\xff"]
VALUES = [b"", b"0", b"1", b"2", b"\0\xff", b"x" * 300]
LEASES = [1, 2, 3, 2**63 - 1]
# Fields that hold a revision. Here they count from 1 at the start of a run, and 0 means "none".
REVISIONS = {"revision", "create_revision", "mod_revision", "start_revision", "compact_revision"}
FILTERS = [f"{bound}_{kind}_revision" for bound in ("min", "max") for kind in ("mod", "create")]
IGNORED = {"cluster_id", "member_id", "raft_term"}
STEPS = 300


class Store:
    """Translates between the revisions of a run and those of one store."""

    def __init__(self, name: str, client: Gateway | Grpc) -> None:
        self.name, self.client, self.base = name, client, 0

    def encode(self, item: Any, name: str = "") -> Any:
        if isinstance(item, dict):
            return {field: self.encode(value, field) for field, value in item.items()}
        if isinstance(item, list):
            return [self.encode(value, name) for value in item]
        return item + self.base if (name in REVISIONS or name in FILTERS) and item > 0 else item

    def decode(self, item: Any, name: str = "") -> Any:
        if isinstance(item, dict):
            return {field: self.decode(value, field) for field, value in item.items() if field not in IGNORED}
        if isinstance(item, list):
            return [self.decode(value, name) for value in item]
        if name in REVISIONS:  # a gateway writes 64-bit integers as strings
            return int(item) - self.base if isinstance(item, str) else f"{item!r} is no string"
        return item

    def call(self, path: str, request: Json) -> Json:
        answer: Json = self.decode(self.client.call(path, self.encode(request)))
        if path == "lease/timetolive" and int(answer.get("TTL", 0)) > 0:
            answer["TTL"] = "positive"
        for unordered in ("keys", "leases"):
            answer.get(unordered, []).sort(key=repr)
        if answer.get("status") == 412:  # etcd: builds differ in their status for code 9
            answer["status"] = 400
        return answer

    def reset(self) -> None:
        """Empties the store, and makes its current revision number 1."""
        self.base = 0
        for lease in self.call("lease/leases", {}).get("leases", []):
            self.call("lease/revoke", lease)
        self.call("kv/put", {"key": b"a"})
        self.call("kv/deleterange", {"key": b"\0", "range_end": b"\0"})
        self.base = self.call("kv/range", {"key": b"a"})["header"]["revision"] - 1
        self.call("kv/compaction", {"revision": 1, "physical": True})

    def watch(self, request: Json, meanwhile: list[tuple[str, Json]]) -> Json:
        """Opens a watch, makes the calls of `meanwhile`, and reads events up to the last of these calls."""
        with self.client.open("watch", self.encode({"create_request": request})) as stream:
            seen: Json = {"created": self.decode(stream.read()), "events": []}
            seen["meanwhile"] = [self.call(*call) for call in meanwhile]
            last, reached = seen["meanwhile"][-1]["header"]["revision"], 0
            while reached < last - 1 and not seen["created"].get("canceled"):
                message = self.decode(stream.read())
                if message.get("canceled"):
                    return seen | {"end": {name: value for name, value in message.items() if name != "header"}}
                events = message.get("events", [])
                if events and events[0]["kv"]["mod_revision"] <= reached:
                    seen["fault"] = f"revision {reached} is split or out of order"
                reached = events[-1]["kv"]["mod_revision"] if events else reached
                # The last two calls are a put and a delete, so that one passes each filter. They only mark the end.
                seen["events"] += [event for event in events if event["kv"]["mod_revision"] < last - 1]
            return seen


class Generator:
    """Makes requests. It follows the first store's revisions, so that many requests aim at the edges of history."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.now = self.compacted = 1

    def some(self, chance: float, **fields: Any) -> Json:
        return {name: value for name, value in fields.items() if self.random.random() < chance}

    def revision(self) -> int:
        edge = self.random.choice([self.now, self.compacted]) + self.random.randint(-1, 1)
        return max(1, self.random.choice([edge, self.random.randint(self.compacted, self.now)]))

    def span(self) -> Json:
        """Returns one key, a prefix, any range (even a reversed one), or everything from a key on."""
        key = self.random.choice(KEYS)
        spans = [(key, b""), (key, b""), (b"a/", b"a0"), (key, self.random.choice(KEYS)), (key, b"\0"), (b"\0", b"\0")]
        key, end = self.random.choice(spans)
        return {"key": key, "range_end": end} | self.some(0.01, key=b"")

    def put(self) -> Json:
        pick = self.random.choice
        request = {"key": pick(KEYS)} | self.some(0.85, value=pick(VALUES)) | self.some(0.15, lease=pick(LEASES))
        return request | self.some(0.3, prev_kv=True) | self.some(0.04, ignore_value=True, ignore_lease=True)

    def range(self) -> Json:
        pick = self.random.choice
        request = self.span() | self.some(0.35, limit=pick([1, 2, 3, 20]), revision=self.revision())
        request |= self.some(0.1, keys_only=True, count_only=True, serializable=True)
        request |= self.some(0.08, **{name: self.revision() for name in FILTERS})
        if self.random.random() < 0.3:
            target = pick(["KEY", "VERSION", "CREATE", "MOD", "VALUE"])
            # etcd: with a limit, a target and no order, it sorts only the first limit + 1 keys.
            orders = ["ASCEND", "DESCEND", 1, 2] + ([] if "limit" in request else ["NONE"])
            request |= {"sort_target": target, "sort_order": pick(orders)}
        return request

    def delete_range(self) -> Json:
        span = self.span() if self.random.random() < 0.3 else {"key": self.random.choice(KEYS)}
        return span | self.some(0.5, prev_kv=True)

    def compare(self) -> Json:
        pick = self.random.choice
        targets: list[Json] = [
            {"target": "VERSION", "version": pick([0, 1, 2])},
            {"target": "CREATE", "create_revision": pick([0, self.revision()])},
            {"target": "MOD", "mod_revision": pick([0, self.revision()])},
            {"target": "VALUE", "value": pick(VALUES)},
            {"target": "LEASE", "lease": pick([0, *LEASES])},
        ]
        return self.span() | pick(targets) | {"result": pick(["EQUAL", "NOT_EQUAL", "GREATER", "LESS"])}

    def txn(self, depth: int = 0) -> Json:
        def operation() -> Json:
            kind = self.random.choice(["put", "put", "range", "delete_range"] + ["txn"] * (depth < 2))
            request = self.txn(depth + 1) if kind == "txn" else getattr(self, kind)()
            # etcd: its check for a key that is both put and deleted misses open ranges, and some nested deletes.
            if kind == "delete_range" and depth > 0:
                request = {"key": b"never put"}
            elif kind == "delete_range" and request.get("range_end") and request["range_end"] <= request["key"]:
                request["range_end"] = b"\xff\xff\xff"
            return {"request_" + kind: request}

        branches = {name: [operation() for _ in range(self.random.randint(0, 3))] for name in ("success", "failure")}
        return {"compare": [self.compare() for _ in range(self.random.randint(0, 2))], **branches}

    def call(self) -> tuple[str, Json]:
        lease = {"ID": self.random.choice(LEASES)}
        choices: list[tuple[int, str, Json]] = [
            (25, "kv/put", self.put()),
            (25, "kv/range", self.range()),
            (25, "kv/txn", self.txn()),
            (6, "kv/deleterange", self.delete_range()),
            (2, "kv/compaction", {"revision": self.revision(), "physical": True}),
            (5, "lease/grant", lease | {"TTL": self.random.choice([600, 600, 9000, 9_000_000_001])}),
            (2, "lease/revoke", lease),
            (2, "lease/keepalive", lease),
            (2, "lease/timetolive", lease | self.some(0.7, keys=True)),
            (1, "lease/leases", {}),
        ]
        _, path, request = self.random.choices(choices, [weight for weight, _, _ in choices])[0]
        return path, request

    def watch(self) -> tuple[Json, list[tuple[str, Json]]]:
        """Returns a watch, and the calls to make while it is open."""
        request = self.span() | self.some(0.8, start_revision=self.revision()) | self.some(0.5, prev_kv=True)
        request |= self.some(0.2, filters=[self.random.choice(["NOPUT", "NODELETE"])], watch_id=7)
        if request.get("start_revision") == self.compacted:
            request["start_revision"] += 1  # etcd: at that revision it omits prev_kv, and 3.4.23 loses a delete
        meanwhile = [call for call in (self.call() for _ in range(3)) if call[0] != "kv/compaction"]
        marker = {"key": request["key"] or b"\0"}
        return request, [*meanwhile, ("kv/put", marker), ("kv/put", marker), ("kv/deleterange", marker)]


def difference(first: Any, second: Any, path: str = "answer") -> str | None:
    """Describes the first place where two answers differ."""
    if isinstance(first, dict) and isinstance(second, dict):
        names = [name for name in sorted(first | second) if name != "status" or name in second]  # gRPC has no HTTP status
        parts = [(f"{path}.{name}", first.get(name), second.get(name)) for name in names]
    elif isinstance(first, list) and isinstance(second, list) and len(first) == len(second):
        parts = [(f"{path}[{index}]", *pair) for index, pair in enumerate(zip(first, second, strict=True))]
    else:
        return None if first == second else f"{path}: {first!r:.300} against {second!r:.300}"
    return next(filter(None, (difference(one, other, place) for place, one, other in parts)), None)


def run(stores: list[Store], seed: int, tally: collections.Counter[str]) -> None:
    """Checks that both stores give the same answers to one sequence."""
    generator = Generator(seed)
    for store in stores:
        store.reset()
    for step in range(STEPS):
        if generator.random.random() < 0.04:
            path, (request, meanwhile) = "watch", generator.watch()
            answers = [store.watch(request, meanwhile) for store in stores]
            request, latest = request | {"meanwhile": meanwhile}, answers[0]["meanwhile"][-1]
            tally["watch: events"] += len(answers[0]["events"])
            tally["watch: compacted"] += "end" in answers[0]
        else:
            path, request = generator.call()
            answers = [store.call(path, request) for store in stores]
            latest = answers[0]
        tally[f"{path}: {answers[0].get('message', 'ok')}"] += 1
        errors = " ".join(answer.get("message", "") for answer in answers)
        if path == "kv/txn" and "not found" in errors and "required revision" in errors:
            continue  # etcd: if a put and a range both fail, 3.5 reports the put, and 3.6 whichever comes first
        found = difference(*answers) or answers[0].get("fault")
        assert not found, f"seed {seed}, step {step}: {path} {request}\netcd: {answers[0]}\n{stores[1].name}: {answers[1]}\n{found}"
        generator.now = latest.get("header", {}).get("revision", generator.now)
        if path == "kv/compaction" and "status" not in latest:
            generator.compacted = request["revision"]


def test_random_requests_get_the_answers_of_etcd() -> None:
    first, runs = int(os.environ["SEED"]), int(os.environ["RUNS"])
    tally: collections.Counter[str] = collections.Counter()
    with Etcd() as etcd, Cluster() as cluster:
        nodes = {"a follower": cluster.addr, "the leader": cluster.addrs[cluster.leader()]}
        ways = [(kind, node) for kind in (Gateway, Grpc) for node in nodes]
        for seed in range(first, first + runs):
            kind, node = ways[seed % len(ways)]
            name = f"{kind.__name__} at {node}"
            run([Store("etcd", Gateway(etcd.addr)), Store(name, kind(nodes[node]))], seed, tally)
            tally[f"runs without a difference: {name}"] += 1
    print(*(f"{count:7} {outcome}" for outcome, count in sorted(tally.items())), sep="\n")
