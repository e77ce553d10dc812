"""The steps that docs/operation.md, docs/recovery.md and docs/etcd.md describe."""

import ssl
from dataclasses import replace
from pathlib import Path

import checks
import credentials
import shell
from client import PATIENCE
from cluster import Cluster
from model import CERT, NEW, OLD, Node, Step, at_least
from processes import until

BACKUP = "today.backup"


def restart_one(cluster: Cluster) -> None:
    cluster.restart(cluster.draw_member(), kill=cluster.chance())


def restart_all(cluster: Cluster) -> None:
    cluster.restart(*cluster.shuffled(cluster.members), kill=cluster.chance())


def add_member(cluster: Cluster) -> None:
    cluster.join(cluster.model.new_node())


def remove_member(cluster: Cluster) -> None:
    member = cluster.draw_member()
    if cluster.model.size >= 3 and cluster.chance():
        cluster.stop(member, kill=cluster.chance())
        cluster.remove(member)
    else:
        cluster.remove(member)
        cluster.stop(member)
    if cluster.chance():
        cluster.correct_peers()


def replace_member(cluster: Cluster, has_new_address: bool = False) -> None:
    member = cluster.draw_member()
    cluster.stop(member, kill=cluster.chance())
    cluster.remove(member)
    rejoin(cluster, member, has_new_address)


def rejoin(cluster: Cluster, member: Node, has_new_address: bool) -> None:
    place = cluster.model.new_place() if has_new_address else member.place
    cluster.join(replace(member, place=place, directory=cluster.model.new_directory(member.name)))


def replace_at_new_address(cluster: Cluster) -> None:
    replace_member(cluster, has_new_address=True)
    cluster.correct_peers()


def stop_for_move(cluster: Cluster, member: Node) -> None:
    """Stops the member, and gives it a new address. All lists of peers stay unchanged."""
    place = cluster.model.new_place()
    if cluster.setup.is_etcd and cluster.chance():
        contact = cluster.draw_member()
        update = {"ID": cluster.etcd_id(member, contact), "peerURLs": [cluster.setup.peer_url(place)]}
        cluster.request(contact, "/v3/cluster/member/update", update)
    cluster.stop(member)
    member.place = place


def move_and_correct_peers(cluster: Cluster, member: Node) -> None:
    stop_for_move(cluster, member)
    member.peers = {name: place for name, place in cluster.model.places().items() if name in member.peers}
    cluster.start(member)
    cluster.correct_peers()


def move_member(cluster: Cluster) -> None:
    move_and_correct_peers(cluster, cluster.draw_member())


def move_all_in_turn(cluster: Cluster) -> None:
    for member in cluster.shuffled(cluster.members):
        move_and_correct_peers(cluster, member)
        checks.check(cluster)


def move_all_at_once(cluster: Cluster) -> None:
    cluster.stop(*cluster.members)
    for member in cluster.members:
        member.place = cluster.model.new_place()
    start_with_full_lists(cluster)


def start_with_full_lists(cluster: Cluster) -> None:
    for member in cluster.shuffled(cluster.members):
        member.peers, member.join = cluster.model.places(), None
        cluster.start(member)


def move_directory(cluster: Cluster) -> None:
    member = cluster.draw_member()
    cluster.stop(member)
    original, member.directory = member.directory, cluster.model.new_directory(member.name)
    if cluster.chance(0.25):
        shell.execute("mv", original, member.directory)
        cluster.start(member)
    else:  # as to another disk
        shell.execute("cp", "-a", original, member.directory)
        shell.execute("rm", "-r", original)
        cluster.start(member, "--moved")


def compact_logs(cluster: Cluster) -> None:
    """A member that is down meanwhile needs the leader's snapshot."""
    absent = [cluster.draw_member()] if cluster.model.size >= 3 else []
    cluster.stop(*absent)
    running = [member for member in cluster.members if member not in absent]
    for _ in range(20):
        cluster.await_writes(*running)
    for member in running:
        cluster.request(member, "/snapshot", {})
    for member in absent:
        cluster.start(member)


def back_up(cluster: Cluster) -> list[str]:
    """Returns the writes that the backup must have."""
    saved = cluster.writer.acknowledged()
    member = cluster.draw_member()
    shell.execute("rm", "-f", BACKUP)
    cluster.ctl([member], "snapshot", f"--out={BACKUP}")
    return saved


def roll_back(cluster: Cluster) -> None:
    saved = back_up(cluster)
    with cluster.writer.rolling_back(saved):
        cluster.ctl(cluster.members, "restore", "--force", BACKUP)


def restore_all(cluster: Cluster) -> None:
    saved = back_up(cluster)
    cluster.stop(*cluster.members, kill=True)
    with cluster.writer.rolling_back(saved):
        for member in cluster.members:
            shell.execute("rm", "-r", member.directory)
            if cluster.setup.is_etcd:
                listing = cluster.setup.initial_cluster(cluster.model.places())
                words = ["etcdutl", "snapshot", "restore", BACKUP, f"--name={member.name}", listing]
            else:
                words = ["raft-node", "restore", BACKUP, f"--id={member.name}"]
            shell.execute(f"{member.release}/netbelt", *words, f"--data-dir={member.directory}")
    if cluster.setup.is_etcd:
        for member in cluster.shuffled(cluster.members):
            cluster.start(member)
    else:
        start_with_full_lists(cluster)


def restore_member_folders(cluster: Cluster) -> None:
    """etcd's runbook. An operator who forgets to delete the old data gets a refusal, and repeats the step."""
    saved = back_up(cluster)
    cluster.stop(*cluster.members, kill=cluster.chance())
    listing = cluster.setup.initial_cluster(cluster.model.places())
    with cluster.writer.rolling_back(saved):
        for member in cluster.members:
            shell.execute(f"{NEW}/netbelt", "etcdutl", "--data-dir", "restored", "snapshot", "restore", BACKUP, f"--name={member.name}", listing)
            if cluster.chance(0.3):
                shell.execute("cp", "-r", "restored/member", member.directory)
                assert not shell.attempt(*cluster.setup.command(member), "--moved"), "a mixture of two directories has started"
            shell.execute("rm", "-r", f"{member.directory}/member")
            shell.execute(*cluster.random.choice([["mv"], ["cp", "-r"]]), "restored/member", member.directory)
            shell.execute("rm", "-r", "restored")
    for member in cluster.shuffled(cluster.members):
        cluster.start(member)


def recover_lost_majority(cluster: Cluster) -> None:
    chosen, *others = cluster.shuffled(cluster.members)
    # A second survivor still runs, and must not have newer data.
    survivors = others[:1] if cluster.model.size >= 4 else []
    if survivors:
        cluster.make_leader(chosen)
    kept = cluster.writer.acknowledged()
    checks.check_data(cluster, chosen)
    cluster.stop(*(member for member in others if member not in survivors), kill=True)
    cluster.stop(chosen, kill=bool(survivors))
    for member in survivors:
        until(lambda: cluster.client.get(member.place, "/status")["leaderId"] is None, PATIENCE, f"{member.name} still reports a leader")
    with cluster.writer.rolling_back(kept):
        shell.execute(*cluster.force_command(chosen), *credentials.peer_options(cluster.setup))
    cluster.stop(*survivors)
    cluster.members[:] = [chosen]
    cluster.start(chosen)
    cluster.await_writes(chosen)
    has_new_addresses = cluster.chance()
    for member in others:
        rejoin(cluster, member, has_new_addresses)


def renew_certificates(cluster: Cluster) -> None:
    credentials.issue_certificate()
    renewed = ssl.PEM_cert_to_DER_cert(Path(CERT).read_text())
    for member in cluster.members:
        until(lambda: cluster.client.served_certificate(member.place) == renewed, PATIENCE, f"{member.name} keeps its old certificate")


def upgrade_one(cluster: Cluster) -> None:
    member = cluster.random.choice([member for member in cluster.members if member.release == OLD])
    member.release = NEW
    cluster.restart(member)


STEPS = [
    Step(restart_one),
    Step(restart_all),
    Step(add_member, range(1, 5)),
    Step(add_member, range(1, 3), weight=3),  # Most steps need three members.
    Step(remove_member, at_least(2)),
    Step(replace_member, at_least(3)),
    Step(replace_at_new_address, at_least(3)),
    Step(move_member),
    Step(move_all_in_turn, at_least(2)),
    Step(move_all_at_once),
    Step(move_directory),
    Step(compact_logs),
    Step(roll_back),
    Step(restore_all),
    Step(restore_member_folders, condition=lambda model: model.setup.is_etcd, weight=2),
    Step(recover_lost_majority, at_least(2)),
    Step(renew_certificates, condition=lambda model: model.setup.security == "certificates"),
    Step(upgrade_one, condition=lambda model: not model.is_upgraded, weight=20),
]
