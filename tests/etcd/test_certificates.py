"""An operator's own certificates, at a node and in an import. Needs openssl and faketime."""

import contextlib
import http.client
import json
import select
import shutil
import socket
import ssl
import time
from pathlib import Path

import pytest
from api import TIMEOUT, Gateway, Grpc
from servers import Cluster, Etcd, run, until

P256 = "ec -pkeyopt ec_paramgen_curve:P-256"
CA, SERVER = "basicConstraints=critical,CA:TRUE", "subjectAltName=IP:127.0.0.1"
BROKEN = (ssl.SSLError, ConnectionError)


@pytest.fixture(autouse=True)
def authority(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    issue("ca", None, CA)
    issue("server", "ca", SERVER)


def issue(name, issuer, *extensions, kind=P256, clock="-1h", subject=None):
    """Returns a certificate for a day, followed by its intermediates, and its key. Without extensions, OpenSSL 3.0 writes version 1."""
    cert, key = Path(f"{name}.crt"), Path(f"{name}.key")
    request = run(*f"openssl req -nodes -newkey {kind} -keyout {key} -subj".split(), f"/CN={subject or name}")
    Path("extensions").write_text("\n".join(extensions))
    signer = f"-CA {issuer}.crt -CAkey {issuer}.key" if issuer else f"-key {key}"
    options = f"-days 1 {signer}" + " -extfile extensions" * bool(extensions)
    chain = Path(f"{issuer}.crt").read_text() if issuer not in (None, "ca") else ""
    cert.write_text(run(*f"faketime -f {clock} openssl x509 -req {options}".split(), stdin=request) + chain)
    return cert, key


def join(target, *files):
    Path(target).write_text("".join(Path(file).read_text() for file in files))
    return Path(target)


class Node(Cluster):
    def __init__(self, *authorities):
        join("trusted.crt", "ca.crt", *authorities)
        super().__init__("--cert-file=server.crt", "--cert-key-file=server.key", "--trusted-ca-file=trusted.crt", size=1, key=True)

    def make_certificates(self):
        return super().make_certificates() | {"ca": Path("ca.crt")}

    def client(self, identity, kind=Gateway):
        return kind(self.addr, Path("ca.crt"), identity)

    def logs(self, text):
        until(lambda: text in (self.dir / "n1.log").read_text())

    def get(self, path):
        """The name localhost selects the certificate from the key file, which does not expire."""
        connection = Gateway(self.addr.replace("127.0.0.1", "localhost"), self.certs / "ca.crt", self.tls["identity"]).connect()
        with contextlib.closing(connection):
            connection.request("GET", path)
            return connection.getresponse().read().decode()

    def metric(self, name):
        return int(self.get("/metrics").split(f"\nnetbelt_raft_{name} ")[1].split()[0])

    def warns(self, *texts):
        def is_shown():
            warnings = json.loads(self.get("/status"))["warnings"]
            return len(warnings) == len(texts) == self.metric("warnings") and all(text in str(warnings) for text in texts)

        until(is_shown)

    def serves(self, file):
        return ssl.get_server_certificate(self.addr.split(":")) == Path(file).read_text()


def test_usual_kinds_of_certificate_work_in_both_versions_of_tls():
    issue("middle", "ca", CA, kind="rsa:2048")
    issue("server", "middle", SERVER, kind="rsa:2048")
    Path("server.key").write_text("\ufeff" + run("openssl", "rsa", "-traditional", "-in", "server.key").replace("\n", "\r\n"))
    identities = [
        issue("bare", "middle", kind="rsa:2048"),
        issue("marked", "ca", CA),
        issue("usual", "middle", "extendedKeyUsage=clientAuth", "basicConstraints=CA:FALSE", kind=P256.replace("256", "384")),
        issue("pinned", None, "basicConstraints=CA:FALSE"),
    ]
    with Node("pinned.crt") as node:
        for identity in [*identities, node.tls["identity"]]:
            node.client(identity, Grpc).put(b"a")
            old = node.client(identity)
            old.tls.maximum_version = ssl.TLSVersion.TLSv1_2
            assert list(old.items()) == [b"a"]
        assert node.client(()).call("kv/range", {"key": b"a"})["message"] == "etcdserver: user name is empty"
        # Only the certificate from the key file has this name.
        Gateway(node.addr.replace("127.0.0.1", "localhost"), node.certs / "ca.crt", node.tls["identity"]).put(b"b")


def test_invalid_certificates_are_refused_with_their_cause():
    issue("old", None, CA, clock="-2d")
    issue("lapsed", "ca", CA, clock="-2d")
    issue("twin", None, CA, subject="ca")
    issue("bare", "ca")
    issue("leaf", "ca", "basicConstraints=CA:FALSE")
    sources = (f"127.0.1.{number}" for number in range(1, 99))
    with Node("old.crt", "leaf.crt") as node:
        for identity, cause in [
            (issue("a", "old"), "or its CA has expired"),
            (issue("b", "ca", clock="-2d"), "or its CA has expired"),
            (issue("c", "lapsed"), "or its CA has expired"),
            (issue("d", "ca", clock="+1d"), "is not valid yet"),
            (issue("e", "twin"), "does not come from a trusted CA"),
            (issue("f", "ca", "extendedKeyUsage=serverAuth"), "has the wrong extended key usage"),
            (issue("g", "leaf"), "is invalid: EndEntityUsedAsCa"),
            (issue("h", "bare"), ""),  # the cause depends on the version that OpenSSL writes
        ]:
            source = next(sources)  # a node logs each cause once for an address
            for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
                client = node.client(identity)
                client.tls.maximum_version = version
                client.idle.append(http.client.HTTPSConnection(node.addr, timeout=TIMEOUT, context=client.tls, source_address=(source, 0)))
                with pytest.raises(BROKEN):
                    client.put(b"a")
            node.logs(f"{source}: its certificate {cause}")
        assert not node.client(("bare.crt", "bare.key")).items()


def test_certificate_never_acts_as_a_peer():
    def dial(identity, *protocols):
        client = Gateway(node.addr, join("both.crt", "ca.crt", node.certs / "ca.crt"), identity)
        client.tls.set_alpn_protocols(["http/1.1", *protocols])
        connection = client.connect()
        connection.request("GET", "/peer")
        return connection.getresponse().status

    with Node() as node:
        key_name = run("openssl", "x509", "-noout", "-subject", "-in", node.key).split("=")[-1].strip()
        issue("namesake", "ca", CA, subject=key_name)
        assert dial(issue("n2", "ca", SERVER)) == http.client.FORBIDDEN
        for issuer, protocols in (("ca", ["netbelt-node/n2"]), ("namesake", []), ("namesake", ["netbelt-node/n2"])):
            with pytest.raises(BROKEN):
                dial(issue("n2", issuer, SERVER), *protocols)


def test_changed_files_apply_unless_they_are_unusable():
    issue("next", None, CA)
    with Node() as node:
        connected = node.client(issue("first", "ca"))
        connected.put(b"a")
        shutil.copy("server.crt", "old.crt")
        issue("renewed", "ca", SERVER)
        shutil.copy("renewed.crt", "server.crt")
        node.logs("keeps the old certificates: cannot use server.key: it is not the key")
        assert node.serves("old.crt")

        join("trusted.crt", "ca.crt", "next.crt")
        Path("link").symlink_to("renewed.key")
        Path("link").rename("server.key")
        until(lambda: node.serves("renewed.crt"))
        node.client(issue("second", "next")).put(b"b")
        connected.put(b"c")

        join("trusted.crt", "next.crt")
        assert connected.idle.pop().sock.recv(1) == b"", "the connection ends with its CA"
        with pytest.raises(BROKEN):
            connected.put(b"d")
        issue("server", "ca", SERVER, clock="-2d")
        node.logs("server.crt has expired")


def test_dates_and_failed_renewals_are_warnings_until_they_are_fixed():
    with Node() as node:
        node.warns()
        for clock, text in [("-2d", "has expired at"), ("+1d", "is not valid before"), ("-23h", "expires at")]:
            issue("server", "ca", SERVER, clock=clock)
            node.warns(f"certificate 1 in server.crt {text}")
        assert node.metric("certificate_expiry_timestamp_seconds") - time.time() == pytest.approx(3600, abs=300)
        Path("server.key").unlink()
        node.warns("keeps the old certificates: cannot use server.key", "server.crt expires at")

        issue("middle", "ca", CA, clock="-23h")
        issue("server", "middle", SERVER)
        issue("old", None, CA, clock="-2d")
        join("trusted.crt", "ca.crt", "old.crt")
        node.warns("certificate 2 in server.crt expires at", "certificate 2 in trusted.crt has expired")

        issue("server", "ca", SERVER)
        run(*"openssl x509 -in old.crt -key old.key -days 1 -out extended.crt".split())
        join("trusted.crt", "ca.crt", "old.crt", "extended.crt")
        node.warns()


def test_wrong_options_stop_the_start():
    run("raft-node", "keygen", "--out", "belt.key")
    issue("large", "ca", kind=P256.replace("256", "521"))
    for options, status, text in [
        ("server.crt --key-file server.key", 2, "Unlike in etcd"),
        ("server.crt --cert-key-file server.key --insecure", 2, "Add --key-file"),
        ("server.crt --cert-key-file ca.key --key-file belt.key", 6, "is not the key of"),
        ("large.crt --cert-key-file large.key --key-file belt.key", 6, "Use RSA"),
        ("server.crt --cert-key-file server.key --key-file belt.key --trusted-ca-file ca.key", 6, "ca.key: it is not a certificate"),
    ]:
        assert text in run(*f"raft-node --id n1 --listen 127.0.0.1:0 --cert-file {options}".split(), status=status)
    assert not Path("n1.raft").exists()


def test_import_takes_what_etcdctl_takes():
    issue("client", "ca", kind="rsa:2048")
    issue("other", None, CA)
    files = "--cert-file=server.crt", "--key-file=server.key", "--trusted-ca-file=ca.crt"
    with Cluster(size=1) as node, Etcd(*files, "--tls-max-version=TLS1.2", scheme="https") as etcd:

        def copy(option, status=0, addr=etcd.addr):
            return run(*node.ctl, "import", "--force", addr, "--cert=client.crt", "--key=client.key", option, status=status)

        Grpc(etcd.addr, Path("ca.crt"), (Path("client.crt"), Path("client.key"))).put(b"a")
        for option in ("--cacert=ca.crt", "--cacert=server.crt", "--insecure-skip-tls-verify"):
            assert "1 keys" in copy(option)
        assert "Add --cacert" in copy("-q", 2)
        assert "does not come from a trusted CA" in copy("--cacert=other.crt", 3)
        assert "is not valid for localhost" in copy("--cacert=ca.crt", 3, etcd.addr.replace("127.0.0.1", "localhost"))
        # etcd reads its files at each handshake.
        issue("server", None, CA, SERVER)
        assert "1 keys" in copy("--cacert=server.crt")
        issue("server", "ca", SERVER, clock="-2d")
        assert "has expired" in copy("--cacert=ca.crt", 3)


def test_burst_of_handshakes_delays_neither_a_connected_client_nor_a_peer():
    issue("server", "ca", SERVER, kind="rsa:4096")
    with Node() as node, contextlib.ExitStack() as sockets:

        def prepare(protocol):
            """Returns a connection, and its ClientHello."""
            context, hello = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), ssl.MemoryBIO()
            context.set_alpn_protocols([protocol])
            with pytest.raises(ssl.SSLWantReadError):
                context.wrap_bio(ssl.MemoryBIO(), hello, server_hostname="127.0.0.1").do_handshake()
            return sockets.enter_context(socket.create_connection(node.addr.split(":"), TIMEOUT)), hello.read()

        clients = [prepare("http/1.1") for _ in range(400)]
        peer, peer_hello = prepare("netbelt-node/n2")
        connected = node.client(issue("user", "ca", "extendedKeyUsage=clientAuth"))
        connected.put(b"a")
        for link, hello in clients:
            link.sendall(hello)
        peer.sendall(peer_hello)
        connected.put(b"a")
        assert peer.recv(1) == b"\x16"
        assert len(select.select([link for link, _ in clients], [], [], 0)[0]) < 300
        assert all(link.recv(1) == b"\x16" for link, _ in clients), "no client has to finish before the next one is served"
