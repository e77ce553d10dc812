"""Patroni manages two PostgreSQL servers on three raft-nodes with a key and users.

One logs in with a password, as a user that has only its prefix. The other has the key's certificate, and patronictl its token.
"""

import contextlib
import json
import os
import time

import psutil
import psycopg2
from servers import PORTS, Cluster, Process, run, until

TTL = 20


def store_settings(cluster, login):
    return {"hosts": cluster.endpoints, "protocol": "https", "cacert": cluster.certs / "ca.crt", **login}


def patronictl(cluster, *arguments, status=0, **login):
    file = cluster.dir / "patronictl.yml"
    file.write_text(json.dumps({"etcd3": store_settings(cluster, login)}, default=str))
    return run("patronictl", "--config-file", file, *arguments, status=status)


class Member(Process):
    def __init__(self, name, cluster, **login):
        self.name, self.port, self.log, api = name, next(PORTS), cluster.dir / f"{name}.log", f"127.0.0.1:{next(PORTS)}"
        self.data = cluster.dir / name
        settings = {
            "scope": "demo",
            "name": name,
            "etcd3": store_settings(cluster, login),
            "restapi": {"listen": api, "connect_address": api},
            "watchdog": {"mode": "off"},
            "bootstrap": {"dcs": {"ttl": TTL, "loop_wait": 2, "retry_timeout": 9}},
            "postgresql": {
                "listen": f"127.0.0.1:{self.port}",
                "connect_address": f"127.0.0.1:{self.port}",
                "data_dir": self.data,
                "bin_dir": os.environ["ETCD_TOOLS"] + "/postgres/bin",
                "pgpass": cluster.dir / f"{name}.pgpass",
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
                "parameters": {"unix_socket_directories": ""},
            },
        }
        file = cluster.dir / f"{name}.yml"
        file.write_text(json.dumps(settings, default=str))
        # PostgreSQL refuses to run as root.
        super().__init__("unshare", "--map-user=nobody", "--map-group=nogroup", "patroni", file, log=self.log)

    def sql(self, statement):
        """Returns the first value of the result, or None after an error."""
        address = {"host": "127.0.0.1", "port": self.port, "user": "postgres", "connect_timeout": 10}
        with contextlib.suppress(psycopg2.Error), contextlib.closing(psycopg2.connect(**address)) as connection:
            with connection, connection.cursor() as cursor:
                cursor.execute(statement)
                return cursor.fetchone()[0]

    def write(self):
        return self.sql("create table if not exists rows (n serial); insert into rows default values returning n")

    def has(self, row):
        return self.sql(f"select count(*) from rows where n = {row}")

    def crash(self):
        postgres = psutil.Process(int((self.data / "postmaster.pid").read_text().split()[0]))
        for process in (self, postgres, *postgres.children()):
            with contextlib.suppress(psutil.NoSuchProcess):
                process.kill()

    def __exit__(self, failure, *_):
        self.end()
        if failure:
            print(f"\nthe log of {self.name} ends with:\n{self.log.read_text()[-4000:]}")


def timed(what, condition):
    began = time.monotonic()
    until(lambda: condition() or time.sleep(0.3), 120)
    seconds = time.monotonic() - began
    print(f"ok    {what}, after {seconds:.1f} s")
    return seconds


def test_patroni_has_one_primary_through_failures():
    with Cluster(key=True) as cluster, contextlib.ExitStack() as stack:
        run(*cluster.ctl, "user", "add", "root", "--password-stdin", stdin="secret")
        run(*cluster.ctl, "user", "add", "patroni", "--prefix=/service/demo/", "--password-stdin", stdin="elephant")
        run(*cluster.ctl, "user", "enable")
        first = stack.enter_context(Member("pg1", cluster, username="patroni", password="elephant"))
        timed("pg1 is the primary", first.write)
        second = stack.enter_context(Member("pg2", cluster, cert=cluster.certs / "client.crt", key=cluster.certs / "client.key"))
        timed("pg2 replicates", lambda: second.has(1))

        token = run("raft-node", "keygen", "--token", cluster.key).strip()
        assert "pg2" in patronictl(cluster, "list", "demo", username="anyone", password=token)
        assert "permission denied" in patronictl(cluster, "list", "other", status=1, username="patroni", password="elephant")

        # Each node dies once as the leader, so that one of them has Patroni's connection.
        held = cluster.json("get", "/service/demo/leader")
        for leader in cluster.addrs:
            run(*cluster.ctl, "transfer", leader)
            cluster.processes[leader].end()
            end = time.monotonic() + TTL + 5
            while time.monotonic() < end:
                row = first.write()
                assert row and not second.write()
                time.sleep(0.5)
            assert cluster.json("get", "/service/demo/leader") == held
            print(f"ok    the leader {leader} is killed: pg1 takes every write for {TTL + 5} s")
            cluster.start(leader)
            cluster.wait()

        until(lambda: second.has(row))
        first.crash()
        timed("pg1 is killed: pg2 takes writes", second.write)
        assert second.has(row)

        leader = cluster.leader()
        followers = [name for name in cluster.addrs if name != leader]
        for name in followers:
            cluster.processes[name].end()
        assert timed("the majority is killed: pg2 rejects writes", lambda: not second.write()) < TTL
        timed("pg2 is a standby", lambda: second.sql("select pg_is_in_recovery()"))
        for name in followers:
            cluster.start(name)
        timed("the majority is back: pg2 takes writes", second.write)
