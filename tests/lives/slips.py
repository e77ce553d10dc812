"""An operator's ordinary mistakes. Each step also undoes its mistake, unless the cluster must live with it."""

import contextlib
import json
import signal
import time
from collections.abc import Callable, Iterator
from dataclasses import replace

import checks
import credentials
import runbooks
import shell
from client import PATIENCE, Client
from cluster import Cluster
from model import KEY, NEW, Node, Step, at_least
from processes import run, until

# Seconds for which a wrong process runs. A harmless one causes no event that the test could wait for.
EXPOSURE = 2
# More than the number of forwarded writes that a leader remembers for each follower.
FLOOD_ROUNDS, FLOOD_CONNECTIONS = 104, 100


@contextlib.contextmanager
def stopped(cluster: Cluster, *members: Node) -> Iterator[None]:
    cluster.stop(*members)
    yield
    for member in members:
        cluster.start(member)


@contextlib.contextmanager
def running(cluster: Cluster, commands: dict[str, list[str]]) -> Iterator[None]:
    """Runs wrong processes, which may refuse to start."""
    for job, command in commands.items():
        cluster.jobs.start(job, command)
    yield
    for job in commands:
        cluster.jobs.stop(job)


def expose(cluster: Cluster, places: dict[str, int], write: Callable[[int], object] = lambda _: None) -> None:
    """Waits until each job listens at its place or has exited. Then lets the jobs run for a while, and calls `write` with their places."""
    for job, place in places.items():
        until(lambda: cluster.jobs.has_exited(job) or cluster.client.is_listening(place), PATIENCE, f"{job} neither listens nor exits")
    print(f"sleep {EXPOSURE}")
    end = time.monotonic() + EXPOSURE
    while time.monotonic() < end and not all(map(cluster.jobs.has_exited, places)):
        for place in places.values():
            write(place)
        time.sleep(0.1)


def expose_foreigners(cluster: Cluster, places: dict[str, int]) -> None:
    for place in places.values():
        cluster.client.show(place, "/kv", {"key": checks.FOREIGN_KEY, "value": checks.FOREIGN_KEY})
    expose(cluster, places, lambda place: cluster.client.put(place, checks.FOREIGN_KEY))


def without(command: list[str], *prefixes: str) -> list[str]:
    return [word for word in command if not word.startswith(prefixes)]


def start_without_peers(cluster: Cluster) -> None:
    member = cluster.draw_member()
    command = without(cluster.setup.command(member), "--peer=", "--join=", "--initial-cluster")
    with stopped(cluster, member), running(cluster, {member.name: command}):
        expose(cluster, {member.name: member.place}, cluster.writer.write)


def start_without_addresses(cluster: Cluster) -> None:
    """The member listens on the default ports, if they are free."""
    member = cluster.draw_member()
    command = without(cluster.setup.command(member), "--peer=", "--join=", "--initial-", "--listen", "--advertise")
    with stopped(cluster, member), running(cluster, {member.name: command}):
        print(f"sleep {EXPOSURE}")
        time.sleep(EXPOSURE)


def start_without_credentials(cluster: Cluster) -> None:
    member = cluster.draw_member()
    plain = Client(replace(cluster.setup, security="plain"))

    def write(place: int) -> None:
        if plain.put(place, key := cluster.writer.new_key()):
            cluster.writer.record(key)

    with stopped(cluster, member), running(cluster, {member.name: plain.setup.command(member)}):
        expose(cluster, {member.name: member.place}, write)


def start_with_empty_directory(cluster: Cluster) -> None:
    member = cluster.draw_member()
    emptied = replace(member, directory=cluster.model.new_directory(member.name))
    # The manual warns that a node without peers can accept writes as a new cluster.
    has_peers = member.join or member.peers.keys() - {member.name}
    with stopped(cluster, member), running(cluster, {member.name: cluster.setup.command(emptied)}):
        if has_peers:
            expose(cluster, {member.name: member.place}, cluster.writer.write)
        else:
            expose_foreigners(cluster, {member.name: member.place})


def move_with_stale_peers(cluster: Cluster) -> None:
    for member in cluster.shuffled(cluster.members)[: cluster.random.choice([1, cluster.model.size])]:
        runbooks.stop_for_move(cluster, member)
        cluster.start(member)
        checks.check(cluster)


def replace_with_stale_peers(cluster: Cluster) -> None:
    runbooks.replace_member(cluster, has_new_address=True)


def copy_volumes(cluster: Cluster) -> list[Node]:
    """Returns the members' command lines with copied directories and new addresses."""
    copies = []
    for member in cluster.members:
        copy = replace(member, place=cluster.model.new_place(), directory=cluster.model.new_directory("copy"))
        cluster.jobs.send(member.name, signal.SIGSTOP)  # like the snapshot of a volume
        shell.execute("cp", "-a", member.directory, copy.directory)
        cluster.jobs.send(member.name, signal.SIGCONT)
        copies.append(copy)
    return copies


def with_own_list(copies: list[Node]) -> list[Node]:
    return [replace(copy, peers={other.name: other.place for other in copies}, join=None) for copy in copies]


def start_copies_twice(cluster: Cluster, copies: list[Node]) -> None:
    jobs = {f"copy_of_{copy.name}": copy for copy in copies}
    for options in (["--moved"], []):
        with running(cluster, {job: cluster.setup.command(copy) + options for job, copy in jobs.items()}):
            expose_foreigners(cluster, {job: copy.place for job, copy in jobs.items()})


def start_copies_with_own_list(cluster: Cluster) -> None:
    start_copies_twice(cluster, with_own_list(copy_volumes(cluster)))


def start_copies_with_original_list(cluster: Cluster) -> None:
    """All originals run, because peers cannot tell the copy of a stopped member from a move."""
    start_copies_twice(cluster, cluster.shuffled(copy_volumes(cluster))[: cluster.random.choice([1, cluster.model.size])])


def start_copies_beside_stopped_member(cluster: Cluster) -> None:
    copies = with_own_list(copy_volumes(cluster))
    with stopped(cluster, cluster.draw_member()):
        start_copies_twice(cluster, copies)


def force_beside_majority(cluster: Cluster) -> None:
    member = cluster.draw_member()
    options = credentials.peer_options(cluster.setup) if cluster.chance() else []
    with stopped(cluster, member):
        cluster.await_writes(*cluster.model.others(member))
        assert not shell.attempt(*cluster.force_command(member), *options), "a new cluster was forced beside a living majority"


def add_member_that_never_starts(cluster: Cluster) -> None:
    absent, contact = cluster.model.new_node(), cluster.draw_member()
    if cluster.setup.is_etcd:
        added = cluster.request(contact, "/v3/cluster/member/add", {"peerURLs": [cluster.setup.peer_url(absent.place)]})
    else:
        cluster.ctl(cluster.members, "members", "add", f"{absent.name}={cluster.setup.peer_addr(absent.place)}")
    if cluster.chance():
        cluster.restart(cluster.draw_member())
    cluster.await_writes(*cluster.members)
    if cluster.setup.is_etcd:
        cluster.request(contact, "/v3/cluster/member/remove", {"ID": added["member"]["ID"]})
    else:
        cluster.ctl(cluster.members, "members", "remove", absent.name)


def start_node_of_other_cluster(cluster: Cluster) -> None:
    """A namesake from another cluster starts at a member's address, with its own command line or with that of the member."""
    member, place = cluster.draw_member(), cluster.model.new_place()
    stranger = Node(member.name, place, cluster.model.new_directory("stranger"), peers={member.name: place})
    with running(cluster, {"stranger": cluster.setup.command(stranger)}):
        until(lambda: cluster.client.put(place, checks.FOREIGN_KEY), PATIENCE, "the other cluster accepts no write")
    command = cluster.setup.command(replace(cluster.random.choice([member, stranger]), place=member.place, directory=stranger.directory))
    with stopped(cluster, member), running(cluster, {"stranger": command}):
        expose_foreigners(cluster, {"stranger": member.place})


def start_bare_node(cluster: Cluster) -> None:
    member = cluster.draw_member()
    command = [f"{NEW}/netbelt", "raft-node"]
    if member.place != 1:
        command.append(f"--listen={cluster.setup.peer_addr(member.place)}")
    if cluster.setup.has_key and cluster.chance(0.75):
        command = ["env", f"NETBELT_KEY_FILE={KEY}", *command]
    with stopped(cluster, member), running(cluster, {"bare": command}):
        expose(cluster, {"bare": member.place})
        ctl, key = cluster.ctl_command([member, *cluster.model.others(member)]), cluster.writer.new_key()
        if shell.attempt(*ctl, "set", key, key):
            cluster.writer.record(key)
    shell.execute("rm", "-rf", "default.raft")


def start_trial_with_other_token(cluster: Cluster) -> None:
    trial = cluster.model.new_node()
    trial.peers, trial.join = cluster.model.places() | {trial.name: trial.place}, cluster.members[0].place
    with running(cluster, {"trial": replace(cluster.setup, token="trial").command(trial)}):
        expose_foreigners(cluster, {"trial": trial.place})


def flood(cluster: Cluster, member: Node) -> None:
    body = {"key": "flood", "value": ""}
    shell.comment(f"{FLOOD_ROUNDS * FLOOD_CONNECTIONS} times:")
    cluster.client.show(member.place, "/kv", body)
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(contextlib.closing(cluster.client.connect(member.place))) for _ in range(FLOOD_CONNECTIONS)]
        for _ in range(FLOOD_ROUNDS):
            for connection in connections:
                connection.request("POST", "/kv", json.dumps(body).encode())
            for connection in connections:
                connection.getresponse().read()


def start_with_earlier_clock(cluster: Cluster) -> None:
    leader, follower, *_ = cluster.shuffled(cluster.members)
    cluster.make_leader(leader)
    flood(cluster, follower)
    # The command faketime does not pass signals on, so the node loads its library directly.
    library = run("faketime", "-m", "-f", "-10m", "printenv", "LD_PRELOAD").strip()
    cluster.stop(follower)
    cluster.start(follower, prefix=["env", f"LD_PRELOAD={library}", "FAKETIME=-10m", "FAKETIME_DONT_FAKE_MONOTONIC=1", "NO_FAKE_STAT=1"])
    checks.check(cluster)
    cluster.restart(follower)


STEPS = [
    Step(start_without_peers),
    Step(start_without_addresses),
    Step(start_without_credentials, condition=lambda model: model.setup.security != "plain"),
    Step(start_with_empty_directory, at_least(2)),
    Step(move_with_stale_peers, at_least(2)),
    Step(replace_with_stale_peers, at_least(3)),
    Step(start_copies_with_own_list),
    Step(start_copies_with_original_list),
    Step(start_copies_beside_stopped_member, at_least(2)),
    Step(force_beside_majority, at_least(3)),
    Step(add_member_that_never_starts),
    Step(start_node_of_other_cluster, at_least(2)),
    Step(start_bare_node, at_least(3), condition=lambda model: not model.setup.is_etcd),
    Step(start_trial_with_other_token, condition=lambda model: model.setup.is_etcd and bool(model.setup.token)),
    Step(start_with_earlier_clock, at_least(3), weight=0.5),
]
