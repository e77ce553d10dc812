"""The state from which steps are drawn: the kind of cluster, and its members with their command lines. It depends only on the seed."""

import itertools
import random
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Literal, NamedTuple

if TYPE_CHECKING:
    from cluster import Cluster

# Links to the folders with the binaries.
NEW, OLD = "new", "old"
KEY, CA, CERT, CERT_KEY = "belt.key", "ca.crt", "node.crt", "node.key"
# A place is the number of a machine, from which its host and ports follow. Place 1 has raft-node's default address.
MAX_PLACE = 99


@dataclass
class Node:
    """The command line of a member, a copy or a stranger."""

    name: str
    place: int
    directory: str
    release: str = NEW
    peers: dict[str, int] = field(default_factory=dict)  # the places in --peer or --initial-cluster, which may be stale
    join: int | None = None  # the place in --join; for etcd, any value selects the state `existing`


@dataclass(frozen=True)
class Setup:
    program: Literal["raft-node", "etcd"]
    security: Literal["plain", "key", "certificates"]
    hosts: Literal["addresses", "localhost", "wildcard"]
    size: int
    is_grown: bool
    token: str | None

    @staticmethod
    def draw(generator: random.Random) -> "Setup":
        return Setup(
            program=generator.choice(["raft-node", "etcd"]),
            security=generator.choice(["plain", "key", "certificates"]),
            hosts=generator.choice(["addresses", "addresses", "localhost", "wildcard"]),
            size=generator.choice([1, 2, 3, 3, 3, 3, 3, 4]),
            is_grown=generator.choice([False, True]),
            token=generator.choice([None, "production", "production"]),
        )

    @property
    def is_etcd(self) -> bool:
        return self.program == "etcd"

    @property
    def has_key(self) -> bool:
        """raft-node takes certificates only for clients, beside its key."""
        return self.security == "key" or (self.security == "certificates" and not self.is_etcd)

    @property
    def client_scheme(self) -> str:
        return "https" if self.security == "certificates" or (self.has_key and not self.is_etcd) else "http"

    def host(self, place: int) -> str:
        return {"addresses": f"127.0.0.{place}", "localhost": "localhost", "wildcard": "127.0.0.1"}[self.hosts]

    def peer_addr(self, place: int) -> str:
        return f"{self.host(place)}:{7000 + place}"

    def client_addr(self, place: int) -> str:
        return f"{self.host(place)}:{8000 + place}" if self.is_etcd else self.peer_addr(place)

    def peer_url(self, place: int) -> str:
        return f"{'https' if self.security == 'certificates' else 'http'}://{self.peer_addr(place)}"

    def client_url(self, place: int) -> str:
        return f"{self.client_scheme}://{self.client_addr(place)}"

    def initial_cluster(self, places: dict[str, int]) -> str:
        return "--initial-cluster=" + ",".join(f"{name}={self.peer_url(place)}" for name, place in places.items())

    def command(self, node: Node) -> list[str]:
        """Each option is one word, so that a slip can omit it."""
        key = ["env", f"NETBELT_KEY_FILE={KEY}"] if self.has_key else []
        options = self._etcd_options(node) if self.is_etcd else self._raft_node_options(node)
        return [*key, f"{node.release}/netbelt", self.program, f"--data-dir={node.directory}", *options]

    def _listener(self, addr: str) -> str:
        return addr.replace("127.0.0.1", "0.0.0.0") if self.hosts == "wildcard" else addr

    def _raft_node_options(self, node: Node) -> list[str]:
        options = [f"--id={node.name}", f"--listen={self._listener(self.peer_addr(node.place))}"]
        options += [f"--peer={name}={self.peer_addr(place)}" for name, place in node.peers.items() if name != node.name]
        if node.join:
            options.append(f"--join={self.peer_addr(node.join)}")
        if self.security == "certificates":
            options += [f"--cert-file={CERT}", f"--cert-key-file={CERT_KEY}", f"--trusted-ca-file={CA}"]
        if self.security == "plain" and self.hosts == "wildcard":
            options.append("--insecure")
        return [*options, "--heartbeat=100ms", "--election-timeout=500ms..1s", "--busy-poll=0s"]

    def _etcd_options(self, node: Node) -> list[str]:
        client, peer = self.client_url(node.place), self.peer_url(node.place)
        options = [f"--name={node.name}", f"--listen-client-urls={self._listener(client)}", f"--advertise-client-urls={client}"]
        options += [f"--listen-peer-urls={self._listener(peer)}", f"--initial-advertise-peer-urls={peer}"]
        options.append(self.initial_cluster(node.peers))
        if node.join:
            options.append("--initial-cluster-state=existing")
        if self.token:
            options.append(f"--initial-cluster-token={self.token}")
        if self.security == "certificates":
            for side in ("--", "--peer-"):
                options += [f"{side}cert-file={CERT}", f"{side}key-file={CERT_KEY}", f"{side}trusted-ca-file={CA}"]
        return [*options, "--heartbeat-interval=100", "--election-timeout=500"]


class Model:
    def __init__(self, setup: Setup) -> None:
        self.setup = setup
        self.members: list[Node] = []
        self._names, self._directories = itertools.count(1), itertools.count(1)
        self._places = iter(range(1, MAX_PLACE + 1))

    @property
    def size(self) -> int:
        return len(self.members)

    @property
    def is_upgraded(self) -> bool:
        return all(member.release == NEW for member in self.members)

    def places(self) -> dict[str, int]:
        return {member.name: member.place for member in self.members}

    def others(self, node: Node) -> list[Node]:
        return [member for member in self.members if member.name != node.name]

    def new_place(self) -> int:
        return next(self._places)

    def new_directory(self, name: str) -> str:
        return f"{name}.{next(self._directories)}"

    def new_node(self, release: str = NEW) -> Node:
        name = f"n{next(self._names)}"
        return Node(name, self.new_place(), self.new_directory(name), release)


class Step(NamedTuple):
    run: Callable[["Cluster"], None]
    sizes: range = range(1, 6)
    condition: Callable[[Model], bool] = lambda _: True
    weight: float = 1

    def applies(self, model: Model) -> bool:
        return model.size in self.sizes and self.condition(model)


def at_least(size: int) -> range:
    return range(size, 6)
