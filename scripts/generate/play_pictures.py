#!/usr/bin/env python3
"""Takes pictures of the page of netsim play. Needs Chromium and Pillow.

    scripts/generate/play_pictures.py target/netsim-play.html docs/pictures/play.gif         # the README's picture
    scripts/generate/play_pictures.py target/netsim-play.html docs/pictures/play-rule.png    # a picture of STILLS
    scripts/generate/play_pictures.py target/netsim-play.html DIRECTORY                      # each lesson, on a desktop and a phone
"""

import base64
import io
import json
import signal
import subprocess
import sys
import tempfile
from collections import Counter
from pathlib import Path
from typing import Any

from PIL import Image

START = """exec chromium --headless --no-sandbox --disable-gpu --disable-background-networking --disable-component-update \
    --no-proxy-server --host-resolver-rules='MAP * ~NOTFOUND, EXCLUDE 127.0.0.1' --hide-scrollbars --disable-lcd-text \
    --remote-debugging-pipe --user-data-dir="$0" 3<&0 4>&1 </dev/null >/dev/null 2>&1"""
TIMEOUT_SECONDS = 120
# Lines of a script, each with the simulated milliseconds that follow it, and the milliseconds per frame.
FILM = [
    ("fire 1 election", 63, 3),
    ("write 1 x", 36, 3),
    ("crash 1", 130, 10),
    ("fire 3 election", 63, 3),
    ("write 3 y", 36, 3),
]
# The pictures of the manual: the size of the window, and the scenes whose ends stand side by side.
STILLS = {
    "play-chapter": (360, 640, [f"course-election-{part}" for part in (2, 4, "failover", "split-vote", "random-timeouts", "task")]),
    "play-lookup": (1366, 680, ["course-dht-7"]),
    "play-rule": (1366, 680, ["raft-figure-8"]),
}


class Browser:
    def __init__(self, profile: str) -> None:
        self.process = subprocess.Popen(["sh", "-c", START, profile], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.session: dict[str, str] = {}
        tab = self.call("Target.createTarget", url="about:blank")
        self.session = self.call("Target.attachToTarget", flatten=True, **tab)

    def call(self, method: str, **params: Any) -> Any:
        commands, output = self.process.stdin, self.process.stdout
        assert commands and output
        signal.alarm(TIMEOUT_SECONDS)
        commands.write(json.dumps({"id": 1, "method": method, "params": params, **self.session}).encode() + b"\0")
        commands.flush()
        while "id" not in (message := json.loads(b"".join(iter(lambda: output.read(1) or b"\0", b"\0")))):
            pass
        return message["result"]

    def run(self, code: str) -> Any:
        answer = self.call("Runtime.evaluate", expression=code, awaitPromise=True, returnByValue=True)
        if "exceptionDetails" in answer:
            sys.exit(f"{code}: {answer['result']}")
        return answer["result"].get("value")

    def open(self, url: str) -> None:
        self.call("Page.navigate", url=url)
        self.run("new Promise(done => document.readyState === 'complete' ? done() : onload = done)")

    def look(self, width: int, height: int, scheme: str) -> None:
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def picture(self) -> Image.Image:
        self.run("document.getAnimations().forEach(animation => animation.finish())")
        return Image.open(io.BytesIO(base64.b64decode(self.call("Page.captureScreenshot")["data"]))).convert("RGB")


def film(browser: Browser, out: Path) -> None:
    browser.look(720, 340, "light")
    browser.run("$('screen').style.minHeight = 0; $('side').append($('sentence')); $('sentence').style.height = 'auto'")
    browser.run("document.querySelectorAll('header, footer, .bar, #guide, #actions, .legend').forEach(one => one.style.display = 'none')")
    browser.run("loadScript('nodes 5 prevote=off checkquorum=off', 'raft').then(() => isPlaying = true)")
    frames = []
    for line, ms, step in FILM:
        for action in [{"lines": line}, *[{"pass": step}] * (ms // step)]:
            browser.run(f"act({json.dumps(action)})")
            frames.append(browser.picture())
    samples = Image.new("RGB", (720, 340 * len(frames[::8])))
    for place, frame in enumerate(frames[::8]):
        samples.paste(frame, (0, 340 * place))
    # The colours of large areas stay exact, and the others serve the edges.
    exact = Counter(zip(*(band.tobytes() for band in samples.split()))).most_common(10)
    palette = samples.quantize(21, Image.Quantize.MAXCOVERAGE)
    palette.putpalette([part for colour, _ in exact for part in colour] + (palette.getpalette() or []))
    first, *rest = (frame.quantize(palette=palette, dither=Image.Dither.NONE) for frame in frames)
    first.save(out, save_all=True, append_images=rest, duration=[170] * len(rest) + [2500], loop=0, optimize=True)


def still(browser: Browser, out: Path) -> None:
    width, height, scenes = STILLS[out.stem]
    browser.look(width, height, "light")
    sheet = Image.new("RGB", (width * len(scenes), height))
    for place, name in enumerate(scenes):
        browser.run(f"loadScene('{name}').then(() => act('show', END))")
        sheet.paste(browser.picture(), (width * place, 0))
    sheet.quantize(128, Image.Quantize.MAXCOVERAGE).save(out, optimize=True)


def lessons(browser: Browser, out: Path) -> None:
    """Shows each lesson at the step with the most messages and alerts, and each broken rule at its end."""
    out.mkdir(parents=True, exist_ok=True)
    for name in browser.run("catalogue.scenes.filter(one => one.conclusion).map(one => one.name)"):
        browser.run(f"loadScene('{name}')")
        steps = []
        while not browser.run("view.is_at_end"):
            browser.run("act('forward')")
            steps.append(browser.run("[view.is_violated, view.alerts.length, view.messages.length, view.at]"))
        browser.run(f"act('show', {max(steps)[-1]})")
        for device, width, height in [("desktop", 1366, 680), ("phone", 360, 640)]:
            for scheme in ["light", "dark"]:
                browser.look(width, height, scheme)
                browser.picture().save(out / f"{name}-{device}-{scheme}.png")


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    page, out = map(Path, sys.argv[1:])
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as profile:
        browser = Browser(profile)
        try:
            browser.open(page.resolve().as_uri())
            browser.run("queue.then(() => pending++)")  # a pending task stops the page's own clock
            {".gif": film, ".png": still}.get(out.suffix, lessons)(browser, out)
        finally:
            browser.process.terminate()
            browser.process.wait()


if __name__ == "__main__":
    main()
