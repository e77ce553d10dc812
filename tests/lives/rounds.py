"""One life of a job for each minute: three machines call `raft-ctl once`, one of them with a wrong clock, through outages of the store.

Each round must run to its end exactly once, or all its callers must fail with a message. libfaketime sets each caller's minute.
"""

import itertools
import os
import platform
import random
import signal
import socket
import subprocess
import sys
import time
from collections import Counter, deque
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime, timedelta
from pathlib import Path

from processes import TIMEOUT, Process, run, until

ROUNDS = 200
MACHINES = 3
# With a previous release, one machine is upgraded after each of these spans. Its faults would show in an outage, so those begin later.
UPGRADE_MINUTES = 10
OUTAGE_CHANCE = 0.2
TTL = 6
NODE = "127.0.0.1:7001"
FIRST_MINUTE = datetime(2030, 3, 1, 12, 0, 1)
LIBRARY = f"/usr/lib/{platform.machine()}-linux-gnu/faketime/libfaketimeMT.so.1"
# The job waits while the file `hold` exists, and leaves a child, as a mailer does.
JOB = """touch started; while [ -e hold ]; do sleep 0.05; done
(sleep 0.2; echo $MINUTE >>mailed) >/dev/null 2>&1 &
echo $MINUTE >>finished"""


def count_lines(name: str) -> Counter[int]:
    return Counter(map(int, Path(name).read_text().split()))


def wrong_clock(generator: random.Random, steady_until: int) -> Iterator[int]:
    """Yields the error of the clock in each minute. It is steady for a while, or NTP corrects it after one call."""
    yield from [generator.choice([-10, 0, 10])] * steady_until
    while True:
        errors = [[10] * 15, [-10] * 15, [60] * 5, [60], [365 * 24 * 60], [-24 * 60]]
        generator.shuffle(errors)
        for error in errors:
            yield from error + [0] * generator.randrange(1, 15)


class Store:
    def __init__(self, binaries: Path) -> None:
        self.program = binaries / "netbelt"
        self.start()

    def start(self) -> None:
        self.process = Process(self.program, "raft-node", "--listen", NODE, "--data-dir", "data", log=Path("node.log"))

    @contextmanager
    def killed(self) -> Iterator[None]:
        self.process.end()
        yield
        self.start()

    @contextmanager
    def frozen(self) -> Iterator[None]:
        self.process.send_signal(signal.SIGSTOP)
        yield
        self.process.send_signal(signal.SIGCONT)

    @contextmanager
    def unplugged(self) -> Iterator[None]:
        """The store keeps running, and so ends all leases."""
        run("ip", "link", "set", "lo", "down")
        yield
        run("ip", "link", "set", "lo", "up")


@dataclass
class Caller:
    minute: int
    is_previous: bool
    process: subprocess.Popen[str]


class Life:
    def __init__(self, seed: int, binaries: Path, previous: Path | None) -> None:
        self.generator = random.Random(seed)
        self.binaries = binaries
        self.previous = previous
        self.store = Store(binaries)
        faults = [self.store.killed, self.store.frozen, self.store.unplugged]
        outages = list(itertools.product(faults, ["start", "whole-wait", "job", "end-of-job"], [1, TTL + 2]))
        self.outages = deque(self.generator.sample(outages, len(outages)))
        self.callers: list[Caller] = []
        self.called: set[int] = set()
        self.called_by_previous: set[int] = set()
        self.figures: Counter[str] = Counter()

    def start_callers(self, now: int, error: int, wait: str = "30s") -> None:
        Path("started").unlink(missing_ok=True)
        for machine in self.generator.sample(range(MACHINES), MACHINES):
            minute = now + error if machine == 0 else now
            previous = self.previous if now < UPGRADE_MINUTES * (machine + 1) else None
            clock = {"FAKETIME": f"@{FIRST_MINUTE + timedelta(minutes=minute)}", "FAKETIME_DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1"}
            variables = {**os.environ, **clock, "LD_PRELOAD": LIBRARY, "MINUTE": str(minute)}
            options = ["--nodes", NODE, "--timeout", "2s", "once", "job", "--ttl", f"{TTL}s", "--wait", wait]
            command = [str((previous or self.binaries) / "netbelt"), "raft-ctl", *options, "--", "env", "LD_PRELOAD=", "sh", "-c", JOB]
            process = subprocess.Popen(command, env=variables, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
            self.callers.append(Caller(minute, previous is not None, process))

    def have_exited(self) -> bool:
        return all(caller.process.poll() is not None for caller in self.callers)

    def hold_job(self, now: int, error: int) -> bool:
        """Returns false if no job starts, because a fast clock has run this round early."""
        Path("hold").touch()
        self.start_callers(now, error)
        until(lambda: Path("started").exists() or self.have_exited())
        return Path("started").exists()

    def outage(self, now: int, error: int) -> bool:
        """Calls the job with the next kind of outage. Returns false if that needs a running job, and none has started."""
        fault, moment, whole_seconds = self.outages[0]
        seconds = whole_seconds + self.generator.random()
        if moment == "whole-wait":
            with fault():
                self.start_callers(now, error, wait="1s")
                until(self.have_exited)
        elif moment == "start":
            with fault():
                self.start_callers(now, error)
                time.sleep(seconds)
        elif self.hold_job(now, error):
            with fault():
                if moment == "end-of-job":
                    Path("hold").unlink()
                time.sleep(seconds)
        else:
            Path("hold").unlink()
            return False
        Path("hold").unlink(missing_ok=True)
        print(f"## {fault.__name__}-at-{moment}")
        self.figures["outages"] += 1
        self.outages.rotate()
        return True

    def judge_callers(self) -> None:
        for caller in self.callers:
            said = caller.process.communicate(timeout=2 * TIMEOUT)[1]
            runs = count_lines("finished")[caller.minute]
            self.called.add(caller.minute)
            if caller.is_previous:
                self.called_by_previous.add(caller.minute)
            self.figures["calls"] += 1
            if caller.process.returncode:
                print(f"# round {caller.minute}, exit {caller.process.returncode}: {''.join(said.splitlines()[-1:])}")
                self.figures["calls that failed"] += 1
                assert said, f"a caller of round {caller.minute} failed without a message"
            elif not runs:
                assert caller.is_previous, f"a caller of round {caller.minute} exited with 0, and the job has not run"
                self.figures["silent skips by the previous release"] += 1
            assert runs <= 1, f"round {caller.minute} ran {runs} times"
        self.callers.clear()

    def live(self) -> None:
        upgraded_at = UPGRADE_MINUTES * MACHINES if self.previous else 0
        last_error = 0
        is_outage_due = False
        for now, error in enumerate(wrong_clock(self.generator, upgraded_at)):
            if len(self.called) >= ROUNDS:
                break
            if error != last_error:
                print(f"# minute {now}: the clock is off by {error} minutes")
                last_error = error
            self.figures["calls with a wrong clock"] += error != 0
            is_outage_due |= now >= upgraded_at and self.generator.random() < OUTAGE_CHANCE
            if is_outage_due:
                is_outage_due = not self.outage(now, error)
            else:
                self.start_callers(now, error)
            self.judge_callers()
        finished = count_lines("finished")
        until(lambda: count_lines("mailed").keys() >= finished.keys() - self.called_by_previous, failure="a child of the job was killed")
        assert len(finished) >= 0.8 * len(self.called), "too few rounds have run"
        print(f"# {len(self.called)} rounds: {len(finished)} ran once, and {len(self.called) - len(finished)} did not run")
        print("#", ", ".join(f"{count} {name}" for name, count in sorted(self.figures.items())))


def main(seed: str, binaries: str, previous: str | None = None) -> int:
    assert Path("/proc/self").readlink() == Path("1") and socket.if_nameindex()[0][1] == "lo", "use run.sh"
    for name in ["finished", "mailed"]:
        Path(name).touch()
    try:
        Life(int(seed), Path(binaries), Path(previous) if previous else None).live()
    except AssertionError as error:
        print(f"# FAILED: {error}")
        return 1
    return 0  # The store ends with this process, the first of its namespace.


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
