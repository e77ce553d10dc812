"""Runs kube-smoke.sh, and moves the store of a kube-apiserver from etcd to netbelt and back."""

import contextlib
import json
import os
import shlex
import subprocess
from pathlib import Path
from typing import NamedTuple

from api import Grpc
from apiserver import EVENT_SECONDS, ApiServer
from processes import TIMEOUT
from servers import KubeadmCluster, run, until
from test_snapshots import ALL, OURS, THEIRS, Store

DEFAULT = "/api/v1/namespaces/default"


def test_kubernetes_survives_renewed_certificates_the_loss_of_the_leader_and_a_restore(tmp_path):
    with KubeadmCluster() as cluster:
        command = [Path(__file__).with_name("kube-smoke.sh"), cluster.urls, *cluster.apiserver_options]
        env = os.environ | {"MIDWAY": "touch midway && read -r", "LOGS": "."}
        ctl = shlex.join(map(str, cluster.ctl))
        env |= {"BACKUP": f"{ctl} snapshot --out backup", "RESTORE": f"{ctl} restore --force backup"}
        smoke = subprocess.Popen(command, cwd=tmp_path, env=env, stdin=subprocess.PIPE)
        until(lambda: (tmp_path / "midway").exists() or smoke.poll() is not None, 600)
        cluster.renew()
        cluster.processes[cluster.leader()].end()
        smoke.communicate(b"\n", timeout=600)
        assert smoke.returncode == 0, (tmp_path / "apiserver.log").read_text()[-3000:]
        assert [process.poll() for process in cluster.processes.values()].count(None) == 2


def change_and_watch(api, stage, revision=None):
    """The watch of ConfigMaps resumes from `revision`. That of Secrets goes through the cache."""
    for resource, since in (("configmaps", revision), ("secrets", None)):
        path = f"{DEFAULT}/{resource}"
        since = since or api.call(path)["metadata"]["resourceVersion"]
        with api.open(f"{path}?watch=1&resourceVersion={since}") as watch:
            for name in (stage, "deleted"):
                api.call(path, "POST", {"metadata": {"name": name}})
            for name in ("first", "deleted"):
                api.call(f"{path}/{name}", "PATCH", {"metadata": {"labels": {"stage": stage}}})
            api.call(f"{path}/deleted", "DELETE")
            events = [json.loads(watch.readline()) for _ in range(5)]
        assert [event["type"] for event in events] == ["ADDED", "ADDED", "MODIFIED", "MODIFIED", "DELETED"], events
        versions = [int(since), *(int(event["object"]["metadata"]["resourceVersion"]) for event in events)]
        assert versions == sorted(set(versions)) and versions[-1] < 2**31


def keys_of(store, revision):
    """Returns the keys with their revisions, versions and leases, on which all members must agree."""
    first, *others = (Grpc(addr).ok("kv/range", **ALL, revision=revision)["kvs"] for addr in store.addrs.values())
    assert all(other == first for other in others)
    return first


class Handover(NamedTuple):
    """What the next store must have."""

    stage: str
    objects: dict
    file: Path
    revision: int
    keys: list


def hand_over(api, store, stage, save):
    """Adds an event, which has a lease, and saves the store."""
    objects = api.objects()
    api.call(f"{DEFAULT}/events", "POST", {"metadata": {"name": stage}, "involvedObject": {"namespace": "default"}})
    api.close()
    file = save()
    revision = json.loads(run(*OURS, "snapshot", "status", file, "--write-out=json"))["revision"]
    keys = keys_of(store, revision)
    assert len(objects) > 100 and any(key["key"].endswith(f"/events/default/{stage}".encode()) and key["lease"] for key in keys)
    return Handover(stage, objects, file, revision, keys)


def take_over(api, store, stage, previous):
    assert keys_of(store, previous.revision) == previous.keys
    api.start(store)
    assert api.objects() == previous.objects
    change_and_watch(api, stage, previous.revision)
    until(lambda: api.status(f"{DEFAULT}/events/{previous.stage}") == 404, EVENT_SECONDS + TIMEOUT, "the lease does not expire")


def test_kubernetes_keeps_objects_watches_and_leases_from_etcd_to_netbelt_and_back(tmp_path):
    with contextlib.closing(ApiServer(tmp_path)) as api:
        with Store(False) as etcd:
            api.start(etcd)
            until(lambda: api.status(f"{DEFAULT}/services/kubernetes") == 200)
            api.call(f"{DEFAULT}/configmaps", "POST", {"metadata": {"name": "large"}, "data": {"v": "x" * 1_000_000}})
            change_and_watch(api, "first")
            saved = hand_over(api, etcd, "first", etcd.save)
        with Store(True, saved.file, size=3) as ours:
            take_over(api, ours, "second", saved)
            nightly = hand_over(api, ours, "second", ours.save)
        assert json.loads(run(*THEIRS, "snapshot", "status", nightly.file, "--write-out=json"))["revision"] == nightly.revision
        with Store(False, nightly.file) as etcd:
            take_over(api, etcd, "third", nightly)
