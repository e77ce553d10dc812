#!/usr/bin/env python3
"""Times sync-peer's backups beside rsync, in turns. A ratio is our time divided by rsync's: the median of the rounds, and their range.

    BIN=target/release benches/sync_backup.py
    BIN=target/release benches/sync_backup.py tree --tree /usr/lib

The parts:
    tree     a copy of a real tree: the first backup, `verify` beside `rsync -c`, and a restore
    disk     the first backup of that tree to a directory in --disk, beside `rsync -a` and `sync -f`
    change   one changed file among --files small ones, and a renamed folder of 20,000
    nights   the second and the hundredth night with one change, with a --keep that makes runs expire
    million  one change in a million files, the memory, `runs`, and the restore of one file
    ssh      10,000 new files through an sshd on loopback, which needs root

All other data is in --memory. A million files need 14 GB there. The log of a failed command goes to stderr.
"""

import argparse
import contextlib
import os
import shutil
import socket
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

PARTS = "tree", "disk", "change", "nights", "million", "ssh"
FILES_PER_DIRECTORY = 100


class Cost(NamedTuple):
    seconds: float
    mib: float


def run(*command: str | Path) -> Cost:
    """The memory is the peak of the largest process."""
    with tempfile.NamedTemporaryFile("r") as peak:
        began = time.monotonic()
        done = subprocess.run(["/usr/bin/time", "-f%M", "-o", peak.name, *command], capture_output=True, text=True, check=False)
        seconds = time.monotonic() - began
        if done.returncode != 0:
            raise SystemExit(f"{command} exited with {done.returncode}: {done.stderr}")
        return Cost(seconds, int(peak.read()) / 1024)


def back_up(source: str | Path, target: str | Path, *options: str) -> Cost:
    return run("sync-peer", "once", source, "--with", target, "--send-only", "--quiet", *options)


def rsync(source: str | Path, target: str | Path, *options: str) -> Cost:
    return run("rsync", "-a", "--delete", *options, f"{source}/", f"{target}/")


def remove(*paths: str | Path) -> None:
    subprocess.run(["rm", "-rf", *paths], check=True)


def compare(name: str, rounds: int, ours: Callable[[], Cost], theirs: Callable[[], Cost], before: Callable[[int], object]) -> None:
    pairs = []
    for number in range(rounds):
        before(number)
        if number % 2 == 0:
            pairs.append((ours(), theirs()))
        else:
            other = theirs()
            pairs.append((ours(), other))
    ratios = [own.seconds / other.seconds for own, other in pairs]
    seconds = [statistics.median(pair[side].seconds for pair in pairs) for side in (0, 1)]
    peak = max(own.mib for own, _ in pairs)
    spread = f"{statistics.median(ratios):.2f} ({min(ratios):.2f}-{max(ratios):.2f})"
    print(f"| {name} | {seconds[0]:.2f} s | {seconds[1]:.2f} s | {spread} | {peak:.0f} MiB |", flush=True)


def make_files(top: Path, count: int) -> None:
    for number in range(count):
        directory = top / f"{number // FILES_PER_DIRECTORY**2}" / f"{number // FILES_PER_DIRECTORY}"
        if number % FILES_PER_DIRECTORY == 0:
            directory.mkdir(parents=True)
        (directory / f"file-{number}.txt").write_bytes(os.urandom(200 + number % 3000))


def change_one(number: int) -> None:
    Path("source/0/7/file-707.txt").write_text(f"night {number}\n" * (number + 1))
    # A file is read only when its ctime is a tick old, as it is in a real night.
    time.sleep(0.05)


def both(*options: str) -> tuple[Callable[[], Cost], Callable[[], Cost]]:
    return lambda: back_up("source", "ours", *options), lambda: rsync("source", "theirs")


def copy_tree(options: argparse.Namespace) -> None:
    run("cp", "-a", options.tree, "source")
    files = sum(len(names) for _, _, names in os.walk("source"))
    megabytes = subprocess.run(["du", "-sm", "source"], capture_output=True, text=True, check=True).stdout.split()[0]
    print(f"{options.tree}: {files} files, {megabytes} MiB", flush=True)


def tree(options: argparse.Namespace) -> None:
    copy_tree(options)
    compare("a first backup", options.rounds, *both(), lambda _: remove("ours", "theirs", "state"))
    compare("verify", options.rounds, lambda: run("sync-peer", "verify", "ours"), lambda: rsync("source", "theirs", "-c"), lambda _: None)
    compare(
        "a restore",
        options.rounds,
        lambda: run("sync-peer", "restore", "out", ".", "--with", "ours", "--allow-setuid"),
        lambda: rsync("theirs", "copy"),
        lambda _: remove("out", "copy"),
    )
    run("diff", "-r", "--no-dereference", "source", "out")


def disk(options: argparse.Namespace) -> None:
    copy_tree(options)
    with tempfile.TemporaryDirectory(dir=options.disk) as place:

        def clear(_: int) -> None:
            remove(f"{place}/ours", f"{place}/theirs", "state")
            run("sync", "-f", place)

        script = 'rsync -a --delete source/ "$0/theirs/" && sync -f "$0"'
        compare("a first backup to a disk", options.rounds, lambda: back_up("source", f"{place}/ours"), lambda: run("sh", "-c", script, place), clear)


def change(options: argparse.Namespace) -> None:
    make_files(Path("source"), options.files - 20_000)
    make_files(Path("source/folder-0"), 20_000)
    compare(f"a first backup of {options.files} small files", 1, *both(), lambda _: None)
    compare(f"one change in {options.files} files", options.rounds, *both(), change_one)
    compare("a renamed folder", options.rounds, *both(), lambda number: os.rename(f"source/folder-{number}", f"source/folder-{number + 1}"))
    run("diff", "-r", "--exclude=.sync", "source", "ours")


def nights(options: argparse.Namespace) -> None:
    """A second backup, which starts again and again, has its second night between the last nights of the first."""
    make_files(Path("source"), options.files)
    for night in range(99):
        change_one(night)
        back_up("source", "ours", "--keep", "10s")

    def prepare(number: int) -> None:
        remove(f"young-{number - 1}")
        back_up("source", f"young-{number}", "--keep", "10s")
        Path("young").write_text(f"young-{number}")
        change_one(100 + number)

    name = "the hundredth night, beside the second"
    compare(name, options.rounds, lambda: back_up("source", "ours"), lambda: back_up("source", Path("young").read_text()), prepare)


def million(options: argparse.Namespace) -> None:
    make_files(Path("source"), 1_000_000)
    compare("a first backup of a million files", 1, *both(), lambda _: None)
    compare("one change in a million files", options.rounds, *both(), change_one)
    path = "42/4242/file-424242.txt"
    for name, command in ("runs", ["runs", "ours"]), ("the restore of one file", ["restore", "out", path, "--with", "ours"]):
        seconds = []
        for _ in range(options.rounds):
            remove("out")
            seconds.append(run("sync-peer", *command).seconds)
        print(f"| {name} | {statistics.median(seconds):.3f} s ({min(seconds):.3f}-{max(seconds):.3f}) |", flush=True)


@contextlib.contextmanager
def sshd() -> Iterator[None]:
    """Makes the host `bench` known to a wrapper of ssh in PATH."""
    here = Path.cwd()
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "key")
    Path("/run/sshd").mkdir(exist_ok=True)
    settings = [f"AuthorizedKeysFile={here}/key.pub", "ListenAddress=127.0.0.1", "StrictModes=no", "PidFile=none"]
    settings.append(f"SetEnv=HOME={here} PATH={os.environ['PATH']}")
    command = ["/usr/sbin/sshd", "-D", "-f/dev/null", f"-p{port}", f"-h{here}/key", *(f"-o{setting}" for setting in settings)]
    lines = ["HostName 127.0.0.1", f"Port {port}", f"IdentityFile {here}/key", f"UserKnownHostsFile {here}/known", "LogLevel error"]
    lines += ["StrictHostKeyChecking accept-new", "Ciphers aes128-gcm@openssh.com", "KexAlgorithms curve25519-sha256", "ConnectionAttempts 10"]
    Path("ssh_config").write_text("\n".join(lines) + "\n")
    Path("ssh").write_text(f'#!/bin/sh\nexec {shutil.which("ssh")} -F {here}/ssh_config "$@"\n')
    Path("ssh").chmod(0o755)
    with subprocess.Popen(command) as server:
        os.environ["PATH"] = f"{here}:{os.environ['PATH']}"
        try:
            run("ssh", "bench", "true")
            yield
        finally:
            server.terminate()


def ssh(options: argparse.Namespace) -> None:
    make_files(Path("source"), 10_000)
    with sshd():
        compare(
            "10,000 new files over ssh",
            options.rounds,
            lambda: back_up("source", f"bench:{Path.cwd()}/ours"),
            lambda: rsync("source", f"bench:{Path.cwd()}/theirs"),
            lambda _: remove("ours", "theirs", "state"),
        )
    run("diff", "-r", "--exclude=.sync", "source", "ours")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", metavar="PART")
    parser.add_argument("--tree", type=os.path.abspath, default="/usr/share")
    parser.add_argument("--memory", default="/dev/shm")
    parser.add_argument("--disk", type=os.path.abspath, default="/var/tmp")
    parser.add_argument("--files", type=int, default=100_000)
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    parts = dict(zip(PARTS, (tree, disk, change, nights, million, ssh), strict=True))
    if not set(options.parts) <= set(PARTS):
        parser.error(f"the parts are {', '.join(PARTS)}")
    os.environ["PATH"] = f"{os.path.abspath(os.environ.get('BIN', 'target/release'))}:{os.environ['PATH']}"
    print("| work | sync-peer | rsync | ratio | our memory |")
    for part in options.parts or PARTS:
        with tempfile.TemporaryDirectory(dir=options.memory) as place, contextlib.chdir(place):
            os.environ["XDG_STATE_HOME"] = f"{place}/state"
            parts[part](options)


if __name__ == "__main__":
    main()
