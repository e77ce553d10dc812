"""The running cluster, and the operator's actions from which the steps are composed."""

import random
import signal
from collections.abc import Sequence
from typing import Any

import credentials
import shell
from client import PATIENCE, Client, Response
from model import NEW, Model, Node, Setup
from processes import until
from writer import Writer


class Cluster:
    def __init__(self, setup: Setup, generator: random.Random) -> None:
        self.setup = setup
        self.random = generator  # No draw may depend on the processes, for example on the leader.
        self.model = Model(setup)
        self.jobs = shell.Jobs()
        self.client = Client(setup)
        self.writer = Writer(self.client)

    @property
    def members(self) -> list[Node]:
        return self.model.members

    def chance(self, probability: float = 0.5) -> bool:
        return self.random.random() < probability

    def draw_member(self) -> Node:
        return self.random.choice(self.members)

    def shuffled(self, nodes: list[Node]) -> list[Node]:
        return self.random.sample(nodes, len(nodes))

    def start(self, member: Node, *options: str, prefix: Sequence[str] = ()) -> None:
        self.jobs.start(member.name, [*prefix, *self.setup.command(member), *options])
        self.writer.include(member.place)

    def stop(self, *members: Node, kill: bool = False) -> None:
        for member in members:
            assert not self.jobs.has_exited(member.name), f"{member.name} has exited"
            self.jobs.stop(member.name, signal.SIGKILL if kill else signal.SIGTERM)
        for member in members:
            self.writer.exclude(member.place)

    def restart(self, *members: Node, kill: bool = False) -> None:
        self.stop(*members, kill=kill)
        for member in members:
            self.start(member)
        self.await_writes(*members)

    def await_writes(self, *members: Node) -> None:
        for member in members:
            until(lambda: self._accepts_write(member), PATIENCE, f"{member.name} accepts no write")

    def _accepts_write(self, member: Node) -> bool:
        assert not self.jobs.has_exited(member.name), f"{member.name} has exited"
        return self.writer.write(member.place)

    def listed(self, at: Node) -> dict[str, Any]:
        """Returns the members that `at` lists, by name."""
        return {row["id"]: row for row in (self.client.get(at.place, "/members") or {}).get("members", [])}

    def voters(self, at: Node) -> set[str]:
        return {name for name, row in self.listed(at).items() if row["voter"]}

    def ctl_command(self, nodes: list[Node]) -> list[str]:
        addrs = ",".join(self.setup.client_addr(node.place) for node in nodes)
        return [f"{NEW}/netbelt", "raft-ctl", f"--nodes={addrs}", f"--timeout={PATIENCE}s", *credentials.client_options(self.setup)]

    def ctl(self, nodes: list[Node], *words: str) -> None:
        shell.execute(*self.ctl_command(nodes), *words)

    def request(self, at: Node, path: str, body: object) -> Any:
        """Sends an operator's request. Repeats it only while the cluster answers 503, which changes nothing."""

        def answer() -> Response | None:
            response = self.client.call(at.place, path, body)
            return None if response.status == 503 else response

        self.client.show(at.place, path, body)
        response = until(answer, PATIENCE, f"{path} stays unavailable at {at.name}")
        assert response.ok, f"{path} fails at {at.name}: {response}"
        return response.json()

    def etcd_id(self, member: Node, at: Node) -> str:
        rows = self.request(at, "/v3/cluster/member/list", {})["members"]
        return next(str(row["ID"]) for row in rows if row.get("name") == member.name)

    def make_leader(self, member: Node) -> None:
        """An election can interrupt a transfer, so this repeats it."""
        transfer = (member.place, "/leader", {"to": member.name})
        self.client.show(*transfer)
        until(lambda: self.client.call(*transfer).ok, PATIENCE, f"{member.name} does not become the leader")

    def found(self, release: str) -> None:
        self.members.extend(self.model.new_node(release) for _ in range(1 if self.setup.is_grown else self.setup.size))
        for member in self.members:
            member.peers = self.model.places()
            self.start(member)
        self.await_writes(*self.members)
        while self.model.size < self.setup.size:
            self.join(self.model.new_node(release))

    def join(self, node: Node) -> None:
        """Lets a node with an empty directory join, and waits until it votes."""
        contact = self.draw_member()
        node.join = contact.place
        node.peers = self.model.places() | {node.name: node.place} if self.setup.is_etcd else {}
        added = None
        is_learner = self.chance()
        if self.setup.is_etcd and self.chance(0.7):
            announcement = {"peerURLs": [self.setup.peer_url(node.place)], "isLearner": is_learner}
            added = self.request(contact, "/v3/cluster/member/add", announcement)
        self.members.append(node)
        self.start(node)
        self.await_writes(node)
        if added and is_learner:
            promotion = ("/v3/cluster/member/promote", {"ID": added["member"]["ID"]})
            self.client.show(contact.place, *promotion)
            until(lambda: self.client.call(contact.place, *promotion).ok, PATIENCE, f"{node.name} does not catch up")
        for member in self.members:
            until(lambda: node.name in self.voters(member), PATIENCE, f"{member.name} does not list {node.name} as a voter")

    def remove(self, member: Node) -> None:
        self.members.remove(member)
        self.await_writes(*self.members)
        contact = self.draw_member()
        if self.setup.is_etcd:
            self.request(contact, "/v3/cluster/member/remove", {"ID": self.etcd_id(member, contact)})
        else:
            self.ctl(self.members, "members", "remove", member.name)

    def correct_peers(self) -> None:
        """Corrects each list of peers that is stale, and restarts those members one by one."""
        places = self.model.places()
        for member in self.shuffled(self.members):
            if not member.peers.items() <= places.items():
                member.peers = places
                self.restart(member)

    def force_command(self, member: Node) -> list[str]:
        return [f"{NEW}/netbelt", "raft-node", f"--id={member.name}", f"--data-dir={member.directory}", "--force-new-cluster"]
