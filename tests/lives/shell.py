"""Runs commands, and prints each as a line for a shell."""

import shlex
import signal
import subprocess
from pathlib import Path

from processes import TIMEOUT, Process


def comment(text: str) -> None:
    for line in text.splitlines():
        print("#", line)


def attempt(*command: str) -> bool:
    """Returns true if the command succeeds."""
    print(shlex.join(command))
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, errors="replace", timeout=TIMEOUT)
    if done.returncode:
        comment(f"exit {done.returncode}: {done.stderr}")
    return done.returncode == 0


def execute(*command: str) -> None:
    assert attempt(*command), f"the command failed: {shlex.join(command)}"


class Jobs:
    """Programs in the background. A job's name is also that of its log, and of the shell's variable with its process id."""

    def __init__(self) -> None:
        self.processes: dict[str, Process] = {}

    def start(self, name: str, command: list[str]) -> None:
        assert name not in self.processes, f"{name} was started twice"
        print(f"{shlex.join(command)} >>{name}.log 2>&1 & {name}=$!")
        self.processes[name] = Process(*command, log=Path(f"{name}.log"))

    def has_exited(self, name: str) -> bool:
        return self.processes[name].poll() is not None

    def send(self, name: str, number: signal.Signals) -> None:
        print(f"kill -{number.name.removeprefix('SIG')} ${name}")
        self.processes[name].send_signal(number)

    def stop(self, name: str, number: signal.Signals = signal.SIGTERM) -> None:
        print(f"kill -{number.name.removeprefix('SIG')} ${name}; wait ${name}")
        process = self.processes.pop(name)
        process.send_signal(number)
        process.wait(TIMEOUT)
