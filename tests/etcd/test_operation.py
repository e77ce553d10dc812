"""What an operator brings along from etcd: kubeadm, commands for members, gRPC clients, flags and files."""

import json
import os
import re
import socket
from pathlib import Path

import grpc
import h2.connection
import h2.events
import pytest
from api import TIMEOUT, Gateway, Grpc
from servers import Cluster, Etcd, KubeadmCluster, Process, run, until


@pytest.fixture(scope="module")
def node():
    with Cluster(size=1) as servers:
        yield servers


def etcdctl(addr, *arguments, status=0):
    return run("etcdctl", "--endpoints", addr, "--dial-timeout=30s", "--command-timeout=30s", *arguments, status=status)


def test_kubeadm_accepts_the_cluster():
    run("ip", "address", "add", "192.0.2.1/32", "dev", "lo")
    with KubeadmCluster() as cluster:
        command = Path(__file__).with_name("kubeadm.sh"), cluster.certs, "init", "phase", "preflight", "-v1"
        # Other checks fail, because this machine has no kubelet.
        output = run(*command, status=None, env=os.environ | {"EXTERNAL": cluster.urls})
        assert "validating the external etcd version" in output and "ExternalEtcd" not in output, output
        assert Gateway(cluster.addr, **cluster.tls).ok("auth/status")["enabled"]


def test_members_have_addresses_for_clients_and_can_be_removed():
    class BehindNat(Cluster):
        def command(self, name):
            return super().command(name) + {"n1": ["--advertise-client=db.test:1"], "n2": ["--advertise=127.0.9.9:2"], "n3": []}[name]

    def members(addr, field):
        return {member["name"]: member[field] for member in json.loads(etcdctl(addr, "member", "list", "-w=json"))["members"]}

    with BehindNat() as cluster:
        expected = {"n1": ["http://db.test:1"], "n2": ["http://127.0.9.9:2"], "n3": [f"http://{cluster.addrs['n3']}"]}
        until(lambda: all(members(addr, "clientURLs") == expected for addr in cluster.addrs.values()))
        assert members(cluster.addrs["n3"], "peerURLs")["n1"] == [f"http://{cluster.addrs['n1']}"]
        assert "Status: false" in etcdctl(cluster.addr, "auth", "status")

        first, ids = cluster.addrs["n1"], members(cluster.addr, "ID")
        run(*cluster.ctl, "transfer", "n1")
        cluster.processes["n2"].end()
        until(lambda: '"connected":false' in run("curl", "-s", f"{first}/members"))
        assert "member not found" in etcdctl(first, "member", "remove", "1", status=1)
        assert "would lose its majority" in etcdctl(first, "member", "remove", f"{ids['n3']:x}", status=1)
        assert "removed" in etcdctl(cluster.addrs["n3"], "member", "remove", f"{ids['n2']:x}")
        assert list(members(first, "ID")) == ["n1", "n3"]


def test_gzip_works_within_the_size_limit(node):
    client = Grpc(node.addr)
    client.options["compression"] = grpc.Compression.Gzip
    key, value = b"k" * 1000, os.urandom(100_000).hex().encode() * 5
    with client.open("watch", {"create_request": {"key": key}}) as watch:
        assert watch.read()["created"]
        client.put(key, value)
        assert watch.read()["events"][0]["kv"]["value"] == value
    assert "inflated message exceeds" in client.call("kv/put", {"key": key, "value": bytes(3 << 20)})["message"]
    client.options["compression"] = grpc.Compression.Deflate
    assert "gzip" in client.call("kv/put", {"key": key})["message"]


def test_target_can_have_several_endpoints(node):
    client = Grpc("ipv4:///" + ",".join([node.addr, *(f"127.0.0.1:{port}" for port in range(1, 12))]))
    assert len({client.put(b"a") for _ in range(3)}) == 3


def test_authority_of_old_go_client_works_and_a_malformed_one_is_logged(node):
    def outcomes(authority):
        client, events = h2.connection.H2Connection(), []
        client.initiate_connection()
        head = {":method": "POST", ":scheme": "http", ":path": "/etcdserverpb.Maintenance/Status", ":authority": authority}
        with socket.create_connection(node.addr.split(":"), TIMEOUT) as link:
            for number in range(40):  # the tables of fields overflow several times
                more = {"content-type": "application/grpc", "te": "trailers", "trace": f"{number:300}".replace(" ", "x")}
                client.send_headers(2 * number + 1, (head | more).items())
                client.send_data(2 * number + 1, bytes(5), end_stream=True)
            link.sendall(client.data_to_send())
            while len(events) < 40 and (data := link.recv(1 << 16)):
                events += (one for one in client.receive_data(data) if isinstance(one, h2.events.TrailersReceived | h2.events.StreamReset))
        return [type(event) for event in events]

    assert outcomes("#initially=[127.0.0.1:2379;127.0.0.2:2379]") == [h2.events.TrailersReceived] * 40
    assert "grpc.default_authority" not in (node.dir / "n1.log").read_text()
    assert set(outcomes("a/b")) == {h2.events.StreamReset}
    until(lambda: "grpc.default_authority" in (node.dir / "n1.log").read_text())


def test_own_routes_take_many_requests_at_once_in_http2(node):
    client, statuses = h2.connection.H2Connection(), []
    client.initiate_connection()
    body, streams = b'{"key":"a","value":"1"}', range(1, 1200, 2)
    head = {":method": "POST", ":scheme": "http", ":path": "/kv", ":authority": node.addr, "content-length": str(len(body))}
    for stream in streams:
        client.send_headers(stream, head.items())
    for stream in streams:
        client.send_data(stream, body, end_stream=True)
    with socket.create_connection(node.addr.split(":"), TIMEOUT) as link:
        link.sendall(client.data_to_send())
        while len(statuses) < len(streams) and (data := link.recv(1 << 16)):
            statuses += (int(one.headers[0][1]) for one in client.receive_data(data) if isinstance(one, h2.events.ResponseReceived))
    assert len(statuses) == len(streams) and max(statuses) < 300


def test_key_admits_tls_1_2_and_prefers_http2():
    with Cluster(size=1, key=True) as node:
        curl = "curl -sf --cacert ca.crt --cert client.crt --key client.key -o /dev/null -w %{http_version}".split()
        for options, version in (("--tls-max 1.2", "2"), ("--tlsv1.3", "2"), ("--http1.1", "1.1")):
            assert run(*curl, *options.split(), f"https://{node.addr}/kv", cwd=node.certs) == version
        upload = f"curl -s --cacert ca.crt -d @- https://{node.addr}/kv".split()
        assert "has no token" in run(*upload, stdin="x" * 500_000, cwd=node.certs, status=None)


def test_each_flag_of_etcd_gets_advice():
    def flags(program):
        return set(re.findall(r"(?m)^ +(?:-., )?(--[\w-]+)", run("sh", "-c", f"{program} --help 2>&1")))

    foreign = flags("etcd") - flags("raft-node")
    assert len(foreign) > 50
    assert [flag for flag in foreign if not re.search("tip: .*etcd", run("raft-node", f"{flag}=1", status=2))] == []


def test_files_and_users_of_etcd_get_advice(node, tmp_path):
    def warnings(*login):
        with Process(*node.ctl, "import", "--force", etcd.addr, *login) as process:
            output = process.communicate(timeout=TIMEOUT)[0].decode()
        assert "leases imported" in output
        return output.count("users and roles, which only a restore of its snapshot takes: every client")

    with Etcd() as etcd:
        etcdctl(etcd.addr, "snapshot", "save", tmp_path / "db")
        for command in ([*node.ctl, "restore"], ["raft-ctl", "verify"]):
            assert "is a snapshot of etcd" in run(*command, "db", status=1, cwd=tmp_path)
        assert "raft-ctl import" in run("raft-node", "--id=n1", "--listen=127.0.0.1:0", "--data-dir", etcd.dir / "n1", status=6)

        assert warnings() == 0
        etcdctl(etcd.addr, "role", "add", "reader")
        assert warnings() == 1
        etcdctl(etcd.addr, "role", "grant-permission", "reader", "read", "", "--prefix")
        for command in ("user add root:a", "user add ada:b", "user grant-role ada reader", "auth enable"):
            etcdctl(etcd.addr, *command.split())
        assert [warnings("--user=root:a"), warnings("--user=ada:b")] == [1, 1]
