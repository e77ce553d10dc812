#!/usr/bin/env python3
"""Compares the floating address of bully-elect with that of keepalived: BIN=target/release benches/floating_address.py [ROUNDS]

Three network namespaces share a bridge with a client. After a fault of the leader, the script measures the client's longest time without
a reply, and the time for which two nodes have the address. Both programs have their default timeouts, and the same check of the service.
Exits with 1 if bully-elect has had two holders.

Needs root, iproute2, iputils-arping and curl. Skips keepalived if it is missing.
"""

import contextlib
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

Process = subprocess.Popen[bytes]
BIN = os.path.abspath(os.environ.get("BIN", "target/release"))
SCRIPT = Path(__file__).resolve().parent.parent / "scripts/floating-address.sh"
ADDRESS = "192.0.2.100"
NODES = (1, 2, 3)
LEADER = 3
# Each fault, and the seconds for which the client watches it.
FAULTS = {"kill of the main process": 8, "kill of all processes": 8, "hung service": 15, "partition": 8}
SERVICE = """
import os, socket, sys
server = socket.create_server(("", 80))
open(f"service{sys.argv[1]}.pid", "w").write(str(os.getpid()))
while True:
    try:
        with server.accept()[0] as client:
            client.settimeout(0.1)
            client.recv(1000)
            client.sendall(b"HTTP/1.0 200 OK\\r\\n\\r\\n" + sys.argv[1].encode())
    except OSError:
        pass
"""
KEEPALIVED = """
global_defs {{
    script_user root
}}
vrrp_script service {{
    script "{curl} -fs --noproxy * 127.0.0.1"
    interval 2
    timeout 2
    fall 3
}}
vrrp_instance address {{
    interface eth0
    virtual_router_id 1
    priority {priority}
    virtual_ipaddress {{
        {address}/32
    }}
    track_script {{
        service
    }}
}}
"""


def ip(arguments: str) -> str:
    return subprocess.run(["ip", *arguments.split()], check=True, capture_output=True, text=True).stdout


def spawn(node: int, *command: object) -> Process:
    with open("log", "a") as log:
        return subprocess.Popen(["ip", "netns", "exec", f"hb{node}", *map(str, command)], stdout=log, stderr=log)


def service(node: int) -> list[object]:
    return [sys.executable, "-S", "-c", SERVICE, node]


def start_bully_elect(node: int) -> Process:
    peers = ",".join(f"{peer}=192.0.2.{peer}:7101" for peer in NODES)
    options = ["--id", node, "--listen", f"192.0.2.{node}:7101", "--peer", peers, "--insecure", "--restart"]
    check = f"curl -fs --noproxy '*' {ADDRESS}"
    return spawn(node, f"{BIN}/bully-elect", *options, "--check", check, "--", SCRIPT, "eth0", ADDRESS, *service(node))


def start_keepalived(node: int) -> Process:
    spawn(node, *service(node))
    settings = Path(f"keepalived{node}.conf").resolve()
    settings.write_text(KEEPALIVED.format(curl=shutil.which("curl"), priority=100 + node, address=ADDRESS))
    pid_files = [f"--pid={settings}.pid", f"--vrrp_pid={settings}.vrrp"]
    return spawn(node, "keepalived", "--dont-fork", "--log-console", "--vrrp", f"--use-file={settings}", *pid_files)


def kill_all(node: int, spared: int | None = None) -> None:
    for pid in map(int, ip(f"netns pids hb{node}").split()):
        if pid != spared:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)


@contextlib.contextmanager
def network() -> Iterator[dict[int, int]]:
    """Yields a process in each namespace, through which /proc shows the addresses."""
    ip("link add bridge0 up type bridge")
    ip("address add 192.0.2.200/24 dev bridge0")
    for node in NODES:
        ip(f"netns add hb{node}")
        ip(f"link add port{node} up master bridge0 type veth peer eth0 netns hb{node}")
        for arguments in (f"address add 192.0.2.{node}/24 dev eth0", "link set eth0 up", "link set lo up"):
            ip(f"-n hb{node} {arguments}")
    try:
        yield {node: spawn(node, "sleep", "infinity").pid for node in NODES}
    finally:
        for node in NODES:
            while ip(f"netns pids hb{node}").strip():
                kill_all(node)
            ip(f"link del port{node}")
            ip(f"netns del hb{node}")
        ip("link del bridge0")


def request() -> int | None:
    """Returns the node that replies at the address, or None."""
    try:
        with socket.create_connection((ADDRESS, 80), timeout=0.1) as server:
            server.sendall(b"GET / HTTP/1.0\r\n\r\n")
            return int(server.recv(100)[-1:])
    except (OSError, ValueError):
        return None


def holders(witnesses: dict[int, int]) -> list[int]:
    return [node for node, pid in witnesses.items() if ADDRESS in Path(f"/proc/{pid}/net/fib_trie").read_text()]


def wait_for_leader(witnesses: dict[int, int]) -> None:
    """Waits until the leader alone has served for 3 s, which includes a successful check."""
    deadline, since = time.monotonic() + 60, time.monotonic()
    while time.monotonic() - since < 3:
        if request() != LEADER or holders(witnesses) != [LEADER]:
            since = time.monotonic()
        if time.monotonic() > deadline:
            sys.exit(f"node {LEADER} does not get the address:\n{Path('log').read_text()}")
        time.sleep(0.05)


def inject(fault: str, main_process: Process, witness: int) -> None:
    if fault == "kill of the main process":
        main_process.kill()
    elif fault == "kill of all processes":
        kill_all(LEADER, spared=witness)
    elif fault == "hung service":
        os.kill(int(Path(f"service{LEADER}.pid").read_text()), signal.SIGSTOP)
    else:
        ip(f"link set port{LEADER} nomaster")


def measure(start: Callable[[int], Process], fault: str) -> tuple[float, float]:
    """Returns the outage and the time with two holders, in seconds."""
    with tempfile.TemporaryDirectory() as directory, contextlib.chdir(directory), network() as witnesses:
        main_processes = {node: start(node) for node in NODES}
        wait_for_leader(witnesses)
        replies = [time.monotonic()]
        end = replies[0] + FAULTS[fault]

        def run_client() -> None:
            while time.monotonic() < end:
                if request():
                    replies.append(time.monotonic())
                time.sleep(0.02)

        client = threading.Thread(target=run_client)
        client.start()
        inject(fault, main_processes[LEADER], witnesses[LEADER])
        doubled, sampled = 0.0, time.monotonic()
        while sampled < end:
            time.sleep(0.01)
            previous, sampled = sampled, time.monotonic()
            doubled += sampled - previous if len(holders(witnesses)) > 1 else 0
        client.join()
        return max(later - earlier for earlier, later in zip(replies, replies[1:] + [end])), doubled


def main() -> None:
    rounds = int(sys.argv[1]) if len(sys.argv) > 1 else 3
    programs = {"bully-elect": start_bully_elect}
    if shutil.which("keepalived"):
        programs["keepalived"] = start_keepalived
    else:
        print("skipped: keepalived is not installed")
    print("| fault | program | outage, s | two holders, s | watched, s |\n|---|---|---|---|---|")
    has_failed = False
    for fault, seconds in FAULTS.items():
        for name, start in programs.items():
            outages, doubles = zip(*(measure(start, fault) for _ in range(rounds)))
            ranges = " | ".join(f"{min(values):.1f} to {max(values):.1f}" for values in (outages, doubles))
            print(f"| {fault} | {name} | {ranges} | {seconds} |", flush=True)
            has_failed |= name == "bully-elect" and any(doubles)
    sys.exit("bully-elect has had two holders" if has_failed else 0)


if __name__ == "__main__":
    if not os.environ.get("IS_ISOLATED"):
        # The bridge and the names of the namespaces stay private.
        os.environ["IS_ISOLATED"] = "1"
        isolate = 'mount -t tmpfs run /run && exec "$@"'
        os.execvp("unshare", ["unshare", "--net", "--mount", "sh", "-c", isolate, "sh", sys.executable, *sys.argv])
    main()
