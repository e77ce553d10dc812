"""The life of a cluster with kubeadm's certificates, under writes. Only the directory of etcd and etcdutl differs between the stores."""

import contextlib
import http.client
import itertools
import json
import random
import re
import shutil
import threading
from pathlib import Path
from typing import Any

import pytest
from api import Gateway
from servers import Process, as_etcd, run, until

CA, CLIENT = Path("pki/etcd/ca.crt"), ("pki/apiserver-etcd-client.crt", "pki/apiserver-etcd-client.key")
PEER = ("pki/etcd/peer.crt", "pki/etcd/peer.key")
LEAVES = ("etcd-server", "etcd-peer", "apiserver-etcd-client")
TLS = ["--cert-file=pki/etcd/server.crt", "--key-file=pki/etcd/server.key", f"--trusted-ca-file={CA}", "--client-cert-auth=true"]
TLS += [f"--peer-cert-file={PEER[0]}", f"--peer-key-file={PEER[1]}", f"--peer-trusted-ca-file={CA}", "--peer-client-cert-auth=true"]
WRITES_PER_STEP = 20


def kubeadm(*arguments: str) -> None:
    run(Path(__file__).with_name("kubeadm.sh"), "pki", *arguments)


def sort_members(line: str) -> str:
    """etcd orders the list that `member add` prints by random ids."""
    return re.sub(r'(?<=ETCD_INITIAL_CLUSTER=")[^"]*', lambda listed: ",".join(sorted(listed[0].split(","))), line)


class Life(contextlib.ExitStack):
    def __init__(self, programs: Path) -> None:
        super().__init__()
        self.programs, self.ended = programs, threading.Event()
        self.ports = {"a": 2379}  # the peer port is the next one
        self.flags: dict[str, list[str]] = {}  # those of each member's first start
        self.running: dict[str, Process] = {}
        self.acknowledged: list[bytes] = []
        self.writing = threading.Lock()
        self.transcript: list[str] = []

    def say(self, *words: object) -> None:
        self.transcript.append(re.sub(r"\b[0-9a-f]{10,16}\b", "ID", " ".join(map(str, words))))
        print(self.transcript[-1])

    def peer_url(self, name: str) -> str:
        return f"https://127.0.0.1:{self.ports[name] + 1}"

    def listing(self) -> str:
        return "--initial-cluster=" + ",".join(f"{name}={self.peer_url(name)}" for name in self.ports)

    def ask(self, *words: str, at: str = "a") -> str:
        """Repeats the command until it succeeds, as installers do."""
        command = ["etcdctl", f"--endpoints=https://127.0.0.1:{self.ports[at]}", f"--cacert={CA}", f"--cert={CLIENT[0]}", f"--key={CLIENT[1]}"]
        return str(until(lambda: "Error: " not in (output := run(*command, *words, status=None)) and output))

    def ctl(self, *words: str) -> str:
        self.say("    etcdctl", *words)
        output = self.ask(*words)
        for line in output.splitlines():
            self.say("        >", *sort_members(line).split())
        return output

    def members(self) -> dict[str, Any]:
        return {member.get("name", ""): member for member in json.loads(self.ask("member", "list", "-wjson"))["members"]}

    def id_of(self, name: str) -> str:
        return f"{self.members()[name]['ID']:x}"

    def start(self, name: str, *flags: str) -> None:
        self.say("    etcd --name", name, *self.flags.setdefault(name, list(flags)))
        client, peer = f"https://127.0.0.1:{self.ports[name]}", self.peer_url(name)
        urls = [f"--listen-client-urls={client}", f"--advertise-client-urls={client}"]
        urls += [f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"]
        command = [self.programs / "etcd", "--name", name, *urls, *TLS, *self.flags[name]]
        self.running[name] = self.enter_context(Process(*command, log=Path(f"{name}.log")))

    def kill(self, *names: str) -> None:
        self.say("    kill -9", *names)
        for name in names:
            self.running.pop(name).end()

    def add(self, name: str, port: int, *options: str) -> None:
        self.ports[name] = port
        added = self.ctl("member", "add", name, f"--peer-urls={self.peer_url(name)}", *options).split()[1]
        self.start(name, self.listing(), "--initial-cluster-state=existing")
        until(lambda: name in self.members())
        if options:
            assert self.members()[name]["isLearner"]
            self.ctl("member", "promote", added)
        assert self.id_of(name) == added

    def remove(self, name: str) -> None:
        self.ctl("member", "remove", self.id_of(name))
        if name in self.running:
            self.kill(name)
        del self.ports[name], self.flags[name]
        shutil.rmtree(f"{name}.etcd")

    def write(self) -> None:
        for number in itertools.takewhile(lambda _: not self.ended.wait(0.02), itertools.count()):
            key, port = b"key/%d" % number, random.choice(list(self.ports.values()))
            with self.writing, contextlib.suppress(OSError, ValueError, http.client.HTTPException):
                if "header" in Gateway(f"127.0.0.1:{port}", CA, CLIENT).call("kv/put", {"key": key}):
                    self.acknowledged.append(key)

    def check(self, step: str) -> None:
        """Waits for further writes, and finds all acknowledged ones on each running member."""
        goal = len(self.acknowledged) + WRITES_PER_STEP
        until(lambda: len(self.acknowledged) >= goal)
        wanted = {name: ([self.peer_url(name)], None) for name in self.ports}
        until(lambda: {name: (member["peerURLs"], member.get("isLearner")) for name, member in self.members().items()} == wanted)
        for name in self.running:
            assert set(self.acknowledged) <= set(self.ask("get", "--prefix", "--keys-only", "key/", at=name).encode().split())
        for row in sorted(line.split(", ", 1)[1] for line in self.ask("member", "list").splitlines()):
            self.say("        >", row)
        self.say(f"{step}: the voters are {', '.join(self.ports)}, and no write is lost")

    def peer_serials(self) -> set[str]:
        serials = set()
        for port in self.ports.values():
            with contextlib.closing(Gateway(f"127.0.0.1:{port + 1}", CA, PEER).connect()) as connection:
                connection.connect()
                serials.add(connection.sock.getpeercert()["serialNumber"])
        return serials

    def grow(self) -> None:
        self.start("a", self.listing())
        self.check("founded")
        self.add("b", 2479, "--learner")
        self.add("c", 2579, "--learner")
        self.check("grown")
        for name in "abc":
            self.kill(name)
            self.start(name)
            self.check(f"restarted {name} with its first flags")

    def maintain(self) -> None:
        self.kill("b")
        self.remove("b")
        self.add("b", 2679)
        self.check("replaced b at a new address")
        old = self.peer_serials()
        for leaf in LEAVES:
            self.say("    kubeadm certs renew", leaf)
            kubeadm("certs", "renew", leaf)
        until(lambda: old.isdisjoint(self.peer_serials()))
        self.kill("a", "c")
        self.start("c")
        self.ask("put", "without", "a", at="c")
        self.start("a")
        self.check("renewed the certificates, and restarted c with the old address of b")
        self.ports["c"] = 2779
        self.ctl("member", "update", self.id_of("c"), f"--peer-urls={self.peer_url('c')}")
        self.kill("c")
        self.start("c")
        self.check("moved c")

    def recover(self) -> None:
        saved = len(self.acknowledged)
        self.ctl("get", "without")
        self.ctl("snapshot", "save", "backup")
        self.check("backed up")
        self.kill(*self.ports)
        with self.writing:
            del self.acknowledged[saved:]
        for name in self.ports:
            shutil.rmtree(f"{name}.etcd")
            words = ["snapshot", "restore", "backup", "--name", name, f"--data-dir={name}.etcd", self.listing()]
            words.append(f"--initial-advertise-peer-urls={self.peer_url(name)}")
            self.say("    etcdutl", *words)
            run(self.programs / "etcdutl", *words)
            self.start(name)
        self.check("lost everything, and restored")

    def live(self) -> None:
        for name in ("etcd-ca", *LEAVES):
            kubeadm("init", "phase", "certs", name)
        writer = threading.Thread(target=self.write)
        writer.start()
        self.callback(writer.join)
        self.callback(self.ended.set)
        self.grow()
        self.maintain()
        self.recover()
        for name in "bc":
            self.remove(name)
            self.check(f"removed {name}")


def test_both_stores_have_the_same_transcript(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    transcripts = []
    for store, programs in (("netbelt", as_etcd()), ("etcd", Path(str(shutil.which("etcd"))).parent)):
        print(f"\n== on {store}")
        (tmp_path / store).mkdir()
        monkeypatch.chdir(tmp_path / store)
        try:
            with Life(programs) as life:
                life.live()
        except AssertionError:
            print(run("tail", *Path().glob("*.log")))
            raise
        print(len(life.acknowledged), "acknowledged writes are stored")
        transcripts.append(life.transcript)
    assert transcripts[0] == transcripts[1]
