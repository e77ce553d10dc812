"""Runs kube-smoke.sh."""

import os
import shlex
import subprocess
from pathlib import Path

from servers import Cluster


def test_kubernetes_survives_the_loss_of_the_leader(tmp_path):
    with Cluster(key=True) as cluster:
        for name, process in cluster.processes.items():
            (tmp_path / name).write_text(str(process.pid))
        kill_leader = f'kill -9 "$(cat "$({shlex.join(map(str, cluster.ctl))} leader)")"'
        files = {"cafile": "ca.crt", "certfile": "client.crt", "keyfile": "client.key"}
        command = [Path(__file__).with_name("kube-smoke.sh"), ",".join(f"https://{addr}" for addr in cluster.addrs.values())]
        command += [f"--etcd-{option}={cluster.certs / file}" for option, file in files.items()]
        status = subprocess.call(command, cwd=tmp_path, env=os.environ | {"MIDWAY": kill_leader, "LOGS": "."}, timeout=900)
        assert status == 0, (tmp_path / "apiserver.log").read_text()[-3000:]
        assert [process.poll() for process in cluster.processes.values()].count(None) == 2
