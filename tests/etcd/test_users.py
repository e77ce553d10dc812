"""Users and roles with etcd's clients: a killed leader, revocations, certificates, and etcd's snapshot file."""

import asyncio
import json

import aetcd
import pytest
from api import TIMEOUT, Gateway, Grpc
from servers import Cluster, Process, run, until
from test_certificates import Node, authority, issue  # noqa: F401 (a fixture)
from test_command import MUTUAL, addrs, on_both, start, wait
from test_snapshots import Store, own_directory  # noqa: F401 (a fixture)

ROOT, APP = "--user=root:secret", "--user=app:pässword"
USERS = """user add root:secret; user grant-role root root; user add app:pässword; role add app; user grant-role app app;
    role grant-permission app readwrite app/ --prefix; role grant-permission app read config; role grant-permission app write inbox"""
DENIED, NO_LOGIN, OLD_TOKEN = (f"etcdserver: {text}" for text in ("permission denied", "user name is empty", "invalid auth token"))


def etcdctl(endpoints, *options):
    return ["etcdctl", "--endpoints", endpoints, "--dial-timeout=30s", "--command-timeout=30s", *options]


def run_each(command, script):
    for line in script.split(";"):
        run(*command, *line.split())


def log_in(addr, name, password, kind=Grpc):
    return kind(addr, token=kind(addr).ok("auth/authenticate", name=name, password=password)["token"])


class ClusterWithUsers(Cluster):
    def __init__(self):
        self.token = None
        super().__init__()
        run_each(etcdctl(self.addr), f"{USERS}; auth enable")
        self.token = Gateway(self.addr).ok("auth/authenticate", name="root", password="secret")["token"]
        self.ctl = ["env", "NETBELT_USER=root", "NETBELT_PASSWORD=secret", *self.ctl]

    def root(self, addr=None):
        return Gateway(addr or self.addr, token=self.token)

    def wait(self, without=None):
        running = [addr for name, addr in self.addrs.items() if name != without]
        until(lambda: all("code" not in self.root(addr).call("lease/leases", {}) for addr in running))

    def kill_as_leader(self, name):
        run(*self.ctl, "transfer", name)
        self.processes[name].end()
        self.wait(without=name)


@pytest.fixture
def cluster():
    with ClusterWithUsers() as servers:
        yield servers


def test_watch_and_lease_of_etcdctl_survive_each_killed_leader(cluster):
    app = etcdctl(cluster.endpoints, APP)
    lease = run(*app, "lease", "grant", "12").split()[1]
    revision = json.loads(run(*app, "put", "app/leased", "1", "--lease", lease, "-w=json"))["header"]["revision"]
    with Process(*app, "lease", "keep-alive", lease) as renewal, Process(*app, "watch", "--prefix", "app/", "--rev", revision) as watch:

        def line(process):
            """Skips the log of the client, which reports each broken connection."""
            return next(text for text in iter(process.line, None) if not text.startswith('{"level"'))

        assert [line(watch) for _ in range(3)] == ["PUT", "app/leased", "1"]
        # Each node dies once, so that both streams lose their connection.
        for name in cluster.addrs:
            cluster.kill_as_leader(name)
            while renewal.has_output(0):
                assert renewal.line(), "the renewals have ended"
            run(*app, "put", "app/killed", name)
            assert [line(watch) for _ in range(3)] == ["PUT", "app/killed", name]
            assert line(renewal) == f"lease {lease} keepalived with TTL(12)"
            assert DENIED in run(*app, "put", "other", "1", status=1)
            cluster.start(name)
            cluster.wait()
        assert list(cluster.root().items()) == [b"app/killed", b"app/leased"]


def test_only_login_of_aetcd_survives_a_killed_leader_and_a_restart(cluster):
    async def use():
        host, port = cluster.addr.split(":")
        async with aetcd.Client(host, int(port), "app", "pässword", TIMEOUT) as client:
            lease, events = await client.lease(600), aiter(await client.watch_prefix(b"app/"))
            await client.put(b"app/a", b"before", lease)
            assert (await anext(events)).kv.value == b"before"

            cluster.kill_as_leader(killed := next(name for name in cluster.addrs if name != cluster.follower))
            await client.put(b"app/a", b"after", lease)
            assert (await anext(events)).kv.value == b"after"
            assert (await lease.refresh()).TTL == 600
            with pytest.raises(aetcd.ClientError, match=DENIED):
                await client.get(b"other")

            for name in cluster.addrs.keys() - {killed}:
                cluster.processes[name].end()
            for name in cluster.addrs:
                cluster.start(name)
            await asyncio.to_thread(cluster.wait)
            await client.channel.channel_ready()
            assert await lease.keys() == [b"app/a"]

    asyncio.run(asyncio.wait_for(use(), 3 * TIMEOUT))


@pytest.mark.parametrize(
    ("revocation", "message"),
    [
        ("role revoke-permission app app/ --prefix", DENIED),
        ("role grant-permission app write app/ --prefix", DENIED),
        ("user revoke-role app app", DENIED),
        ("role delete app", DENIED),
        ("user delete app", OLD_TOKEN),
        ("user delete app; user add app:pässword; user grant-role app app", OLD_TOKEN),
    ],
)
def test_revocation_ends_the_watches_at_every_node(cluster, revocation, message):
    request = {"create_request": {"key": b"app/", "range_end": b"app0", "start_revision": cluster.root().put(b"app/a", b"public")}}
    streams = [log_in(addr, "app", "pässword", kind).open("watch", request) for addr in cluster.addrs.values() for kind in (Gateway, Grpc)]
    with Process(*etcdctl(cluster.addr, APP), "watch", "app/a", "--rev=1") as watch:
        assert [watch.line() for _ in range(3)] == ["PUT", "app/a", "public"]
        for stream in streams:
            assert stream.read()["created"] and stream.read()["events"][0]["kv"]["value"] == b"public"

        run_each(etcdctl(cluster.addr, ROOT), revocation)
        cluster.root().put(b"app/a", b"private")
        for stream in streams:
            with stream:
                last = stream.read()
            assert last.get("canceled") and last["cancel_reason"].endswith(message) and "events" not in last, last
        output = watch.communicate(timeout=TIMEOUT)[0].decode()
        assert watch.returncode and "watch is canceled by the server" in output and "private" not in output, output


@pytest.mark.parametrize("kind", [Gateway, Grpc])
def test_requests_that_etcd_3_5_16_does_not_check_are_denied(cluster, kind):
    root, app = cluster.root(), log_in(cluster.addr, "app", "pässword", kind)
    own, foreign = app.grant(), root.grant()
    app.put(b"app/a", lease=own)
    revision = root.put(b"other", b"private", lease=foreign)

    def txn(name, **request):
        return {"success": [{f"request_{name}": request}]}

    # Each denied request stands beside a similar one that is permitted.
    for path, permitted, denied in [
        ("kv/txn", txn("txn", **txn("range", key=b"config")), txn("txn", **txn("range", key=b"other"))),
        ("kv/txn", txn("txn", **txn("put", key=b"inbox")), txn("txn", **txn("put", key=b"config"))),
        ("kv/txn", txn("txn", compare=[{"key": b"config"}]), txn("txn", compare=[{"key": b"other"}])),
        ("kv/txn", txn("put", key=b"app/b", prev_kv=True), txn("put", key=b"inbox", prev_kv=True)),
        ("kv/txn", txn("put", key=b"app/b", lease=own), txn("put", key=b"app/b", lease=foreign)),
        ("lease/keepalive", {"ID": own}, {"ID": foreign}),
    ]:
        app.ok(path, **permitted)
        assert app.call(path, denied).get("message") == DENIED, denied
    assert "canceled" not in app.ok("watch", create_request={"key": b"app/a"})
    assert app.ok("watch", create_request={"key": b"app/a", "range_end": b"\0"})["cancel_reason"].endswith(DENIED)
    assert app.call("kv/compaction", {"revision": revision}).get("message") == DENIED
    assert app.call("lease/leases", {}).get("message") == DENIED
    root.ok("lease/revoke", ID=foreign)
    assert app.ok("lease/leases")["leases"] == [{"ID": own}]
    for path, request in (("lease/grant", {"TTL": 600}), ("lease/keepalive", {"ID": own}), ("kv/compaction", {"revision": revision})):
        assert kind(cluster.addr).call(path, request).get("message") == NO_LOGIN, path


def assert_common_name_is_the_user(addr):
    def as_holder(name):
        cert, key = issue(name, "ca")
        return etcdctl(f"https://{addr}", "--cacert=ca.crt", "--cert", cert, "--key", key)

    root, robot, unknown = map(as_holder, ("root", "robot", "unknown"))
    run_each(root, f"{USERS}; user add robot --no-password; user grant-role robot app; auth enable; put other 1")
    run(*robot, "put", "app/a", "1")
    assert DENIED in run(*robot, "get", "other", status=1)
    assert DENIED in run(*robot, "user", "list", status=1)
    assert DENIED in run(*unknown, "get", "app/a", status=1)
    # A password wins over the certificate, in both directions.
    assert run(*robot, ROOT, "get", "other") == "other\n1\n"
    assert DENIED in run(*root, APP, "get", "other", status=1)
    run(*root, "user", "revoke-role", "robot", "app")
    assert DENIED in run(*robot, "get", "app/a", status=1)


@on_both
def test_common_name_is_the_user_with_client_cert_auth(program):
    addr, peer = addrs(2)
    with start(program, f"https://{addr}", f"http://{peer}", *MUTUAL, "--client-cert-auth"):
        wait()
        assert_common_name_is_the_user(addr)
        without_certificate = etcdctl(f"https://{addr}", "--cacert=ca.crt", "--dial-timeout=2s", ROOT)
        assert "context deadline exceeded" in run(*without_certificate, "get", "other", status=2)


@on_both
def test_common_name_is_no_user_without_client_cert_auth(program):
    (addr, peer), (cert, key) = addrs(2), issue("root", "ca")
    with start(program, f"https://{addr}", f"http://{peer}", *MUTUAL):
        wait()
        holder = etcdctl(f"https://{addr}", "--cacert=ca.crt", "--cert", cert, "--key", key)
        run_each(holder, f"{USERS}; auth enable")
        assert NO_LOGIN in run(*holder, "get", "a", status=1)
        run(*holder, ROOT, "get", "a")


def test_common_name_is_the_user_of_raft_node_and_the_key_stays_root():
    with Node() as node:
        assert_common_name_is_the_user(node.addr)
        assert list(node.client(node.tls["identity"]).items()) == [b"app/a", b"other"]


class StoreWithUsers(Store):
    """Its `client` is root if users are enabled."""

    def wait(self):
        def log_in_as_root(addr):
            answer = Grpc(addr).call("auth/authenticate", {"name": "root", "password": "secret"})
            return answer if "token" in answer or "is not enabled" in answer["message"] else None

        answers = {name: until(lambda: log_in_as_root(addr)) for name, addr in self.addrs.items()}
        self.token = answers["n1"].get("token")
        self.client = Grpc(self.addrs["n1"], token=self.token)

    def ctl(self, *words):
        return super().ctl(*[ROOT] * bool(self.token), *words)

    def users(self):
        status = self.client.ok("auth/status")
        users, roles = self.client.ok("auth/user/list").get("users", []), self.client.ok("auth/role/list").get("roles", [])
        return {
            "status": (status.get("enabled"), status["authRevision"]),
            "users": {name: self.client.ok("auth/user/get", name=name).get("roles") for name in users},
            "roles": {role: self.client.ok("auth/role/get", role=role).get("perm") for role in roles},
        }

    def fill(self, is_enabled):
        more = f"user add long:{'p' * 72}; user add robot --no-password; role add empty; role grant-permission app read x --from-key"
        run_each(etcdctl(self.addrs["n1"]), f"{USERS}; {more}; put config 1; put other 2" + "; auth enable" * is_enabled)
        self.wait()

    def assert_permissions_apply(self):
        for addr in self.addrs.values():
            app, stranger = log_in(addr, "app", "pässword"), Grpc(addr)
            app.put(b"app/a")
            app.put(b"inbox")
            assert app.items(key=b"config", range_end=b"") == {b"config": (b"1", None)} and not app.items(key=b"y")
            for path, key in (("kv/put", b"config"), ("kv/range", b"inbox"), ("kv/range", b"other")):
                assert app.call(path, {"key": key}).get("message") == DENIED
            assert stranger.call("kv/range", {"key": b"config"}).get("message") == NO_LOGIN
            log_in(addr, "long", "p" * 72)
            for name, password in (("app", "secret"), ("long", "p" * 71), ("robot", "")):
                assert "authentication failed" in stranger.call("auth/authenticate", {"name": name, "password": password})["message"]


@pytest.mark.usefixtures("own_directory")
@pytest.mark.parametrize("is_enabled", [True, False], ids=["enabled", "disabled"])
@pytest.mark.parametrize("starts_here", [False, True], ids=["from_etcd", "from_netbelt"])
def test_snapshot_carries_users_to_the_other_store_and_back(starts_here, is_enabled):
    with StoreWithUsers(starts_here) as source:
        source.fill(is_enabled)
        expected, files = source.users(), [source.save(), *([source.export()] if starts_here else [])]
    for file in files:
        with StoreWithUsers(not starts_here, file, size=1 if starts_here else 3) as target:
            assert target.users() == expected
            again = target.save()
            if not is_enabled:
                target.ctl("auth", "enable")
            target.assert_permissions_apply()
    with StoreWithUsers(starts_here, again) as back:
        assert back.users() == expected
        if is_enabled:
            back.assert_permissions_apply()
            assert Grpc(back.addrs["n1"], token=source.token).call("kv/range", {"key": b"other"}).get("message") == OLD_TOKEN


@pytest.mark.usefixtures("own_directory")
def test_drop_users_restores_only_the_keys():
    with StoreWithUsers(False) as etcd:
        etcd.fill(is_enabled=True)
        file = etcd.save()
    with StoreWithUsers(True, file, "--drop-users") as ours:
        assert ours.users() == {"status": (None, "1"), "users": {}, "roles": {}}
        assert list(Grpc(ours.addrs["n1"]).items()) == [b"config", b"other"]
