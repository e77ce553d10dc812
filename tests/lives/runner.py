"""Runs generated lives of clusters, a home or a job, each in its own network and processes. A seed chooses the steps."""

import argparse
import itertools
import os
import random
import shlex
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from pathlib import Path
from typing import NamedTuple

HERE = Path(__file__).resolve().parent
APART = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
# The data is in memory, because a busy disk causes time-outs. faketime names files in /dev/shm by process ids, which lives share.
PREPARE = 'ip link set lo up && mount -t tmpfs none "$HOME" && cd "$HOME" && mount -t tmpfs none /dev/shm && exec "$@"'
# A home stays on the disk, because tmpfs does not reuse inodes.
PREPARE_HOME = 'cd "$HOME" && exec "$@"'
STEP_MARK = "## "


class Outcome(NamedTuple):
    seed: int
    passed: bool
    seconds: float
    transcript: str

    def steps(self) -> list[str]:
        return [line.removeprefix(STEP_MARK) for line in self.transcript.splitlines() if line.startswith(STEP_MARK)]


def folder(text: str) -> Path:
    return Path(text).resolve()


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests/lives/run.sh", description=__doc__)
    parser.add_argument("binaries", type=folder, help="folder with the netbelt to test")
    kind = parser.add_mutually_exclusive_group()
    kind.add_argument("--rounds", action="store_true", help="call raft-ctl once for 200 rounds, with outages and a wrong clock")
    kind.add_argument("--home", action="store_true", help="back up a home in which real programs work, instead of running a cluster")
    parser.add_argument("--previous", type=folder, metavar="FOLDER", help="start each life on this release, and upgrade it")
    parser.add_argument("--seed", type=int, help="first seed; alone, run only this life, and print it (default: a random seed)")
    length = parser.add_mutually_exclusive_group()
    length.add_argument("--lives", type=int, metavar="COUNT", help="number of lives (default: 12)")
    length.add_argument("--minutes", type=float, help="start new lives for this long")
    parser.add_argument("--jobs", type=int, default=2, metavar="COUNT", help="lives that run at once (default: 2)")
    options = parser.parse_args()
    program = "sync-peer" if options.home else "netbelt"
    for binaries in filter(None, [options.binaries, options.previous]):
        if not os.access(binaries / program, os.X_OK):
            parser.error(f"{binaries} has no {program}")
    return options


def choose_seeds(options: argparse.Namespace, is_single: bool) -> Iterator[int]:
    seeds = itertools.count(random.randrange(10**9) if options.seed is None else options.seed)
    if options.minutes:
        end = time.monotonic() + 60 * options.minutes
        return itertools.takewhile(lambda _: time.monotonic() < end, seeds)
    return itertools.islice(seeds, 1 if is_single else options.lives or 12)


def live(seed: int, options: argparse.Namespace) -> Outcome:
    began = time.monotonic()
    script, prepare = ("home.py", PREPARE_HOME) if options.home else ("rounds.py" if options.rounds else "life.py", PREPARE)
    life = [sys.executable, "-Bu", HERE / script, str(seed), options.binaries, *filter(None, [options.previous])]
    with tempfile.TemporaryDirectory(prefix="netbelt-lives.") as home:
        # The user's keys, proxies and other variables must not apply.
        variables = {"PATH": os.environ["PATH"], "HOME": home, "TMPDIR": home, "PYTHONPATH": str(HERE.parent / "etcd")}
        variables["NETBELT_THREADED"] = os.environ.get("NETBELT_THREADED", "")
        command = [*APART, "sh", "-c", prepare, "sh", *life]
        done = subprocess.run(command, env=variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, errors="replace")
    return Outcome(seed, done.returncode == 0, time.monotonic() - began, done.stdout)


def report(outcome: Outcome, options: argparse.Namespace, is_verbose: bool) -> None:
    if is_verbose or not outcome.passed:
        print(f"\n{outcome.transcript}")
    print(f"{'ok  ' if outcome.passed else 'FAIL'}  seed {outcome.seed}, {outcome.seconds:.0f} s: {' '.join(outcome.steps())}")
    if not outcome.passed:
        previous = ["--previous", str(options.previous)] if options.previous else []
        kind = [f"--{name}" for name in ["home", "rounds"] if getattr(options, name)]
        print("      repeat it:", shlex.join(["tests/lives/run.sh", str(options.binaries), *kind, *previous, "--seed", str(outcome.seed)]))


def summarize(outcomes: list[Outcome]) -> None:
    steps = Counter(step for outcome in outcomes for step in outcome.steps())
    print()
    for step, count in sorted(steps.items()):
        print(f"{count:6}  {step}")
    failed = sorted(outcome.seed for outcome in outcomes if not outcome.passed)
    verdict = f"FAIL in the seeds {' '.join(map(str, failed))}" if failed else "PASS"
    print(f"\nlives: {verdict} ({len(outcomes)} lives, {steps.total()} steps)")


def main() -> int:
    options = parse_options()
    is_single = options.seed is not None and not options.lives and not options.minutes
    seeds = choose_seeds(options, is_single)
    outcomes: list[Outcome] = []
    running: set[Future[Outcome]] = set()
    with ThreadPoolExecutor(options.jobs) as pool:
        while running := running | {pool.submit(live, seed, options) for seed in itertools.islice(seeds, options.jobs - len(running))}:
            done, running = wait(running, return_when=FIRST_COMPLETED)
            for life in done:
                outcomes.append(life.result())
                report(life.result(), options, is_single)
    summarize(outcomes)
    return 0 if all(outcome.passed for outcome in outcomes) else 1


if __name__ == "__main__":
    sys.exit(main())
