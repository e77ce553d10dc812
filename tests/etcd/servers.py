"""Starts clusters of raft-node, etcd and other programs. The ports are fixed, so the tests need the network namespace of run.sh."""

import contextlib
import functools
import itertools
import json
import os
import shutil
import socket
import tempfile
from pathlib import Path

from api import Gateway
from processes import Process, run, until

PORTS = itertools.count(22000)


@functools.cache
def as_etcd():
    """Returns a directory in which etcd and etcdutl are raft-node, beside etcdctl."""
    links = Path(tempfile.mkdtemp())
    (links / "etcd").symlink_to(shutil.which("raft-node"))
    (links / "etcdutl").symlink_to(shutil.which("raft-node"))
    (links / "etcdctl").symlink_to(shutil.which("etcdctl"))
    return links


class Servers:
    def __init__(self, size, port):
        assert "ETCD_TOOLS" in os.environ, "use run.sh"
        self.dir, self.processes = Path(tempfile.mkdtemp()), {}
        self.addrs = {f"n{n + 1}": f"127.0.0.1:{port + n if port else next(PORTS)}" for n in range(size)}
        self.endpoints = ",".join(self.addrs.values())

    def start(self, name):
        self.processes[name] = Process(*self.command(name), log=self.dir / f"{name}.log")

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        for name, process in self.processes.items():
            process.end()
            log = (self.dir / f"{name}.log").read_text()
            assert "panicked" not in log, log
            if failure:
                print(f"\nthe log of {name} ends with:\n{log[-1000:]}")


class Etcd(Servers):
    def __init__(self, *options, port=None, scheme="http"):
        super().__init__(1, port)
        self.addr, self.options, self.scheme = self.endpoints, options, scheme
        self.start("n1")
        until(lambda: socket.create_connection(self.addr.split(":")))
        until(lambda: "ready to serve client requests" in (self.dir / "n1.log").read_text())

    def command(self, name):
        url, peer = f"{self.scheme}://{self.addr}", f"http://127.0.0.1:{next(PORTS)}"
        urls = ["--listen-client-urls", url, "--advertise-client-urls", url, "--listen-peer-urls", peer]
        return ["etcd", "--data-dir", self.dir / name, "--bcrypt-cost=4", *urls, *self.options]


class Cluster(Servers):
    """`addr` is that of a follower, if there is one. With `key`, `certs` has the files of `keygen --etcd`."""

    def __init__(self, *options, size=3, key=False, port=None):
        super().__init__(size, port)
        self.key, self.certs, self.tls = self.dir / "belt.key", self.dir / "certs", {}
        if key:
            run("raft-node", "keygen", "--out", self.key)
            self.tls = self.make_certificates()
        with_key = ["--key-file", self.key] * key
        self.options = [*options, *with_key, "--busy-poll=0s"]
        self.ctl = ["raft-ctl", "--nodes", self.endpoints, "--timeout=30s", *with_key]
        for name in self.addrs:
            self.start(name)
        self.wait()
        leader = self.leader()
        self.follower = min(self.addrs, key=lambda name: name == leader)
        self.addr = self.addrs[self.follower]

    def make_certificates(self):
        run("raft-node", "keygen", "--etcd", self.key, "--out", self.certs)
        return {"ca": self.certs / "ca.crt", "identity": (self.certs / "client.crt", self.certs / "client.key")}

    def command(self, name):
        peers = [f"--peer={peer}={addr}" for peer, addr in self.addrs.items() if peer != name]
        return ["raft-node", "--id", name, "--listen", self.addrs[name], "--data-dir", self.dir / name, *peers, *self.options]

    def wait(self):
        until(lambda: all("code" not in Gateway(addr, **self.tls).call("lease/leases", {}) for addr in self.addrs.values()))

    def leader(self):
        return run(*self.ctl, "leader").strip()

    def json(self, *arguments):
        return json.loads(run(*self.ctl, "--json", *arguments))


class KubeadmCluster(Cluster):
    """Three nodes with a key, which serve clients with the certificates that kubeadm makes for etcd."""

    LEAVES = ("etcd-server", "apiserver-etcd-client")

    def __init__(self, *options):
        self.metrics = {f"n{n}": f"127.0.0.1:{next(PORTS)}" for n in (1, 2, 3)}
        super().__init__(*options, key=True)
        self.urls = ",".join(f"https://{addr}" for addr in self.addrs.values())
        cert, key = self.tls["identity"]
        self.apiserver_options = [f"--etcd-cafile={self.tls['ca']}", f"--etcd-certfile={cert}", f"--etcd-keyfile={key}"]

    def kubeadm(self, *arguments):
        run(Path(__file__).with_name("kubeadm.sh"), self.certs, *arguments)

    def make_certificates(self):
        for name in ("etcd-ca", *self.LEAVES):
            self.kubeadm("init", "phase", "certs", name)
        return {"ca": self.certs / "etcd/ca.crt", "identity": [self.certs / f"apiserver-etcd-client.{kind}" for kind in ("crt", "key")]}

    def command(self, name):
        files = {"cert": "server.crt", "cert-key": "server.key", "trusted-ca": "ca.crt"}
        options = [f"--{option}-file={self.certs}/etcd/{file}" for option, file in files.items()]
        return [*super().command(name), *options, "--listen-metrics", self.metrics[name]]

    def served_serial(self, addr):
        with contextlib.closing(Gateway(addr, **self.tls).connect()) as connection:
            connection.connect()
            return int(connection.sock.getpeercert()["serialNumber"], 16)

    def renew(self):
        """Renews the certificates of the servers and the client, and waits until each node serves the new one."""
        old = self.served_serial(self.addr)
        for name in self.LEAVES:
            self.kubeadm("certs", "renew", name)
        new = int(run("openssl", "x509", "-noout", "-serial", "-in", self.certs / "etcd/server.crt").split("=")[1], 16)
        assert new != old
        until(lambda: all(self.served_serial(addr) == new for addr in self.addrs.values()))
