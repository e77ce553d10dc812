#!/usr/bin/env python3
"""Upgrades three raft-nodes one by one under load: upgrade.py OLD NEW, where each is a directory with the tools."""

import base64
import http.client
import itertools
import json
import os
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time

OLD, NEW = map(os.path.abspath, sys.argv[1:])
# 7e886a0 and 2eeec434 are both 0.1.0. Since 0.2.0 (e34e3173), a cluster has data format 3 from its start.
# 0.3.0 (763a5c1a), 0.4.0 (3c86ff54), 0.5.0 (f1877c33) and 0.6.0 (15898108) have format 4.
OLD_VERSION = subprocess.check_output([f"{OLD}/raft-node", "--version"], text=True).split()[1]
NEEDS_SWITCH = OLD_VERSION == "0.1.0"
LACKS_FORMAT_4 = OLD_VERSION in ("0.1.0", "0.2.0")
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
    for number in range(3):
        processes[number].kill()
        processes[number].wait()
        shutil.rmtree(f"{HOME.name}/{number}")


def upgrade_etcd() -> None:
    """Members of `netbelt etcd` keep their ids. `member add` waits for the last upgrade, and its member survives a rollback."""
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
        if number:
            until(lambda: "too old" in call(*add)[1]["error"])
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
    for number in range(4):
        processes[number].kill()
        processes[number].wait()


def main():
    if OLD_VERSION == "0.4.0":
        upgrade_etcd()
    if not NEEDS_SWITCH:
        compare_hashes()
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
    status, reply = grant(0)
    assert (status == 503 and "n2 is too old" in reply["error"]) if NEEDS_SWITCH else status == 200, reply
    print("two of three upgraded, after one rollback:", reply.get("error", "a lease is granted"))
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
    processes[3] = subprocess.Popen(joiner, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
    if not LACKS_FORMAT_4:
        until(lambda: sum(member["voter"] for member in call(0, "GET", "/members")[1]["members"]) == 4)
        print("an older node joins")
        return
    signal.signal(signal.SIGALRM, lambda *_: sys.exit("the older node was not refused"))
    signal.alarm(30)
    print("an older node:", next(line for line in processes[3].stderr if "too old" in line).split(": ", 1)[1], end="")
    assert len(call(0, "GET", "/members")[1]["members"]) == 3


try:
    main()
finally:
    stop.set()
    for process in processes.values():
        process.kill()
        process.wait()
