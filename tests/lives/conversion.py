#!/usr/bin/env python3
"""Continues a backup of format 1 with this release, and restores each run: conversion.py OLD NEW SEED

OLD and NEW are directories with the tools. OLD makes the first thirty runs, and NEW thirty more. If OLD already writes format 2, the
nights still run, but nothing is converted.
"""

import hashlib
import json
import os
import random
import shutil
import stat
import subprocess
import sys
import tempfile
from pathlib import Path

NIGHTS = 30
# A description of each path below a directory.
State = dict[str, tuple[object, ...]]


def state_of(top: Path) -> State:
    state: State = {}
    for path in top.rglob("*"):
        found = path.lstat()
        name = str(path.relative_to(top))
        if path.is_symlink():
            state[name] = ("link", os.readlink(path))
        elif path.is_dir():
            state[name] = ("directory", stat.S_IMODE(found.st_mode))
        else:
            digest = hashlib.sha256(path.read_bytes()).hexdigest()
            state[name] = ("file", stat.S_IMODE(found.st_mode), found.st_mtime_ns, digest)
    return state


def change_times(top: Path) -> dict[Path, int]:
    return {path: path.lstat().st_ctime_ns for path in [top, *top.rglob("*")]}


class Source:
    """A directory that changes each day."""

    def __init__(self, top: Path, seed: int) -> None:
        self.top = top
        self.generator = random.Random(seed)
        self.names = 0
        top.mkdir()
        for _ in range(6):
            self.new_path().mkdir()
        for _ in range(60):
            self.create_small()
        for _ in range(3):
            self.create_large()

    def files(self) -> list[Path]:
        return sorted(path for path in self.top.rglob("*") if path.is_file() and not path.is_symlink())

    def directories(self) -> list[Path]:
        return sorted(path for path in self.top.rglob("*") if path.is_dir() and not path.is_symlink())

    def any_file(self) -> Path:
        return self.generator.choice(self.files())

    def large_file(self) -> Path:
        return self.generator.choice(sorted(self.files(), key=lambda path: path.stat().st_size)[-3:])

    def new_path(self) -> Path:
        self.names += 1
        return self.generator.choice([self.top, *self.directories()]) / f"name {self.names}"

    def create_small(self) -> None:
        self.new_path().write_bytes(self.generator.randbytes(self.generator.choice([0, 10, 3000, 60_000])))

    def create_large(self) -> None:
        self.new_path().write_bytes(self.generator.randbytes(self.generator.randrange(70_000, 2_000_000)))

    def create_link(self) -> None:
        self.new_path().symlink_to(f"target {self.names}")

    def rewrite(self) -> None:
        self.any_file().write_bytes(self.generator.randbytes(self.generator.randrange(5000)))

    def edit_large(self) -> None:
        """The backup reduces the old version to the replaced chunks."""
        path = self.large_file()
        with path.open("r+b") as file:
            file.seek(self.generator.randrange(path.stat().st_size + 1))
            file.write(self.generator.randbytes(100))

    def copy(self) -> None:
        shutil.copy(self.any_file(), self.new_path())

    def change_mode(self) -> None:
        self.any_file().chmod(self.generator.choice([0o600, 0o644, 0o755]))

    def rename(self) -> None:
        self.any_file().rename(self.new_path())

    def rename_large(self) -> None:
        self.large_file().rename(self.new_path())

    def rename_directory(self) -> None:
        directory = self.generator.choice(self.directories())
        target = self.new_path()
        if not target.is_relative_to(directory):
            directory.rename(target)

    def swap(self) -> None:
        first, second = self.generator.sample(self.files(), 2)
        aside = first.rename(self.new_path())
        second.rename(first)
        aside.rename(second)

    def delete(self) -> None:
        self.any_file().unlink()

    def delete_large(self) -> None:
        self.large_file().unlink()
        self.create_large()

    def replace_by_directory(self) -> None:
        path = self.any_file()
        path.unlink()
        path.mkdir()

    def live_a_day(self) -> None:
        common = [self.create_small, self.rewrite, self.edit_large, self.rename, self.delete]
        rare = [self.create_link, self.copy, self.change_mode, self.rename_large, self.rename_directory, self.swap]
        changes = 3 * common + rare + [self.delete_large, self.replace_by_directory]
        for change in self.generator.choices(changes, k=self.generator.randrange(9)):
            change()


class Life:
    def __init__(self, work: Path, seed: int) -> None:
        self.work = work
        self.backup = work / "backup"
        self.source = Source(work / "source", seed)
        self.states: list[State] = []

    def run(self, tools: Path, *arguments: str, code: int | None = 0) -> subprocess.CompletedProcess[str]:
        environment = os.environ | {"HOME": str(self.work), "XDG_STATE_HOME": str(self.work / "state")}
        command = [str(tools / "sync-peer"), *arguments]
        result = subprocess.run(command, cwd=self.work, env=environment, capture_output=True, text=True, timeout=300, check=False)
        assert code in (None, result.returncode), f"{command} ended with {result.returncode}:\n{result.stdout}{result.stderr}"
        return result

    def back_up(self, tools: Path, nights: int) -> None:
        for _ in range(nights):
            self.source.live_a_day()
            self.run(tools, "once", "source", "--with", "backup", "--send-only", "--quiet", "--keep", "3650d")
            self.states.append(state_of(self.source.top))

    def runs(self, tools: Path) -> list[dict[str, object]]:
        return [json.loads(line) for line in self.run(tools, "runs", "backup", "--json").stdout.splitlines()]

    def restore_each_run(self, tools: Path, first_kept: int = 0) -> None:
        runs = self.runs(tools)
        assert [run["kept"] for run in runs] == [night >= first_kept for night in range(len(self.states))], runs
        for night in range(first_kept, len(runs)):
            self.run(tools, "restore", "out", ".", "--with", "backup", "--at", str(runs[night]["time"]))
            restored, expected = state_of(self.work / "out"), self.states[night]
            wrong = [path for path in sorted(restored | expected) if restored.get(path) != expected.get(path)]
            assert not wrong, f"night {night + 1}: {[(path, restored.get(path), expected.get(path)) for path in wrong]}"
            shutil.rmtree(self.work / "out")
        self.run(tools, "verify", "backup")

    def has_format_1(self) -> bool:
        return bool(json.loads((self.backup / ".sync/folder.json").read_text())["format"] == 1)

    def check_refusal(self, tools: Path) -> None:
        before = change_times(self.backup)
        for command in ["once source --with backup --send-only", "once backup", "gc backup --keep 0s", "restore out . --with backup"]:
            result = self.run(tools, *command.split(), code=None)
            assert result.returncode != 0 and "format" in result.stderr, f"{command}: {result.stderr}"
            assert change_times(self.backup) == before, f"{command} has written to the backup"


def live(old: Path, new: Path, life: Life) -> None:
    life.back_up(old, NIGHTS)
    is_converted = life.has_format_1()
    life.back_up(new, 1)
    assert not life.has_format_1()
    life.restore_each_run(new)
    life.back_up(new, NIGHTS - 1)
    life.restore_each_run(new)

    # The first clean-up expires the runs, and the second one deletes their log.
    for _ in range(2):
        life.run(new, "gc", "backup", "--keep", "0s")
    assert not list(life.backup.glob(".sync/events*")), "the old log has outlasted its versions"
    first_kept = [run["kept"] for run in life.runs(new)].index(True)
    assert first_kept >= NIGHTS
    life.restore_each_run(new, first_kept)
    if is_converted:
        life.check_refusal(old)


def main() -> None:
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    old, new, seed = Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve(), int(sys.argv[3])
    print(f"conversion.py: seed {seed}", flush=True)
    with tempfile.TemporaryDirectory() as work:
        live(old, new, Life(Path(work), seed))
    print(f"conversion.py: each of {2 * NIGHTS} runs was restored")


if __name__ == "__main__":
    main()
