#!/usr/bin/env python3
"""Builds the web site in target/site: the manual with search, and the course of netsim play. Fails on a broken link.

docs/README.md is the table of contents. Needs mdbook 0.5, lychee, and Rust's target for WebAssembly.
"""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
SITE = ROOT / "target/site"
CONTENTS = ROOT / "docs/README.md"
LINK = re.compile(r"(?<=\]\()([^):#]+)(?=[)#])")


def target(page: Path, link: str) -> Path:
    return Path(os.path.normpath(page.parent / link))


def chapters() -> dict[Path, str]:
    """Returns the pages in the order of their first links, each with the heading above that link."""
    parts = {ROOT / "README.md": "", CONTENTS: ""}
    for section in ("\n" + CONTENTS.read_text()).split("\n## "):
        for link in LINK.findall(section):
            parts.setdefault(target(CONTENTS, link), section.split("\n")[0])
    return parts


def renamed(path: str) -> str:
    """mdBook would rename a README itself, but not the links to it."""
    return re.sub(r"README\.md$", "index.md", path)


def converted(page: Path, source: str) -> str:
    """Returns the text of a page. Its links to files that the site lacks start with `source`."""

    def convert(link: re.Match[str]) -> str:
        path = target(page, link[0])
        is_on_site = path.suffix == ".md" or path.parent == ROOT / "docs/pictures"
        return renamed(link[0]) if is_on_site else f"{source}/{path.relative_to(ROOT)}"

    return LINK.sub(convert, page.read_text())


def write_book(pages: Path, source: str) -> None:
    shutil.copytree(ROOT / "docs/pictures", pages / "docs/pictures")
    summary, last_part = [], ""
    for page, part in chapters().items():
        name, text = renamed(str(page.relative_to(ROOT))), converted(page, source)
        (pages / name).parent.mkdir(parents=True, exist_ok=True)
        (pages / name).write_text(text)
        summary += [f"\n# {part}\n"] if part != last_part else []
        summary.append(f"- [{text.splitlines()[0].removeprefix('# ')}]({name})")
        last_part = part
    # The course replaces this empty chapter, because a summary cannot link to another file.
    (pages / "course.md").touch()
    summary.insert(2, "- [The course](course.md)")
    (pages / "SUMMARY.md").write_text("\n".join(summary) + "\n")


def run(*command: str | Path) -> None:
    if not shutil.which(command[0]):
        sys.exit(f"site.py: {command[0]} is missing. Install it from conda-forge, or with cargo")
    if subprocess.run(command, check=False).returncode:
        sys.exit(f"site.py: {command[0]} failed")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--source", default=ROOT.as_uri(), metavar="URL", help="start of the links to source files (this checkout)")
    source = parser.parse_args().source.rstrip("/")
    with tempfile.TemporaryDirectory() as book:
        shutil.copytree(ROOT / "docs/site", book, dirs_exist_ok=True)
        write_book(Path(book, "src"), source)
        run("mdbook", "build", book, "--dest-dir", SITE)
    run("lychee", "--offline", "--include-fragments", "--no-progress", "--root-dir", SITE, SITE)
    run(ROOT / "scripts/play.sh", "--notices", SITE / "course.html")


main()
