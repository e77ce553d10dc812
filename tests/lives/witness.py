"""Finds out which files of a directory were untouched during some time, and which paths were absent throughout."""

import ctypes
import hashlib
import os
import struct
from pathlib import Path

IN_MOVED_TO, IN_CREATE, IN_Q_OVERFLOW, IN_ISDIR = 0x80, 0x100, 0x4000, 0x40000000
EVENT = struct.Struct("iIII")
MAX_EVENT_BYTES = 16384 * (EVENT.size + 256)

Tree = dict[Path, str]


def tree(root: Path) -> Tree:
    def describe(path: Path) -> str:
        stat = path.stat()
        content = "" if path.is_dir() else f" {stat.st_mtime_ns} {hashlib.sha256(path.read_bytes()).hexdigest()[:12]}"
        return f"{stat.st_mode:o}{content}"

    return {path.relative_to(root): describe(path) for path in root.rglob("*")}


def stamps(root: Path) -> set[tuple[Path, int, int]]:
    return {(path.relative_to(root), path.stat().st_ino, path.stat().st_ctime_ns) for path in root.rglob("*")}


class Witness:
    """No program may write during the constructor or `judge`. In between, inotify reports even the shortest life of a path."""

    def __init__(self, root: Path) -> None:
        self.root, self.before, self.stamps = root, tree(root), stamps(root)
        libc = ctypes.CDLL(None)
        self.events = open(libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC), "rb", buffering=0)
        directories = [Path(), *(path for path in self.before if (root / path).is_dir())]
        self.watches = {libc.inotify_add_watch(self.events.fileno(), bytes(root / at), IN_CREATE | IN_MOVED_TO): at for at in directories}
        assert -1 not in self.watches, "inotify has too few watches"
        self.collected: list[bytes] = []

    def collect(self) -> None:
        """Call this often, because the kernel's queue is limited."""
        self.collected.append(self.events.read(MAX_EVENT_BYTES) or b"")

    def created(self) -> tuple[set[Path], set[Path]]:
        """Returns the paths that have appeared, and the directories among them."""
        self.collect()
        data, offset, paths, directories = b"".join(self.collected), 0, set(), set()
        while offset < len(data):
            watch, mask, _, length = EVENT.unpack_from(data, offset)
            assert not mask & IN_Q_OVERFLOW, "inotify has lost events"
            offset += EVENT.size + length
            path = self.watches[watch] / os.fsdecode(data[offset - length : offset].rstrip(b"\0"))
            paths.add(path)
            if mask & IN_ISDIR:
                directories.add(path)
        return paths, directories

    def judge(self, found: Tree) -> list[str]:
        """Returns a line for each fault of a copy."""
        faults = []
        for path, _, _ in self.stamps & stamps(self.root):
            # SQLite writes this file through mmap, which need not change a ctime. It rebuilds the file after a restore.
            if found.get(path) != self.before[path] and not path.name.endswith("-shm"):
                faults.append(f"{path} was untouched, but is '{found.get(path, 'missing')}', not '{self.before[path]}'")
        created, unwatched = self.created()
        for path in found.keys() - self.before.keys() - created:
            if unwatched.isdisjoint(path.parents):
                faults.append(f"{path} is there, but was absent throughout")
        return sorted(faults)

    def close(self) -> None:
        self.events.close()
