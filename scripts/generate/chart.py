#!/usr/bin/env python3
"""Draws the ratios of docs/performance.md, so that the page's tables are the only copy of the figures.

    scripts/generate/chart.py >docs/pictures/ratios.svg

It reads each table whose columns start with `load | unit | TOOL | PEER | ratio`, and draws its rates and times.
"""

import math
import re
import sys
from dataclasses import dataclass
from html import escape
from pathlib import Path

PAGE = Path(__file__).resolve().parents[2] / "docs/performance.md"
TIMES = {"s", "µs"}
# The axis is logarithmic, and spans these powers of two.
POWERS = range(-2, 5)
WIDTH, LEFT, RIGHT, TOP, LINE = 820, 390, 790, 62, 17
BLUE, GREY, ORANGE = "#0969da", "#6e7781", "#bc4c00"


@dataclass
class Speed:
    """netbelt's speed as a multiple of the peer's."""

    load: str
    lowest: float
    median: float
    highest: float


def parse(page: str) -> dict[str, list[Speed]]:
    """Returns the rows for each pair of a tool and its peer."""
    groups: dict[str, list[Speed]] = {}
    for table in re.findall(r"^\| load \| unit \|.*\n(?:\|.*\n)+", page, re.MULTILINE):
        header, _, *rows = ([cell.strip() for cell in line.replace("`", "").split("|")[1:6]] for line in table.splitlines())
        for load, unit, _, _, ratio in rows:
            if unit not in TIMES and not unit.endswith("/s"):
                continue
            match = re.fullmatch(r"([\d.]+) \(([\d.]+)–([\d.]+)\)", ratio)
            if not match:
                sys.exit(f"chart.py: the ratio of '{load}' is '{ratio}'. Write it as MEDIAN (LOWEST–HIGHEST)")
            speeds = sorted(1 / float(value) if unit in TIMES else float(value) for value in match.groups())
            groups.setdefault(f"{header[2]} beside {header[3]}", []).append(Speed(load, *speeds))
    return groups


def position(speed: float) -> float:
    share = (math.log2(speed) - POWERS[0]) / (POWERS[-1] - POWERS[0])
    if not 0 <= share <= 1:
        sys.exit(f"chart.py: {speed:.2f} is beyond the axis. Widen POWERS")
    return round(LEFT + share * (RIGHT - LEFT), 1)


def text(x: float, y: float, words: str, attributes: str = "") -> str:
    return f'<text x="{x}" y="{y}"{attributes}>{escape(words)}</text>'


def draw(groups: dict[str, list[Speed]]) -> str:
    bold, rows, y = ' font-weight="bold"', [], TOP
    for title, speeds in groups.items():
        y += LINE + 5
        rows.append(text(12, y, title, bold))
        for speed in speeds:
            y += LINE
            colour = BLUE if speed.lowest > 1 else ORANGE if speed.highest < 1 else GREY
            rows += [
                text(24, y, speed.load),
                f'<path d="M{position(speed.lowest)} {y - 4}H{position(speed.highest)}" stroke="{colour}" stroke-width="3"/>',
                f'<circle cx="{position(speed.median)}" cy="{y - 4}" r="4" fill="{colour}"/>',
            ]
    head = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {y + 16}" font-family="sans-serif" font-size="12" fill="#1f2328">',
        '<rect width="100%" height="100%" fill="#fff"/>',
        text(12, 22, "netbelt's speed as a multiple of the other program's: the median and the range of the rounds", bold),
        text(position(0.5), 44, "slower", f' text-anchor="middle" fill="{ORANGE}"'),
        text(position(1), 44, "tie", f' text-anchor="middle" fill="{GREY}"'),
        text(position(2), 44, "faster", f' text-anchor="middle" fill="{BLUE}"'),
    ]
    for power in POWERS:
        x = position(2.0**power)
        head.append(text(x, TOP, f"{2.0**power:g}×", ' text-anchor="middle"'))
        head.append(f'<path d="M{x} {TOP + 6}V{y + 8}" stroke="{"#d0d7de" if power else GREY}"/>')
    return "\n".join([*head, *rows, "</svg>\n"])


if __name__ == "__main__":
    sys.stdout.buffer.write(draw(parse(PAGE.read_text(encoding="utf-8"))).encode())
