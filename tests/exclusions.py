#!/usr/bin/env python3
"""Gives generated exclusions to sync-peer, restic and rsync, and checks that sync-peer sends no file that both others exclude.

With --previous, that release also starts a backup, a mirror or a two-way link, which the same command line then continues. No file that
it kept out may be sent, and none may leave a backup in silence.
"""

import argparse
import json
import os
import random
import re
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path

DIRECTORIES = ["a", "b", "ada", "tmp", ".ssh", "my docs", "$RECYCLE.BIN", "café"]
FILES = ["key", "key ", "a.log", "b.log", "a.db", "a.db.bak", "a.db~", "b", "tmp", "x[1]", "#n", "é.log"]
SSH = '#!/bin/sh\n[ "$1" = -G ] && exit\nshift $(($# - 1))\nexec /bin/sh -c "$1"\n'
DIRECTIONS = {"backup": ["--send-only"], "pull": ["--receive-only"], "two-way": []}


class Fault(Exception):
    pass


def require(condition: object, text: str) -> None:
    if not condition:
        raise Fault(text)


@dataclass
class Rules:
    lines: list[str] = field(default_factory=list)
    # The names of the files that a negation brings back. rsync has no negations.
    negated: set[str] = field(default_factory=set)
    # False if sync-peer has a reading that neither restic nor rsync has.
    is_exact: bool = True
    is_refused: bool = False


def generate_tree(rng: random.Random) -> set[str]:
    directories = [""]
    for _ in range(14):
        parent = rng.choice([it for it in directories if it.count("/") < 4])
        directories.append(f"{parent}{rng.choice(DIRECTORIES)}/")
    files = {directory + name for directory in directories for name in rng.sample(FILES, 3)}
    return {file for file in files if f"{file}/" not in directories}


def literal(name: str) -> str:
    return name.replace("[", "\\[").replace("#", "[#]").rstrip()


def blur(rng: random.Random, name: str) -> str:
    """Returns a pattern that mostly matches the name."""
    if rng.random() < 0.6:
        return literal(name)
    head, tail = literal(name[0]), literal(name[1:])
    suffix = name.rpartition(".")[2] if "." in name else name[-1]
    first = rng.choice(["?", f"[{name[0]}z]", "[^z]", "[!z]"])
    return rng.choice(["*", "*", "**", f"{head}*", f"*{suffix}", f"**{suffix}", first + tail, first + tail])


def generate_rules(rng: random.Random, files: list[str], source: Path) -> Rules:
    rules = Rules()
    for _ in range(rng.randint(1, 5)):
        file = rng.choice(files)
        names = file.split("/")
        start = rng.randrange(len(names))
        end = rng.choice([len(names), rng.randint(start + 1, len(names))])
        part, from_top = ("/".join(blur(rng, name) for name in names[first:end]) for first in (start, 0))
        above = rng.choice([f"{source.parent}/*", f"{source.parent}/**", f"{source.parent.parent}/*/ada", f"/**/{source.name}", source])
        line = rng.choice([part, part, part, f"**/{part}", f"/{from_top}", f"{above}/{from_top}", f"{above}/{from_top}", f"ada/{from_top}"])
        line += rng.choice(["", "", "", "", "", "/", "/*", "/**", "/***"]) if end < len(names) else ""
        # restic reads this class otherwise, and in a file, it expands each dollar.
        rules.is_exact &= "[!" not in line and "$" not in line
        kind = rng.random()
        if kind < 0.15:
            rules.is_exact &= not line.startswith("/") and not line.startswith("*")
            line = f"- {line}"
        elif kind < 0.3 and rules.lines:
            rules.negated.add(names[-1].rstrip())
            line = "!" + literal(rng.choice([names[-1], file, f"{source}/{file}"]))
        elif kind < 0.35:
            rules.is_exact = False
            line += " "
        elif kind < 0.36:
            rules.is_refused = True
            line = rng.choice([f"+ {line}", f"{source.parent}/$USER/{from_top}"])
        rules.lines.append(line)
    return rules


class Trial:
    """One tree and one set of rules."""

    def __init__(self, seed: int, top: Path, totals: Counter[str]) -> None:
        self.rng, self.top, self.totals = random.Random(seed), top, totals
        self.source = top / "trial/home/ada"
        self.files = generate_tree(self.rng)
        self.rules = generate_rules(self.rng, sorted(self.files), self.source)
        self.options = [f"--exclude={line}" for line in self.rules.lines]
        self.rsync_options = self.options
        self.write("first")
        if self.rng.random() < 0.6:
            text = self.rng.choice(["\n", "\r\n"]).join(["# a comment", "", *self.rules.lines, ""])
            file = top / "trial/rules"
            file.write_text(text, encoding=self.rng.choice(["utf-8", "utf-8-sig"]))
            self.options, self.rsync_options = [f"--exclude-file={file}"], [f"--exclude-from={file}"]

    def write(self, text: str) -> None:
        for file in self.files:
            (self.source / file).parent.mkdir(parents=True, exist_ok=True)
            (self.source / file).write_text(text)

    def received(self, target: str, text: str) -> set[str]:
        paths = {file: self.top / "trial" / target / file for file in self.files}
        return {file for file, path in paths.items() if path.exists() and path.read_text() == text}

    def restic_excludes(self) -> set[str]:
        result = run(["restic", "backup", "--no-cache", "--no-lock", "--dry-run", "--json", "-vv", *self.options, self.source])
        if "invalid pattern" in result.stderr:
            self.totals["sets that restic rejects"] += 1
            self.rules.is_exact = False
            return set()
        require(result.returncode == 0 or "snapshot is empty" in result.stderr, f"restic has failed: {result.stderr}")
        items = [json.loads(line).get("item", "") for line in result.stdout.splitlines() if line.startswith("{")]
        return self.files - {item.removeprefix(f"{self.source}/") for item in items}

    def rsync_excludes(self) -> tuple[set[str], set[str]]:
        """Returns the files that rsync excludes with a slash after the source, and those that it excludes only without one."""
        excluded: set[str] = set()
        by_name: set[str] = set()
        for source, prefix in [(f"{self.source}/", ""), (str(self.source), "ada/")]:
            result = run(["rsync", "-rn8", "--out-format=%n", *self.rsync_options, source, self.top / "trial/none"], check=True)
            lacking = self.files - {line.removeprefix(prefix) for line in result.stdout.splitlines()}
            if prefix and lacking == self.files and excluded != self.files:
                # On purpose, sync-peer does not let a rule such as tmp/* empty the backup of a directory named tmp.
                self.totals["sets that match the whole source by its name"] += 1
                self.rules.is_exact = False
            elif prefix:
                by_name = lacking - excluded
            else:
                excluded = lacking
        return excluded, by_name

    def sync(self, direction: str, target: str, caller: Path, agent: Path) -> subprocess.CompletedProcess[str]:
        here, there = self.source, self.top / "trial" / target
        if direction == "pull":
            here, there = there, here
        link = ["--with", f"host:{there}", "--remote-path", str(agent / "sync-peer"), "--yes-delete", "100"]
        return run([caller / "sync-peer", "once", "--quiet", here, *link, *DIRECTIONS[direction], *self.options])

    def has_run(self, result: subprocess.CompletedProcess[str]) -> bool:
        """Returns false for a refusal."""
        reasons = "is outside|names all of|is not expanded|is an inclusion|is a negation|begins with the name"
        if result.returncode == 2 and re.search(f"the rule .* ({reasons})", result.stderr):
            return False
        require(result.returncode == 0 or (result.returncode == 1 and "a.db.bak: add --include" in result.stderr), result.stderr)
        return True

    def compare(self, new: Path) -> None:
        by_restic = self.restic_excludes()
        by_rsync, only_by_name = self.rsync_excludes()
        # If a rule such as **/tmp matches a directory above the source, restic confirms no reading of the other rules.
        if by_restic != self.files:
            by_rsync |= only_by_name
        direction = self.rng.choice(["backup", "backup", "pull", "two-way"])
        if not self.has_run(self.sync(direction, "copy", new, new)):
            self.totals["sets refused"] += 1
            return
        require(not self.rules.is_refused, "the rules were not refused")
        sent = self.received("copy", "first")
        by_both = {file for file in by_restic & by_rsync if Path(file).name not in self.rules.negated}
        self.totals.update({"sets compared": 1, "files": len(self.files), "files that both exclude": len(by_both)})
        self.totals["of these, sent"] += len(sent & by_both)
        require(not sent & by_both, f"a {direction} has sent {sorted(sent & by_both)}")
        lacking = {file for file in self.files - sent - by_restic - by_rsync if not file.endswith((".bak", "~"))}
        require(not lacking or not self.rules.is_exact, f"a {direction} lacks {sorted(lacking)}, which both others keep")

    def upgrade(self, old: Path, new: Path) -> None:
        direction = self.rng.choice(["backup", "backup", "pull", "two-way"])
        caller, agent = self.rng.choice([(new, new), (new, new), (new, old), (old, new)])
        if direction == "backup":
            caller, agent = new, new  # a run needs the same format on both sides
        if self.sync(direction, "old", old, old).returncode != 0:
            return
        before = self.received("old", "first")
        self.write("the second")
        result = self.sync(direction, "old", caller, agent)
        if not self.has_run(result):
            self.totals["upgrades refused"] += 1
            return
        after = self.received("old", "the second")
        self.totals.update({"upgrades": 1, "files kept out before": len(self.files - before), "files that left": len(before - after)})
        require(after <= before, f"the upgrade of a {direction} has sent {sorted(after - before)}")
        if direction == "backup" and before - after:
            require(f"ignore {len(before - after)} file" in result.stderr, f"{sorted(before - after)} left in silence: {result.stderr}")
        # The stored lines must not change the meaning of the command.
        shutil.rmtree(self.source)
        self.write("the third")
        if self.has_run(self.sync(direction, "new", caller, agent)):
            different = after ^ self.received("new", "the third")
            require(not different, f"an upgraded and a new {direction} differ in {sorted(different)}")


def run(command: list[str | Path], check: bool = False) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, encoding="utf-8", check=check, timeout=300, cwd="/")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", type=Path, help="the directory with sync-peer")
    parser.add_argument("--previous", type=Path, help="check upgrades from the release in this directory instead")
    parser.add_argument("--seed", type=int, default=random.randrange(10**9), help="the first seed")
    parser.add_argument("--sets", type=int, default=100, help="the number of seeds")
    arguments = parser.parse_args()
    if not arguments.previous and not (shutil.which("restic") and shutil.which("rsync")):
        print("SKIPPED exclusions: needs restic and rsync", file=sys.stderr)
        return 0
    totals: Counter[str] = Counter({"sets failed": 0})
    with tempfile.TemporaryDirectory() as name:
        top = Path(name).resolve()
        (top / "ssh").write_text(SSH)
        (top / "ssh").chmod(0o755)
        os.environ.update(PATH=f"{top}:{os.environ['PATH']}", XDG_STATE_HOME=f"{top}/trial/state", USER="ada", LC_ALL="C.UTF-8")
        if not arguments.previous:
            os.environ.update(RESTIC_REPOSITORY=f"{top}/repository", RESTIC_PASSWORD="unused")
            run(["restic", "init", "--no-cache"], check=True)
        for seed in range(arguments.seed, arguments.seed + arguments.sets):
            trial = Trial(seed, top, totals)
            try:
                if arguments.previous:
                    trial.upgrade(arguments.previous.resolve(), arguments.binaries.resolve())
                else:
                    trial.compare(arguments.binaries.resolve())
            except Fault as fault:
                totals["sets failed"] += 1
                print(f"--seed {seed}: {trial.rules.lines} as {trial.options[0].partition('=')[0]}: {fault}", flush=True)
            shutil.rmtree(top / "trial")
    print(f"{arguments.sets} seeds from {arguments.seed}:", "; ".join(f"{what}: {count}" for what, count in totals.items()))
    return 1 if totals["sets failed"] else 0


if __name__ == "__main__":
    sys.exit(main())
