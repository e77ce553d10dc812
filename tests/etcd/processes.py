"""Runs programs, and waits for conditions. tests/lives uses this file too, so it needs only the standard library."""

import select
import ssl
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

TIMEOUT = 60


def until(condition: Callable[[], Any], seconds: float = TIMEOUT, failure: str = "the condition did not come true") -> Any:
    """Returns the first true result. A refused or broken connection counts as false."""
    end = time.monotonic() + seconds
    while True:
        try:
            if result := condition():
                return result
        except (ConnectionError, ssl.SSLEOFError):
            pass
        assert time.monotonic() < end, failure
        time.sleep(0.05)


def run(*command: object, status: int | None = 0, stdin: str = "", timeout: float = 2 * TIMEOUT, **options: Any) -> str:
    """Returns stdout, or both outputs after a failure. `status` is the expected exit status, or None for any."""
    done = subprocess.run(list(map(str, command)), input=stdin, capture_output=True, errors="replace", timeout=timeout, **options)
    assert status in (None, done.returncode), f"{command} exits with {done.returncode}: {done.stdout}{done.stderr}"
    return f"{done.stdout}{done.stderr if done.returncode else ''}"


class Process(subprocess.Popen[bytes]):
    """A program in the background, which is killed at the end of its `with` block."""

    def __init__(self, *command: object, log: Path | None = None) -> None:
        output = log.open("a") if log else subprocess.PIPE
        super().__init__(list(map(str, command)), stdin=subprocess.PIPE, stdout=output, stderr=subprocess.STDOUT, bufsize=0)

    def has_output(self, seconds: float) -> bool:
        return bool(select.select([self.stdout], [], [], seconds)[0])

    def line(self) -> str:
        assert self.stdout and self.has_output(TIMEOUT), f"{self.args!r} prints nothing"
        return self.stdout.readline().decode().rstrip("\n")

    def end(self) -> None:
        self.kill()
        self.wait()

    def __exit__(self, *_: object) -> None:
        self.end()
