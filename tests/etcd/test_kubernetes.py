"""Runs kube-smoke.sh."""

import os
import shlex
import subprocess
from pathlib import Path

from servers import KubeadmCluster, until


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
