"""Sends the same seeded changes of users and roles, and requests of those users, to etcd and to three raft-nodes, and compares the answers.

raft-node follows etcd 3.5.37, which checks more than the installed release. Such requests are marked "3.5.16:" below, and only root sends
them. test_users.py checks that they are denied. "etcd:" marks the cases where etcd itself is erratic.
"""

import collections
import os
from collections.abc import Iterator
from typing import NamedTuple

import pytest
from api import Gateway, Grpc
from servers import Cluster, Etcd
from test_differential import KEYS, LEASES, Generator, Json, Store, difference
from test_snapshots import own_directory  # noqa: F401 (a fixture)

USERS = ["root", "ada", "bob", "é:1"]
ROLES = ["root", "one", "two", "three"]
PASSWORDS = ["first", "second", "ü" * 36]
ANONYMOUS, FORGER = "no token", "a forged token"
# A caller without a valid login gets no stream from raft-node. etcd opens one, and cancels its watcher with the same code and text.
REFUSED_WATCHES = {
    f"rpc error: code = {name} desc = {message}": {"code": code, "message": message, "status": status}
    for name, code, status, message in [
        ("InvalidArgument", 3, 400, "etcdserver: user name is empty"),
        ("Unauthenticated", 16, 401, "etcdserver: invalid auth token"),
    ]
}
STEPS = 400
FIRST_SEED, RUNS = int(os.environ["SEED"]), int(os.environ["RUNS"])


class Step(NamedTuple):
    caller: str
    path: str
    request: Json


class StoreWithLogins(Store):
    """Keeps a client with the last token of each user, also after that token has ended."""

    def __init__(self, name: str, kind: type[Gateway | Grpc], addr: str) -> None:
        super().__init__(name, kind(addr))
        self.kind, self.addr = kind, addr
        self.clients = {ANONYMOUS: self.client, FORGER: kind(addr, token="forged")}

    def perform(self, step: Step) -> Json:
        self.client = self.clients.get(step.caller, self.clients[ANONYMOUS])
        answer = self.call(step.path, step.request)
        if "token" in answer:
            self.clients[step.request["name"]] = self.kind(self.addr, token=answer["token"])
            answer["token"] = "given"
        return answer


class UserGenerator(Generator):
    """Follows etcd's answers, so that most requests come from a user with a valid token and some permissions."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.is_enabled = self.is_restricted = False
        self.passwords: dict[str, str] = {}
        self.logged_in: set[str] = set()
        # etcd: a grant finds only the first permission with its key, so each key of a role has one end.
        ends = {key: [b"", b"\0", *(end for end in KEYS if end > key)] for key in [b"\0", *KEYS]}
        self.ranges = {
            role: [{"key": key, "range_end": self.random.choice(ends[key])} for key in self.random.sample(list(ends), 5)] for role in ROLES
        }

    def span(self) -> Json:
        span = super().span()
        # etcd: its check of an empty or reversed range depends on the shape of its tree of permissions.
        while self.is_restricted and span["range_end"] not in (b"", b"\0") and span["range_end"] <= span["key"]:
            span = super().span()
        return span

    def txn(self, depth: int = 0) -> Json:
        txn = super().txn(depth)
        for branch in ("success", "failure") if self.is_restricted else ():
            # 3.5.16: it checks neither a nested transaction, nor the lease and `prev_kv` of a put.
            txn[branch] = [operation for operation in txn[branch] if "request_txn" not in operation]
            for operation in txn[branch]:
                for field in ("lease", "prev_kv"):
                    operation.get("request_put", {}).pop(field, None)
        return txn

    def permission(self, role: str) -> Json:
        kind = self.random.choice(["READ", "WRITE", "READWRITE", "READWRITE"])
        return {"name": role, "perm": self.random.choice(self.ranges[role]) | {"permType": kind}}

    def administration(self) -> tuple[str, Json]:
        pick = self.random.choice
        user, role = pick(USERS * 5 + ["", "unknown"]), pick(ROLES + ROLES[1:] * 2)
        any_role = pick([role] * 9 + ["", "unknown"])
        invalid = pick([{}, {"perm": {}}, {"perm": {"key": b"b", "range_end": b"a"}}, {"perm": {"key": b"a", "range_end": b"a"}}])
        choices: list[tuple[int, str, Json]] = [
            (1 if self.is_enabled else 30, "enable", {}),
            (2, "disable", {}),
            (3, "status", {}),
            (6, "user/add", {"name": user, "password": pick(PASSWORDS)} | self.some(0.15, options={"no_password": True})),
            (2, "user/delete", {"name": user}),
            (3, "user/changepw", {"name": user, "password": pick(PASSWORDS)}),
            (12, "user/grant", {"user": user, "role": any_role}),
            (6, "user/revoke", {"name": user, "role": any_role}),
            (6, "user/get", {"name": user}),
            (2, "user/list", {}),
            (6, "role/add", {"name": any_role}),
            (2, "role/delete", {"role": any_role}),
            (16, "role/grant", self.permission(role)),
            (2, "role/grant", {"name": any_role} | invalid),
            (8, "role/revoke", {"role": any_role} | pick(self.ranges[role]) | self.some(0.1, range_end=b"z")),
            (6, "role/get", {"role": any_role}),
            (2, "role/list", {}),
        ]
        _, path, request = self.random.choices(choices, [weight for weight, _, _ in choices])[0]
        return f"auth/{path}", request

    def call_of_user(self) -> tuple[str, Json]:
        span = self.span()
        # 3.5.16: it checks only the first key of a watch from a key onwards.
        if self.random.random() < 0.06 and span["range_end"] != b"\0":
            return "watch", {"create_request": span}
        path, request = self.call()
        # 3.5.16: every caller may compact, renew a lease and list the leases.
        while self.is_restricted and path in ("kv/compaction", "lease/keepalive", "lease/leases"):
            path, request = self.call()
        return path, request

    def call_of_stranger(self) -> tuple[str, Json]:
        """Returns a valid request, because raft-node checks the login before it reads a request, and etcd afterwards."""
        key, lease = {"key": self.random.choice(KEYS)}, {"ID": self.random.choice(LEASES), "keys": True}
        calls = [(f"kv/{name}", key) for name in ("put", "range", "deleterange")]
        calls += [("kv/txn", {"compare": [key]}), ("watch", {"create_request": key}), ("lease/timetolive", lease)]
        return self.random.choice(calls)

    def login(self, user: str) -> Step:
        # etcd: a new password ends only one of a user's tokens, so no user gets a second one.
        is_right = user in self.passwords and user not in self.logged_in and self.random.random() < 0.8
        wrong = [password for password in ["", *PASSWORDS] if password != self.passwords.get(user)]
        password = self.passwords[user] if is_right else self.random.choice(wrong)
        return Step(ANONYMOUS, "auth/authenticate", {"name": user, "password": password})

    def step(self) -> Step:
        pick, chance = self.random.choice, self.random.random
        waiting = sorted(self.passwords.keys() - self.logged_in) if self.is_enabled else []
        if chance() < (0.15 if waiting else 0.01):
            return self.login(pick(waiting * 9 + [*USERS, "", "unknown"]))
        administers = chance() < (0.25 if self.is_enabled else 0.7)
        caller = "root" if administers and chance() < 0.8 else pick([*sorted(self.logged_in) * 6, *USERS, ANONYMOUS, FORGER])
        self.is_restricted = self.is_enabled and caller != "root"
        if administers:
            path, request = self.administration()
            # etcd cannot give this user a password later, so it would lock the run out.
            if request.get("name") == "root":
                request.pop("options", None)
            # etcd: it takes a missing login for the user with the empty name.
            if path == "auth/user/get" and caller not in self.logged_in:
                request["name"] = pick(USERS)
            return Step(caller, path, request)
        is_stranger = self.is_enabled and caller not in self.logged_in
        return Step(caller, *(self.call_of_stranger() if is_stranger else self.call_of_user()))

    def steps(self) -> Iterator[Step]:
        for role in ROLES[1:]:
            yield Step(ANONYMOUS, "auth/role/add", {"name": role})
            for _ in range(3):
                yield Step(ANONYMOUS, "auth/role/grant", self.permission(role))
        for user in USERS:
            yield Step(ANONYMOUS, "auth/enable" if user == "root" else "auth/status", {})
            yield Step(ANONYMOUS, "auth/user/add", {"name": user, "password": self.random.choice(PASSWORDS)})
            for role in self.random.sample(ROLES[1:], 2):
                yield Step(ANONYMOUS, "auth/user/grant", {"user": user, "role": role})
        yield Step(ANONYMOUS, "auth/enable", {})
        for _ in range(STEPS):
            if not self.is_enabled and self.random.random() < 0.2:
                yield Step(ANONYMOUS, "auth/user/add", {"name": "root", "password": PASSWORDS[0]})
                yield Step(ANONYMOUS, "auth/user/grant", {"user": "root", "role": "root"})
            yield self.step()

    def follow(self, step: Step, answer: Json) -> None:
        if "code" in answer:
            return
        self.now = answer.get("header", {}).get("revision", self.now)
        name = step.request.get("name", "")
        match step.path:
            case "kv/compaction":
                self.compacted = step.request["revision"]
            case "auth/enable":
                self.is_enabled = True
            case "auth/disable":
                self.is_enabled = False
                self.logged_in.clear()
            case "auth/authenticate":
                self.logged_in.add(name)
            case "auth/user/add" if "options" not in step.request:
                self.passwords[name] = step.request["password"]
            case "auth/user/changepw" if name in self.passwords:
                self.passwords[name] = step.request["password"]
                self.logged_in.discard(name)
            case "auth/user/delete":
                self.passwords.pop(name, None)
                self.logged_in.discard(name)


def run(stores: list[StoreWithLogins], seed: int, tally: collections.Counter[str]) -> None:
    generator = UserGenerator(seed)
    for store in stores:
        store.reset()
    for number, step in enumerate(generator.steps()):
        answers = [store.perform(step) for store in stores]
        answers[0] = REFUSED_WATCHES.get(answers[0].get("cancel_reason", ""), answers[0])
        outcome = answers[0].get("message") or answers[0].get("cancel_reason", "ok")
        is_restricted = step.caller in generator.logged_in - {"root"}
        tally[f"{step.path}{' of a user' * is_restricted}: {outcome}"] += 1
        errors = " ".join(answer.get("message", "") for answer in answers)
        if step.path == "kv/txn" and "not found" in errors and "required revision" in errors:
            continue  # etcd: if a put and a range both fail, 3.5 reports the put, and 3.6 whichever comes first
        found = difference(*answers)
        assert not found, f"seed {seed}, step {number}: {step}\netcd: {answers[0]}\n{stores[1].name}: {answers[1]}\n{found}"
        generator.follow(step, answers[0])


@pytest.fixture(scope="module")
def tally() -> Iterator[collections.Counter[str]]:
    counts: collections.Counter[str] = collections.Counter()
    yield counts
    print("", *(f"{count:7} {outcome}" for outcome, count in sorted(counts.items())), sep="\n")


@pytest.mark.usefixtures("own_directory")
@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + RUNS))
def test_random_users_get_the_answers_of_etcd(seed: int, tally: collections.Counter[str]) -> None:
    with Etcd() as etcd, Cluster() as cluster:
        nodes = {"a follower": cluster.addr, "the leader": cluster.addrs[cluster.leader()]}
        ways = [(kind, node) for kind in (Gateway, Grpc) for node in nodes]
        kind, node = ways[seed % len(ways)]
        name = f"{kind.__name__} at {node}"
        run([StoreWithLogins("etcd", Gateway, etcd.addr), StoreWithLogins(name, kind, nodes[node])], seed, tally)
        tally[f"runs without a difference: {name}"] += 1
