"""One life: life.py SEED BINARIES [PREVIOUS]. It needs the namespaces and the empty directory of runner.py."""

import random
import socket
import sys
import time
import traceback
from pathlib import Path

import checks
import credentials
import runbooks
import shell
import slips
from cluster import Cluster
from model import NEW, OLD, Setup, Step
from runner import STEP_MARK

STEPS = 8
# A restart can also repair a fault, so most steps have none.
RESTART_CHANCE = 0.25
LOG_LINES = 12


def draw_step(cluster: Cluster) -> Step:
    steps = [step for step in runbooks.STEPS + slips.STEPS if step.applies(cluster.model)]
    return cluster.random.choices(steps, [step.weight for step in steps])[0]


def live(cluster: Cluster, release: str) -> None:
    credentials.create(cluster.setup)
    cluster.found(release)
    checks.check(cluster)
    for number in range(1, STEPS + 1):
        step = draw_step(cluster)
        print(f"\n{STEP_MARK}{step.run.__name__}")
        began = time.monotonic()
        step.run(cluster)
        checks.check(cluster)
        shell.comment(f"passed in {time.monotonic() - began:.1f} s")
        if number == STEPS or cluster.chance(RESTART_CHANCE):
            checks.check_after_restart(cluster)
    checks.check_logs()


def print_logs() -> None:
    for log in sorted(Path().glob("*.log"), key=lambda log: log.stat().st_mtime):
        print(f"\n# {log} ends with:")
        for line in log.read_text(errors="replace").splitlines()[-LOG_LINES:]:
            shell.comment(f"  {line}")


def main(seed: str, binaries: str, previous: str | None = None) -> int:
    assert Path("/proc/self").readlink() == Path("1") and socket.if_nameindex()[0][1] == "lo", "use run.sh"
    generator = random.Random(int(seed))
    setup = Setup.draw(generator)
    shell.comment(f"seed {seed}: {setup}")
    shell.execute("ln", "-s", binaries, NEW)
    if previous:
        shell.execute("ln", "-s", previous, OLD)
    cluster = Cluster(setup, generator)
    try:
        live(cluster, OLD if previous else NEW)
    except Exception as error:
        failures = cluster.client.last_failures.copy()
        print_logs()
        print()
        for member in cluster.members:
            if member.place in failures:
                shell.comment(f"the last request to {member.name} failed: {failures[member.place]}")
        if not isinstance(error, AssertionError):
            traceback.print_exc()
        shell.comment(f"FAILED: {error}")
        return 1
    return 0  # The nodes end with this process, the first of their namespace.


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
