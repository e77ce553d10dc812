#!/usr/bin/env python3
"""Runs each networked tool beside the previous release, and upgrades the clusters node by node.

upgrade.py OLD NEW, where each is a directory with the tools.
"""

import base64
import http.client
import itertools
import json
import os
import random
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

OLD, NEW = map(os.path.abspath, sys.argv[1:])
HOME = tempfile.TemporaryDirectory()
SOCKETS = [socket.create_server(("127.0.0.1", 0)) for _ in range(8)]
PORTS = [listener.getsockname()[1] for listener in SOCKETS]
for listener in SOCKETS:
    listener.close()
NODES = ",".join(f"127.0.0.1:{port}" for port in PORTS[:3])
processes, acknowledged, stop = {}, {}, threading.Event()


def call(number, method, path, body=None, headers=None):
    connection = http.client.HTTPConnection("127.0.0.1", PORTS[number], timeout=10)
    try:
        connection.request(method, path, body and json.dumps(body), headers or {})
        response = connection.getresponse()
        return response.status, json.loads(response.read())
    except (OSError, http.client.HTTPException):
        return 0, {}
    finally:
        connection.close()


def until(condition):
    end = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < end, "timed out"
        time.sleep(0.05)


def command(build, number):
    own = ["--id", f"n{number}", "--listen", f"127.0.0.1:{PORTS[number]}", "--data-dir", f"{HOME.name}/{number}"]
    return [f"{build}/raft-node", *own, "--snapshot-every", "64KiB", "--election-timeout", "500ms..1s"]


def start(build, number):
    peers = [f"--peer=n{other}=127.0.0.1:{PORTS[other]}" for other in range(3) if other != number]
    processes[number] = subprocess.Popen(command(build, number) + peers, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


def load(writes):
    goal = len(acknowledged) + writes
    until(lambda: len(acknowledged) >= goal)


def restart(build, number):
    processes[number].terminate()
    assert processes[number].wait() == 0
    start(build, number)
    until(lambda: call(number, "GET", "/kv/ready")[0] == 404)
    load(300)


def write(client):
    for sequence in itertools.takewhile(lambda _: not stop.is_set(), itertools.count(1)):
        body, headers, status = {"key": f"{client}/{sequence}", "value": "v"}, {"Idempotency-Key": f"c{client}:{sequence}"}, 0
        while status != 200 and not stop.is_set():
            status, reply = call(random.randrange(3), "POST", "/kv", body, headers)
        if status == 200:
            acknowledged[body["key"]] = reply["version"]


def ctl(build, *arguments):
    return subprocess.run([f"{build}/raft-ctl", "--nodes", NODES, *arguments], check=True, capture_output=True, text=True).stdout


def grant(number):
    return call(number, "POST", "/leases", {"ttl": "60s"})


def compare_hashes():
    """In a cluster of both builds, each node leads once while it gets requests whose rules of apply differ between the builds."""

    def etcd(number, method, **body):
        status, reply = call(number, "POST", f"/v3/{method}", body)
        assert status == 200, (method, reply)
        return reply

    def key(text):
        return base64.b64encode(text.encode()).decode()

    def check():
        revision = etcd(0, "kv/put", key=key("mark"))["header"]["revision"]
        for number in range(3):
            etcd(number, "kv/range", key=key("mark"))
        hashes = [etcd(number, "maintenance/hashkv", revision=revision)["hash"] for number in range(3)]
        assert len(set(hashes)) == 1, hashes
        return hashes[0]

    for number, build in enumerate([OLD, NEW, NEW]):
        start(build, number)
    until(lambda: all(call(number, "GET", "/kv/ready")[0] == 404 for number in range(3)))
    seen = set()
    for number in range(3):
        ctl(NEW, "transfer", f"n{number}")
        lease = etcd(number, "lease/grant", TTL=600)["ID"]
        for batch in range(100):
            puts = [{"key": key(f"{batch % 2}/{batch}/{item}"), "lease": lease if batch % 2 else 0} for item in range(100)]
            etcd(number, "kv/txn", success=[{"request_put": put} for put in puts])
        etcd(number, "lock/lock", name=key("job"), lease=lease)
        seen.add(check())
        etcd(number, "kv/deleterange", key=key("0/"), range_end=key("00"))
        seen.add(check())
        etcd(number, "lease/revoke", ID=lease)
        seen.add(check())
    print(f"a mixed cluster has equal hashes in {len(seen)} different states")


def upgrade_etcd() -> None:
    """Members of `netbelt etcd` keep their ids, and an added member survives a rollback."""
    urls = [f"http://127.0.0.1:{port}" for port in PORTS]

    def run(build: str, number: int) -> None:
        if number in processes:
            processes[number].terminate()
            processes[number].wait()
        flags = [f"--name=e{number}", f"--listen-client-urls={urls[number]}", f"--listen-peer-urls={urls[4 + number]}"]
        flags += ["--initial-cluster=" + ",".join(f"e{other}={urls[4 + other]}" for other in {0, 1, 2, number})]
        flags += ["--election-timeout=1000", f"--initial-cluster-state={'existing' if number == 3 else 'new'}"]
        processes[number] = subprocess.Popen([f"{build}/netbelt", "etcd", "-q", *flags], cwd=HOME.name, stdout=subprocess.DEVNULL)

    def put(number: int, key: str) -> None:
        until(lambda: call(number, "POST", "/kv", {"key": key, "value": "v"})[0] == 200)

    def ids() -> list[str]:
        return [member["ID"] for member in call(1, "POST", "/v3/cluster/member/list", {"linearizable": True})[1]["members"]]

    add = (0, "POST", "/v3/cluster/member/add", {"peerURLs": [urls[7]]})
    for number in range(3):
        run(OLD, number)
    put(1, "founded")
    before = ids()
    for number in range(3):
        run(NEW, number)
        put(number, f"upgraded {number}")
    until(lambda: call(*add)[0] == 200)
    added = ids()[3]
    run(NEW, 3)
    put(3, "added")
    run(OLD, 0)
    until(lambda: call(0, "POST", "/leader", {"to": "e0"})[0] == 200)
    put(3, "rolled back")
    assert ids() == [*before, added] and len(ctl(NEW, "list").splitlines()) == 6
    print("netbelt etcd is upgraded with its ids, and an added member follows a leader that was rolled back")


def upgrade_raft():
    """Acknowledged writes and a watch survive the upgrade and a rollback."""
    for number in range(3):
        start(OLD, number)
    until(lambda: call(0, "GET", "/kv/ready")[0] == 404)
    with open(f"{HOME.name}/changes", "w") as changes:
        watch = [f"{NEW}/raft-ctl", "--nodes", NODES, "watch", "--after", "0", "--json"]
        processes["watch"] = subprocess.Popen(watch, stdout=changes)
    writers = [threading.Thread(target=write, args=[client]) for client in range(4)]
    for writer in writers:
        writer.start()
    load(300)
    for build, number in [(NEW, 0), (OLD, 0), (NEW, 0), (NEW, 1)]:
        restart(build, number)
    assert grant(0)[0] == 200
    restart(NEW, 2)
    assert [grant(number)[0] for number in range(3)] == [200] * 3
    until(lambda: all(call(number, "GET", "/status")[1].get("dataFormat") == 4 for number in range(3)))
    restart(NEW, 0)
    stop.set()
    for writer in writers:
        writer.join()

    stored = {item["key"]: item["version"] for item in map(json.loads, ctl(OLD, "list", "--json").splitlines())}
    assert acknowledged.items() <= stored.items() and sorted(stored.values()) == list(range(1, len(stored) + 1))

    def watched():
        with open(f"{HOME.name}/changes") as changes:
            return [json.loads(line).get("version") for line in changes if line.endswith("\n")]

    until(lambda: len(watched()) >= len(stored))
    assert watched() == list(range(1, len(stored) + 1))
    print(f"upgraded; {len(acknowledged)} acknowledged writes are stored once, and a watcher has each in order")
    print("the older raft-ctl:", ctl(OLD, "snapshot", "--out", f"{HOME.name}/backup").split(": ", 1)[1], end="")

    joiner = [*command(OLD, 3), "--join", f"127.0.0.1:{PORTS[0]}"]
    processes[3] = subprocess.Popen(joiner, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    until(lambda: sum(member["voter"] for member in call(0, "GET", "/members")[1]["members"]) == 4)
    print("an older node joins")


def upgrade_to_users() -> None:
    """The first user waits for the last upgraded member. After it, the previous release refuses the data, and cannot join."""
    root = {"Authorization": "Basic " + base64.b64encode(b"root:public").decode()}

    def run(build: str, number: int) -> None:
        if number in processes:
            processes[number].terminate()
            assert processes[number].wait() == 0
        start(build, number)

    def add_root() -> tuple[int, dict[str, str]]:
        reply: tuple[int, dict[str, str]] = call(0, "POST", "/users", {"name": "root", "password": "public"})
        return reply

    def formats() -> list[int]:
        return [call(number, "GET", "/status", None, root)[1].get("dataFormat") for number in range(3)]

    for number in range(3):
        run(OLD, number)
    until(lambda: call(0, "POST", "/kv", {"key": "old", "value": "v"})[0] == 200 and formats() == [4] * 3)
    for number in range(2):
        run(NEW, number)
        until(lambda: "Upgrade it first" in add_root()[1].get("error", ""))
    until(lambda: formats() == [4] * 3)
    run(NEW, 2)
    until(lambda: add_root()[0] == 201)
    assert call(0, "PUT", "/auth", {"enabled": True})[0] == 200
    until(lambda: formats() == [5] * 3)
    assert [call(number, "GET", "/kv/old", None, login)[0] for number in range(3) for login in [{}, root]] == [401, 200] * 3

    processes[2].kill()
    processes.pop(2).wait()
    refused = subprocess.run(command(OLD, 2), capture_output=True, text=True, timeout=60, check=False)
    assert refused.returncode == 6 and "format 5" in refused.stderr, refused
    run(NEW, 2)
    until(lambda: call(2, "GET", "/kv/old", None, root)[0] == 200)
    assert call(0, "PUT", "/auth", {"enabled": False}, root)[0] == 200
    log = Path(HOME.name, "joiner.log")
    with log.open("w") as file:
        processes[3] = subprocess.Popen([*command(OLD, 3), f"--join=127.0.0.1:{PORTS[0]}"], stdout=file, stderr=file)
    until(lambda: "too old" in log.read_text())
    print("the first user waits for the last upgrade; then the previous release refuses the data, and cannot join")


def spawn(name, build, tool, *arguments):
    """Starts the process `name`, after a clean exit of its predecessor."""
    if name in processes:
        processes[name].terminate()
        assert processes[name].wait() == 0
    processes[name] = subprocess.Popen([f"{build}/{tool}", "-q", *arguments], cwd=HOME.name, stdout=subprocess.DEVNULL)


def output(build, tool, *arguments):
    return subprocess.check_output([f"{build}/{tool}", *arguments], cwd=HOME.name, text=True, timeout=60).strip()


def roll(tool, options, check, new_options=()):
    """Founds three old nodes, and upgrades them with one rollback. Calls `check` with the number of the leader after each step."""
    peers = [f"--peer={number + 1}=127.0.0.1:{PORTS[number]}" for number in range(3)]

    def leader():
        leaders = {call(number, "GET", "/status")[1].get("leaderId") for number in range(3)}
        return int(leaders.pop() or 0) if len(leaders) == 1 else 0

    for builds in [{0: OLD, 1: OLD, 2: OLD}, {0: NEW}, {2: NEW}, {2: OLD}, {1: NEW}, {0: NEW}, {2: NEW}]:
        for number, build in builds.items():
            spawn(number, build, tool, f"--id={number + 1}", f"--listen=127.0.0.1:{PORTS[number]}", *peers, *(new_options if build == NEW else ()), *options)
        until(lambda: all(call(number, "GET", "/readyz")[0] == 200 for number in range(3)) and (at := leader()) and check(at - 1))


def upgrade_replicas():
    keys = []

    def check(leader):
        status, reply = call(leader, "PUT", f"/key/{len(keys)}", "v")
        if status == 200:
            keys.append(len(keys))
            for number, key in itertools.product(range(3), keys):
                assert call(number, "GET", f"/key/{key}?after={reply['offset']}")[1]["value"] == "v"
        return status == 200

    roll("replica-node", ["--heartbeat=100ms", "--election-timeout=1s"], check)
    print(f"replica-node is upgraded, and each node has the writes of all {len(keys)} steps")


def upgrade_electors():
    terms = []

    def check(leader):
        status, reply = call(leader, "GET", "/leader")
        if leader == 2 and status == 200:
            terms.append(reply["term"])
            return True
        return False

    roll("bully-elect", [], check)
    assert terms == sorted(terms) and terms[0] < terms[-1], terms
    print("bully-elect is upgraded, with the terms", terms)
    # The same directories continue with a command, whose defaults have changed.
    roll("bully-elect", ["--", "sleep", "1000"], check, ["--take-over", "--grace=500ms"])
    print("bully-elect is upgraded with a command")


def mix_dht():
    nodes = [f"127.0.0.1:{port}" for port in PORTS[:2]]
    for pair in [(OLD, NEW), (NEW, OLD)]:
        node, client = pair
        spawn("first", node, "dht-node", f"--listen={nodes[0]}")
        spawn("second", client, "dht-node", f"--listen={nodes[1]}", f"--bootstrap={nodes[0]}")
        value = f"from {client}" * 100
        # The second copy shows that the second node has joined.
        put = [f"{client}/dht-put", "-q", "--min-copies=2", f"--bootstrap={nodes[0]}", "name", value]
        until(lambda: subprocess.run(put, capture_output=True, check=False).returncode == 0)
        assert output(node, "dht-get", f"--bootstrap={nodes[1]}", "name") == value
    print("each release reads the DHT's values of the other")


def mix_backup(here, there, source, backup, restored):
    """A run needs the same format on both sides, and otherwise changes nothing. The new release restores from either host."""

    def has_trees(build):
        probe = f"{backup}-{'old' if build == OLD else 'new'}"
        output(build, "sync-peer", "once", "-q", source, "--with", probe, "--send-only")
        return json.loads(Path(probe, ".sync/folder.json").read_text())["format"] > 1

    run = ["once", "-q", source, "--with", f"host:{backup}", "--send-only"]
    if has_trees(here) == has_trees(there):
        for _ in range(2):  # the second run finds the backup unchanged
            output(here, "sync-peer", *run)
    else:
        refused = subprocess.run([f"{here}/sync-peer", *run], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60)
        assert refused.returncode == 5 and "--bring" in refused.stderr, refused
        assert not Path(backup, "e.txt").exists()
        output(there, "sync-peer", *run)
    output(NEW, "sync-peer", "restore", restored, ".", "--with", f"host:{backup}")
    assert Path(restored, "e.txt").read_text() == "e"


def mix_sync():
    home = Path(HOME.name)
    ssh = home / "ssh"
    for name, (here, there) in {"up": (OLD, NEW), "down": (NEW, OLD)}.items():
        ssh.write_text(f'#!/bin/sh\n[ "$1" = -G ] && exit\nshift $(($# - 1))\nPATH={there}:$PATH exec sh -c "exec $1"\n')
        ssh.chmod(0o755)
        for side in "abcde":
            (home / name / side).mkdir(parents=True)
            (home / name / side / f"{side}.txt").write_text(side)
        a, b, c, d, e, backup, restored = (str(home / name / side) for side in [*"abcde", "backup", "restored"])
        output(here, "sync-peer", "once", "-q", a, "--with", f"host:{b}", "--prefer=newer")
        mix_backup(here, there, e, backup, restored)

        ids = [json.loads(output(build, "sync-peer", "init", "--json", side, "--folder=shared"))["id"] for build, side in [(here, c), (there, d)]]
        output(here, "sync-peer", "trust", c, ids[1])
        output(there, "sync-peer", "trust", d, ids[0])
        spawn(name, there, "sync-peer", "run", d, f"--listen=127.0.0.1:{PORTS[0]}", "--no-discovery")
        output(here, "sync-peer", "once", "-q", c, f"--peer=127.0.0.1:{PORTS[0]}", "--listen=127.0.0.1:0", "--no-discovery")
        assert [Path(side, f"{other}.txt").read_text() for side, other in [(a, "b"), (b, "a"), (c, "d"), (d, "c")]] == list("badc")
        end_processes()
    print("sync-peer works with each release on each side of --with, of a restore and of a direct link")


def end_processes():
    while processes:
        process = processes.popitem()[1]
        process.kill()
        process.wait()


os.environ.update(HOME=HOME.name, XDG_STATE_HOME=HOME.name, XDG_CONFIG_HOME=HOME.name, PATH=f"{HOME.name}:{os.environ['PATH']}")
try:
    for scenario in [upgrade_etcd, compare_hashes, upgrade_raft, upgrade_to_users, upgrade_replicas, upgrade_electors, mix_dht, mix_sync]:
        scenario()
        end_processes()
        shutil.rmtree(HOME.name)
        os.mkdir(HOME.name)
finally:
    stop.set()
    end_processes()
