"""The properties that hold after each finished runbook and each undone slip."""

from pathlib import Path

import shell
from client import PATIENCE
from cluster import Cluster
from model import Node
from processes import until

# Copies and strangers get only this key.
FOREIGN_KEY = "foreign"


def check(cluster: Cluster) -> None:
    shell.comment("check that each member accepts a write, has all acknowledged writes, and lists the members")
    cluster.await_writes(*cluster.members)
    for member in cluster.members:
        check_data(cluster, member)
        check_members(cluster, member)


def check_after_restart(cluster: Cluster) -> None:
    shell.comment("restart the members with their current command lines")
    members = cluster.shuffled(cluster.members)
    if cluster.chance():
        cluster.restart(*members)
    else:
        for member in members:
            cluster.restart(member)
    check(cluster)


def check_data(cluster: Cluster, member: Node) -> None:
    acknowledged = cluster.writer.acknowledged()
    items = until(lambda: cluster.client.items(member.place), PATIENCE, f"{member.name} answers no read")
    lost = [key for key in acknowledged if items.get(key) != key]
    assert not lost, f"{member.name} lacks {len(lost)} of {len(acknowledged)} acknowledged writes, first {lost[0]}"
    assert FOREIGN_KEY not in items, f"{member.name} has a write that was sent to a copy or a stranger"


def check_members(cluster: Cluster, member: Node) -> None:
    names = set(cluster.model.places())
    try:
        until(lambda: set(cluster.listed(member)) == cluster.voters(member) == names, PATIENCE)
    except AssertionError:
        raise AssertionError(f"the voters must be {sorted(names)}, but {member.name} lists {cluster.listed(member)}") from None


def check_logs() -> None:
    for log in Path().glob("*.log"):
        assert "panicked" not in log.read_text(errors="replace"), f"{log} has a panic"
