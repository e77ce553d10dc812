"""Probes over TLS and gRPC, and alerts on etcd's metrics in a real Prometheus."""

import json
import re
from pathlib import Path
from urllib.parse import quote

import grpc
import pytest
from api import TIMEOUT, Grpc
from servers import PORTS, Cluster, Etcd, Process, run, until

SERVING, NOT_SERVING, SERVICE_UNKNOWN = b"\x08\x01", b"\x08\x02", b"\x08\x03"
RULES = {
    # etcd's standard alerts all have this selector.
    "NoLeader": 'etcd_server_has_leader{job=~".*etcd.*"} == 0',
    "NewLeader": "changes(etcd_server_leader_changes_seen_total[5m]) > 0",
    "PeerDown": "increase(etcd_network_peer_sent_failures_total[5s]) > 0",
    "CallsFail": 'grpc_server_handled_total{grpc_code="Unavailable", grpc_method="Put", grpc_type="unary"} > 0',
}
# Each is far below 1 on a healthy cluster.
LEVELS = {
    "SlowCalls": 'histogram_quantile(0.5, grpc_server_handling_seconds_bucket{grpc_method="Put"})',
    "SlowPeer": "histogram_quantile(0.5, etcd_network_peer_round_trip_time_seconds_bucket)",
    "SlowDisk": "histogram_quantile(0.5, etcd_disk_wal_fsync_duration_seconds_bucket)",
    "Full": "etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes",
    "Files": "process_open_fds / process_max_fds",
}


def documented_job():
    guide = Path(__file__).parents[2] / "docs/operation.md"
    (name,) = re.findall(r"job_name: (\S+)", guide.read_text())
    return name


def curl(*arguments):
    return run("curl", "--silent", "--max-time", TIMEOUT, *arguments, status=None)


def health(client, method, service=b""):
    """Returns the encoded responses."""
    return client.channel.unary_stream(f"/grpc.health.v1.Health/{method}")(
        bytes([10, len(service)]) + service, timeout=TIMEOUT
    )


def test_alerts_fire_when_the_leader_and_then_the_majority_are_lost(tmp_path):
    def query(expression):
        answer = curl("--fail", f"{web}/api/v1/query?query={quote(expression)}")
        return (
            [series["metric"] for series in json.loads(answer)["data"]["result"]]
            if answer
            else []
        )

    def firing():
        return {alert["alertname"] for alert in query('ALERTS{alertstate="firing"}')}

    web = f"127.0.0.1:{next(PORTS)}"
    with Cluster(
        "--listen-metrics=0.0.0.0:0", "--election-timeout=700ms..1s", key=True
    ) as cluster:
        ports = [
            re.search(
                r"metrics on 0.0.0.0:(\d+)", (cluster.dir / f"{name}.log").read_text()
            )[1]
            for name in cluster.addrs
        ]
        rules = [
            {"alert": name, "expr": rule}
            for name, rule in (
                RULES | {name: f"{level} > 0.9" for name, level in LEVELS.items()}
            ).items()
        ]
        rules.append(
            {
                "alert": "Evaluated",
                "expr": "count(count_over_time(etcd_server_id[1m]) > 3) == 3",
            }
        )
        config = {
            "global": {"scrape_interval": "500ms", "evaluation_interval": "200ms"},
            "rule_files": ["rules"],
            "scrape_configs": [
                {
                    "job_name": documented_job(),
                    "static_configs": [
                        {"targets": [f"127.0.0.1:{port}" for port in ports]}
                    ],
                }
            ],
        }
        (tmp_path / "rules").write_text(
            json.dumps({"groups": [{"name": "etcd", "rules": rules}]})
        )
        (tmp_path / "config").write_text(json.dumps(config))
        options = [
            f"--config.file={tmp_path}/config",
            f"--storage.tsdb.path={tmp_path}/data",
            f"--web.listen-address={web}",
        ]
        with Process("prometheus", *options, log=tmp_path / "log"):
            client, stranger = (
                Grpc(cluster.addr, **cluster.tls),
                Grpc(cluster.addr, cluster.tls["ca"]),
            )
            client.put(b"a")
            changes = health(stranger, "Watch")
            assert next(changes) == SERVING
            until(lambda: all(query(f"{level} > 0") for level in LEVELS.values()))
            assert until(firing) == {"Evaluated"}
            leader = cluster.leader()
            (leading,) = until(
                lambda: query(
                    "etcd_server_id and on(instance) etcd_server_is_leader == 1"
                )
            )
            assert int(leading["server_id"], 16) == int(
                client.ok("maintenance/status")["leader"]
            )

            cluster.processes[leader].end()
            until(lambda: firing() == {"Evaluated", "NewLeader", "PeerDown"})
            assert {series["To"] for series in query(RULES["PeerDown"])} == {
                leading["server_id"]
            }

            (other,) = set(cluster.addrs) - {leader, cluster.follower}
            cluster.processes[other].end()
            assert next(changes) == NOT_SERVING
            assert list(health(stranger, "Check")) == [NOT_SERVING]
            assert client.call("kv/put", {"key": b"a"})["code"] == 14
            until(lambda: firing() >= set(RULES))

            cluster.start(other)
            assert next(changes) == SERVING
            until(lambda: "NoLeader" not in firing())


def test_probes_need_no_token_in_either_version_of_http_even_on_a_removed_member():
    def get(path, version):
        options = [
            f"--http{version}",
            "--cacert",
            cluster.tls["ca"],
            "--output",
            "/dev/null",
            "--write-out",
            "%{http_code} %{http_version}",
        ]
        return curl(*options, f"https://{cluster.addr}{path}")

    with Cluster(key=True) as cluster:
        for version in ("1.1", "2"):
            for path in (
                "/health",
                "/livez",
                "/readyz?verbose",
                "/readyz/linearizable_read",
            ):
                assert get(path, version) == f"200 {version}"
            assert get("/metrics", version) == f"401 {version}"
        changes = health(Grpc(cluster.addr, cluster.tls["ca"]), "Watch")
        assert next(changes) == SERVING
        run(*cluster.ctl, "members", "remove", cluster.follower)
        with pytest.raises(grpc.RpcError, match="removed"):
            list(changes)
        assert [get(path, "2") for path in ("/livez", "/readyz/serializable_read")] == [
            "200 1.1",
            "503 1.1",
        ]


def test_health_service_and_series_are_those_of_etcd():
    def series(addr):
        client = Grpc(addr)
        assert list(health(client, "Check")) == [SERVING]
        assert next(health(client, "Watch", b"other")) == SERVICE_UNKNOWN
        with pytest.raises(grpc.RpcError, match="NOT_FOUND"):
            next(health(client, "Check", b"other"))
        client.put(b"a")
        client.call("watch", {"create_request": {"key": b"a"}})
        until(
            lambda: re.search(
                r'"Canceled",grpc_method="Watch",grpc_service="etcdserverpb.*} 1\n',
                curl(f"{addr}/metrics"),
            )
        )
        found = re.findall(
            r"^((?:etcd|grpc|process)_\w+)(\S*) ", curl(f"{addr}/metrics"), re.MULTILINE
        )
        return {
            (name, *sorted(re.findall(r'grpc_\w+="[^"]*"|\w+=', labels)))
            for name, labels in found
        }

    with Etcd("--metrics=extensive") as etcd, Cluster(size=1) as cluster:
        # etcd lists the methods of these two services only after their first call.
        assert not [
            extra
            for extra in series(cluster.addr) - series(etcd.addr)
            if not re.search("v3lockpb|v3electionpb", str(extra))
        ]


def test_client_traffic_is_that_of_etcd():
    def traffic(addr):
        client = Grpc(addr)
        client.put(b"a", b"v" * 100_000)
        for _ in range(3):
            client.ok("kv/range", key=b"a")
        found = re.findall(r"(?m)^etcd_network_client_grpc_(\w+)_bytes_total (\S+)", curl(f"{addr}/metrics"))
        return {direction: float(value) for direction, value in found}

    with Etcd() as etcd, Cluster(size=1) as cluster:
        for addr in (etcd.addr, cluster.addr):
            assert traffic(addr) == pytest.approx({"received": 100_000, "sent": 300_000}, rel=0.01)
