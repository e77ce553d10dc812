"""Nightly backups of a home in which real programs work: home.py SEED BINARIES [PREVIOUS]. It needs the empty directory of runner.py.

After each run that exits with 0, the restore has each untouched file, and no path that was absent throughout. Each program that was at rest
finds exactly its state. If all were at rest, rsync finds no difference. The programs leave no ignored files.

The seed chooses a setting: root, root over ssh, or an ordinary user.
"""

import difflib
import json
import random
import shutil
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import programs
import setting
import shell
from processes import TIMEOUT, run
from programs import Program
from runner import STEP_MARK
from witness import Tree, Witness, tree

NIGHTS = 8
# The earlier release makes this many backups, but restores none.
PREVIOUS_NIGHTS = 4
HOME, RESTORED = Path("home").resolve(), Path("restored").resolve()


def keep_working(program: Program, interval: float, stop: threading.Event, witness: Witness) -> None:
    program.work()
    while not stop.wait(interval):
        witness.collect()
        program.work()


def differences(below: str, is_previous: bool) -> list[str]:
    # 0.8.0 has kept neither special files nor the times of directories and links.
    options = ["-naHAXi", "--checksum", "--delete", *(["-OJ", "--no-D"] if is_previous else [])]
    return [f"rsync: {line}" for line in run("rsync", *options, f"{HOME / below}/", RESTORED / below).splitlines()]


class Life:
    def __init__(self, seed: int, binaries: str, is_upgrade: bool) -> None:
        self.random = random.Random(seed)
        # An ordinary user may have no access to the directories above the binaries.
        Path("bin").mkdir()
        run("mount", "--bind", binaries, "bin")
        self.sync_peer = Path("bin/sync-peer").absolute()
        enter = setting.as_root if is_upgrade else setting.ALL[seed % len(setting.ALL)]
        print(f"{STEP_MARK}{enter.__name__}")
        self.way = enter(self.sync_peer)
        for directory in ("app", "photos"):
            (HOME / directory).mkdir(parents=True)
        self.programs = [kind(HOME, self.random.random()) for kind in programs.ALL]
        self.kept: dict[str, Tree] = {}

    def spend_day(self, number: int) -> None:
        for program in self.programs:
            for _ in range(self.random.randint(1, 6)):
                program.work()
        # These keep a slow link busy for some seconds.
        for photo in range(self.random.randint(1, 5)):
            (HOME / "photos" / f"{number}-{photo}").write_bytes(self.random.randbytes(300_000))

    def back_up(self, sync_peer: Path, busy: list[Program], witness: Witness) -> subprocess.CompletedProcess[str]:
        rate = self.random.choice([[], ["--rate", "300KiB"], ["--rate", "1MiB"]])
        command = [str(sync_peer), "once", "home", *self.way, "--send-only", "--quiet", *rate]
        print(*command)
        stop = threading.Event()
        with ThreadPoolExecutor(len(self.programs)) as pool:
            working = [pool.submit(keep_working, program, self.random.choice([0.2, 1, 3]), stop, witness) for program in busy]
            try:
                done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=2 * TIMEOUT)
            finally:
                stop.set()
        for work in working:
            work.result()
        shell.comment(f"exit {done.returncode}\n{done.stderr}")
        return done

    def restore(self, *options: str) -> Tree:
        shutil.rmtree(RESTORED, ignore_errors=True)
        run(self.sync_peer, "restore", RESTORED, ".", *self.way, "--allow-setuid", *options)
        return tree(RESTORED)

    def spend_night(self, number: int, previous: Path | None) -> None:
        busy = [program for program in self.programs if self.random.random() < 0.5 and number < NIGHTS]
        resting = [program for program in self.programs if program not in busy]
        shell.comment(f"night {number}, at work: {' '.join(type(program).__name__ for program in busy)}")
        for program in resting:
            program.rest()
        states = {program: program.read(HOME) for program in resting}
        with closing(Witness(HOME)) as witness:
            # Within a tick of the kernel's clock, a write keeps the ctime. sync-peer also waits for files of the last two seconds.
            time.sleep(self.random.choice([0.05, 2.5]))
            done = self.back_up(previous or self.sync_peer, busy, witness)
            print(f"{STEP_MARK}{'busy' if busy else 'quiet'}_exit_{done.returncode}")
            record = json.loads(run(self.sync_peer, "runs", *self.way, "--json").splitlines()[-1])
            assert record["complete"] == (done.returncode == 0), f"the run is recorded as {record}"
            if done.returncode == 1 and busy:
                return
            assert done.returncode == 0, "the backup has failed"
            warnings = [line for line in done.stderr.splitlines() if not (busy and "vanished before being sent" in line)]
            assert number == 1 or not warnings, "the backup was not silent"
            self.kept[record["time"]] = self.restore()
            faults = witness.judge(self.kept[record["time"]])
        if not busy:
            faults += differences(".", previous is not None)
        elif any(isinstance(program, programs.Service) for program in resting):
            faults += differences("service", previous is not None)
        for program, state in states.items():
            if lines := list(difflib.unified_diff(state.splitlines(), program.read(RESTORED).splitlines(), n=0))[3:]:
                faults += [f"{type(program).__name__} was at rest, but finds another state:", *lines[:10]]
        assert not faults, "\n  ".join(["the backup exited with 0, but in its restore:", *faults])

    def live(self, previous: str | None) -> None:
        for number in range(1, NIGHTS + 1):
            self.spend_day(number)
            self.spend_night(number, Path(previous, "sync-peer") if previous and number <= PREVIOUS_NIGHTS else None)
        run(self.sync_peer, "verify", *self.way)
        for began, files in self.kept.items():
            assert self.restore("--at", began) == files, f"the run of {began} has changed"


def main(seed: str, binaries: str, previous: str | None = None) -> int:
    try:
        Life(int(seed), binaries, previous is not None).live(previous)
    except AssertionError as error:
        shell.comment(f"FAILED: {error}")
        return 1
    return 0  # The programs end with this process, the first of their namespace.


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
