"""The commands of etcdctl. `snapshot save` is in test_services.py, and `make-mirror` in test_import.py."""

import json
import re
import shlex
import signal

import pytest
from api import Gateway
from servers import Cluster, Etcd, Process, run, until

SCRIPT = """
put a 1; put a 2 --prev-kv; put b 3 --lease=1f; put b --ignore-value --ignore-lease; put c 0; put d 1 --lease=2f
get a; get a c; get a --rev=2; get a --rev=99; get b --from-key --keys-only; get '' --prefix --limit=2 --order=DESCEND
get '' --prefix --sort-by=VALUE --print-value-only; get a --consistency=s --hex; get a z --count-only -w fields; get b -w json
txn; txn; lease list; lease timetolive 1f --keys; lease keep-alive 1f --once; lease revoke 1f; lease timetolive 1f
lease keep-alive 1f; lease grant 60; del a --prev-kv; del '' --prefix; compaction 5 --physical; compaction 5; watch a --rev=2
alarm list; alarm disarm; defrag; lock l -- printenv ETCD_LOCK_REV
"""
USERS_SCRIPT = """
auth status; auth enable; user add root:r; user add u:p; user add u:p; user add robot --no-password; role add r; role add r
role grant-permission r read k; role grant-permission r write a c; role grant-permission r readwrite p/ --prefix
role grant-permission r read x --from-key; role grant-permission r read '' --prefix; role grant-permission r read b a; role get r
role revoke-permission r '' --prefix; role revoke-permission r none; user grant-role u r; user grant-role u none; user get u --detail
auth enable; user list; --user=root:r user list; --user=root:r role list; --user=root:r role get root; --user=root:r auth status
--user=u:p put p/1 v; --user=u:p put k v; --user=u:p get p/ --prefix; --user=u:p watch a; --user=u:p lock p/l -- echo held
--user=u:p lock l -- echo held; --user=u:p user get u --detail; --user=u:p user get root; --user=u:wrong get k; --user=robot:x get k
--user=root:r user passwd u --interactive=false; --user=u:p get k; --user=u:new get k
--user=root:r user delete root; --user=root:r user revoke-role u r; --user=u:new get k; --user=root:r role delete r
--user=root:r user delete u; auth disable; --user=root:r auth disable; --user=root:r get k; auth status
"""
TXN = 'value("a") = "2"\nmod("c") > "0"\n\nput a 4\nget a\n\ndel c\n\n'
VARIES = r'\{"level".*\n|(ID|_id|Term|_term)" ?: ?\d+|remaining\(\d+s|lease \w+ granted with TTL(?=\(60s)|127.0.0.1:\d+'


@pytest.fixture(scope="module")
def cluster():
    with Cluster() as servers:
        yield servers


def etcdctl(servers):
    return ["etcdctl", "--endpoints", servers.addr, "--dial-timeout=30s", "--command-timeout=30s"]


def test_commands_print_what_they_print_with_etcd(cluster):
    def outputs(servers):
        Gateway(servers.addr).grant(ID=0x1F)
        for command in re.split("[;\n]", SCRIPT.strip()):
            yield command, re.sub(VARIES, "", run(*etcdctl(servers), *shlex.split(command), stdin=TXN, status=None))

    with Etcd() as etcd:
        assert list(outputs(cluster)) == list(outputs(etcd))


def test_watch_sees_a_write_of_raft_ctl(cluster):
    revision = cluster.json("set", "w", "1")["version"] + 1
    with Process(*etcdctl(cluster), "watch", "w", "--prev-kv", "--rev", revision) as watch:
        assert [watch.line() for _ in range(3)] == ["PUT", "w", "1"]
        cluster.json("del", "w")
        assert [watch.line() for _ in range(4)] == ["DELETE", "w", "1", "w"]


@pytest.mark.parametrize("order", [1, -1])
def test_locks_of_etcdctl_and_raft_ctl_exclude_each_other(cluster, tmp_path, order):
    first, second = [[*etcdctl(cluster), "lock", "--ttl=60"], [*cluster.ctl, "lock", "--quiet", "--ttl=60s"]][::order]
    with Process(*first, "job", "--", "sh", "-c", f"echo first; until [ -e {tmp_path}/end ]; do sleep 0.1; done") as holder:
        assert holder.line() == "first"
        with Process(*second, "job", "--", "echo", "second") as waiter:
            until(lambda: len(Gateway(cluster.addr).items(key=b"job/", range_end=b"job0")) == 2)
            assert not waiter.has_output(0.5)
            (tmp_path / "end").touch()
            assert (waiter.line(), holder.wait(60), waiter.wait(60)) == ("second", 0, 0)


def test_elect_passes_the_leadership(cluster):
    elect = [*etcdctl(cluster), "elect", "e"]
    with Process(*elect, "--listen") as observer, Process(*elect, "one") as first:
        assert [observer.line(), observer.line()] == [first.line(), "one"]
        with Process(*elect, "two") as second:
            assert not second.has_output(0.5)
            first.send_signal(signal.SIGINT)
            assert [observer.line(), observer.line()] == [second.line(), "two"]


def test_endpoints_agree_and_the_leader_moves(cluster):
    def ask(*command):
        return json.loads(run(*etcdctl(cluster), "-w", "json", *command))

    members = {member["name"]: member for member in ask("member", "list")["members"]}
    assert {name: member["clientURLs"][0].removeprefix("http://") for name, member in members.items()} == cluster.addrs
    revision = ask("put", "h", "1")["header"]["revision"]
    assert [one["health"] for one in ask("endpoint", "health", "--cluster")] == [True] * 3
    assert len({one["HashKV"]["hash"] for one in ask("endpoint", "hashkv", "--cluster", "--rev", revision)}) == 1
    target = members[cluster.follower]["ID"]
    run(*etcdctl(cluster), "--endpoints", cluster.endpoints, "move-leader", f"{target:x}")
    until(lambda: [one["Status"].get("leader") for one in ask("endpoint", "status", "--cluster")] == [target] * 3)
    assert cluster.leader() == cluster.follower


def test_commands_for_users_print_what_they_print_with_etcd():
    def outputs(servers):
        for command in re.split("[;\n]", USERS_SCRIPT.strip()):
            yield command, re.sub(VARIES, "", run(*etcdctl(servers), *shlex.split(command), stdin="new\n", status=None))

    with Cluster() as ours, Etcd() as etcd:
        assert list(outputs(ours)) == list(outputs(etcd))
