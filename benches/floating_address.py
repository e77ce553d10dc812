#!/usr/bin/env python3
"""Compares the floating address of bully-elect with that of keepalived: BIN=target/release benches/floating_address.py

Three network namespaces share a bridge with a client, and each runs nginx. After an event, the script measures the client's longest time
without a good reply, and the time for which two nodes have the address. Both programs have their default times, and the same check. Each
run has its own namespaces, so several can wait at once. Exits with 1 if bully-elect has had two holders.

Needs root, iproute2, nftables, nginx and curl. Skips keepalived if it is missing.
"""

import argparse
import contextlib
import itertools
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

BIN = os.path.abspath(os.environ.get("BIN", "target/release"))
NODES = (1, 2, 3)
LEADER = 3
CLIENT = 200
NETWORKS = {"IPv4": ("192.0.2.", 24), "IPv6": ("2001:db8::", 64)}
CHECK = "curl -fs --noproxy localhost localhost"
NGINX = """
daemon off; master_process off; pid {pid}; error_log stderr crit; events {{}}
http {{ access_log off; server {{ listen 80; listen [::]:80; return {status} "{node}"; }} }}
"""
KEEPALIVED = """
global_defs {{
    script_user root
}}
vrrp_script service {{
    script "/usr/bin/env {check}"
    interval 2
    timeout 2
    fall 3
    rise 2
}}
vrrp_instance address {{
    interface {link}
    virtual_router_id 1
    priority {priority}
    virtual_ipaddress {{
        {address} dev eth0
    }}
    track_script {{
        service
    }}
}}
"""


def ip(*commands: str) -> None:
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), check=True, text=True)


class Site:
    """The nodes and the client of one run. The client is this process."""

    def __init__(self, program: str, family: str, has_second_network: bool) -> None:
        self.program = program
        self.prefix, self.prefix_length = NETWORKS[family]
        self.address = f"{self.prefix}100"
        self.peer_prefix = "198.51.100." if has_second_network else self.prefix
        self.link = "eth1" if has_second_network else "eth0"
        self.electors: dict[int, subprocess.Popen[bytes]] = {}
        self.services: dict[int, subprocess.Popen[bytes]] = {}
        ip("link add public up type bridge mcast_snooping 0", "link add private up type bridge")
        ip("link add client up master public type veth peer eth0", "link set eth0 up")
        own = "" if family == "IPv4" else "nodad"
        ip(f"address add {self.prefix}{CLIENT}/{self.prefix_length} dev eth0 {own}")
        for node in NODES:
            ip(f"netns add h{node}", f"link add port{node} up master public type veth peer eth0 netns h{node}")
            ip(f"link add back{node} up master private type veth peer eth1 netns h{node}")
            inside = f"""for link in lo eth0 eth1; do echo 0 >/proc/sys/net/ipv6/conf/$link/accept_dad; ip link set $link up; done
                ip address add {self.prefix}{node}/{self.prefix_length} dev eth0; ip address add 198.51.100.{node}/24 dev eth1"""
            # A namespace inherits the host's forwarding, with which the old holder would pass the client's packets on.
            self.spawn(node, "sh", "-ec", f"echo 0 >/proc/sys/net/ipv4/ip_forward; {inside}").wait()
        # /proc shows the addresses of a namespace through any of its processes.
        self.witnesses = {node: self.spawn(node, "sleep", "infinity").pid for node in NODES}
        for node in NODES:
            self.start_service(node, 200)
            self.start_elector(node)

    def spawn(self, node: int, *command: object) -> subprocess.Popen[bytes]:
        with open("log", "a") as log:
            words = ["nsenter", f"--net=/run/netns/h{node}", *map(str, command)]
            return subprocess.Popen(words, stdout=log, stderr=log, start_new_session=True)

    def start_service(self, node: int, status: int) -> None:
        settings = Path(f"nginx{node}.conf").resolve()
        settings.write_text(NGINX.format(pid=f"{settings}.pid", status=status, node=node))
        self.services[node] = self.spawn(node, "nginx", "-e", "stderr", "-c", settings)

    def start_elector(self, node: int) -> None:
        address = f"{self.address}/{self.prefix_length}"
        if self.program == "bully-elect":
            addrs = {peer: (f"[{self.peer_prefix}{peer}]" if ":" in self.peer_prefix else f"{self.peer_prefix}{peer}") for peer in NODES}
            peers = ",".join(f"{peer}={host}:7101" for peer, host in addrs.items())
            options = ["--id", node, "--listen", f"{addrs[node]}:7101", "--peer", peers, "--insecure"]
            self.electors[node] = self.spawn(node, f"{BIN}/bully-elect", *options, "--address", address, "--check", CHECK)
        else:
            settings = Path(f"keepalived{node}.conf").resolve()
            settings.write_text(KEEPALIVED.format(check=CHECK, link=self.link, priority=100 + node, address=address))
            files = [f"--use-file={settings}", f"--pid={settings}.pid", f"--vrrp_pid={settings}.vrrp"]
            self.electors[node] = self.spawn(node, "keepalived", "--dont-fork", "--log-console", "--vrrp", *files)

    def request(self) -> int | None:
        """Returns the node that replies with 200 at the address, or None."""
        try:
            with socket.create_connection((self.address, 80), timeout=0.05) as server:
                server.sendall(b"GET / HTTP/1.0\r\n\r\n")
                reply = server.recv(1000)
                return int(reply[-1:]) if b" 200 " in reply[:15] else None
        except (OSError, ValueError):
            return None

    def holders(self) -> list[int]:
        if ":" in self.address:
            table, text = "if_inet6", socket.inet_pton(socket.AF_INET6, self.address).hex()
        else:
            table, text = "fib_trie", self.address
        return [node for node, pid in self.witnesses.items() if text in Path(f"/proc/{pid}/net/{table}").read_text()]

    def wait_for(self, leader: int) -> None:
        """Waits until this node alone has served for 3 s, which includes a check."""
        deadline = time.monotonic() + 60
        since = time.monotonic()
        while time.monotonic() - since < 3:
            if self.holders() != [leader] or self.request() != leader:
                since = time.monotonic()
            if time.monotonic() > deadline:
                sys.exit(f"node {leader} does not get the address:\n{Path('log').read_text()}")
            time.sleep(0.1)

    def stop(self) -> None:
        self.electors[LEADER].terminate()

    def take_away(self, status: int) -> None:
        """Stops the leader, and restarts its service with this status."""
        self.stop()
        self.services[LEADER].kill()
        self.wait_for(LEADER - 1)
        self.start_service(LEADER, status)

    def stall_switch(self) -> None:
        ip(*(f"link set port{node} nomaster" for node in NODES))
        time.sleep(1.2)
        ip(*(f"link set port{node} master public" for node in NODES))

    def stop_without_announcements(self) -> None:
        rule = "oifname client ether daddr & 01:00:00:00:00:00 != 00:00:00:00:00:00 drop"
        subprocess.run(["nft", f"table bridge loss {{ chain frames {{ type filter hook forward priority 0; {rule}; }}; }}"], check=True)
        self.stop()
        time.sleep(4.8)
        subprocess.run(["nft", "delete table bridge loss"], check=True)

    def signal_all(self, number: int) -> None:
        for process in (self.electors[LEADER], self.services[LEADER]):
            os.killpg(process.pid, number)


class Event(NamedTuple):
    seconds: int
    """How long the client watches it."""
    inject: Callable[[Site], object]
    prepare: Callable[[Site], object] = lambda _: None
    has_second_network: bool = False


EVENTS = {
    "a planned stop": Event(3, Site.stop),
    "a healthy node returns": Event(9, lambda site: site.start_elector(LEADER), lambda site: site.take_away(200)),
    "a broken node returns": Event(9, lambda site: site.start_elector(LEADER), lambda site: site.take_away(502)),
    "the public link fails, with a second network": Event(6, lambda _: ip(f"link set port{LEADER} down"), has_second_network=True),
    "the switch stalls for 1.2 s": Event(6, Site.stall_switch),
    "a stop, and announcements are lost for 4.8 s": Event(9, Site.stop_without_announcements),
    "the service dies": Event(10, lambda site: site.services[LEADER].kill()),
    "the service hangs": Event(12, lambda site: site.services[LEADER].send_signal(signal.SIGSTOP)),
    "a partition": Event(7, lambda _: ip(f"link set port{LEADER} nomaster")),
    "the elector is killed": Event(7, lambda site: site.electors[LEADER].kill()),
    "all processes are paused": Event(7, lambda site: site.signal_all(signal.SIGSTOP)),
}


def measure(program: str, family: str, event: Event) -> tuple[float, float]:
    """Returns the outage and the time with two holders, in seconds."""
    site = Site(program, family, event.has_second_network)
    site.wait_for(LEADER)
    event.prepare(site)
    # The checks and the heartbeats have begun with the run, so an event at a fixed time would always meet the same phase.
    time.sleep(2 * int.from_bytes(os.urandom(1)) / 256)
    replies = [time.monotonic()]
    end = replies[0] + event.seconds

    def run_client() -> None:
        while time.monotonic() < end:
            if site.request():
                replies.append(time.monotonic())
            time.sleep(0.02)

    threads = [threading.Thread(target=run_client), threading.Thread(target=event.inject, args=[site])]
    for thread in threads:
        thread.start()
    doubled = 0.0
    sampled = time.monotonic()
    while sampled < end:
        time.sleep(0.02)
        previous, sampled = sampled, time.monotonic()
        # The address can move between two readings, so only the nodes that have it twice in a row count.
        first = site.holders()
        if len(first) > 1 and len(set(first) & set(site.holders())) > 1:
            doubled += sampled - previous
    for thread in threads:
        thread.join()
    return max(later - earlier for earlier, later in itertools.pairwise([*replies, end])), doubled


def measure_apart(program: str, family: str, event: str) -> tuple[float, float]:
    """Measures in new namespaces, whose processes and links end with the run."""
    isolated = ["unshare", "--net", "--mount", "--pid", "--fork", "--mount-proc", "sh", "-c", 'mount -t tmpfs run /run && "$@"', "sh"]
    command = [*isolated, sys.executable, __file__, "--once", program, family, event]
    outage, doubled = map(float, subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout.split())
    return outage, doubled


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("words", nargs="?", default="", help="measure only the events whose names contain this")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--jobs", type=int, default=5, help="the number of runs at once")
    parser.add_argument("--once", nargs=3, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.once:
        program, family, event = options.once
        with contextlib.chdir(tempfile.mkdtemp(dir="/run")):
            print(*measure(program, family, EVENTS[event]))
        return

    programs = ["bully-elect"]
    if shutil.which("keepalived"):
        programs.append("keepalived")
    else:
        print("skipped: keepalived is not installed")
    rows = list(itertools.product([event for event in EVENTS if options.words in event], programs, NETWORKS))
    print("| event | program | family | outage, s | two holders, s | watched, s |\n|---|---|---|---|---|---|")
    has_failed = False
    with ThreadPoolExecutor(options.jobs) as pool:
        runs = [[pool.submit(measure_apart, program, family, event) for _ in range(options.rounds)] for event, program, family in rows]
        for (event, program, family), results in zip(rows, runs, strict=True):
            outages, doubles = zip(*(result.result() for result in results), strict=True)
            ranges = " | ".join(f"{min(values):.2f} to {max(values):.2f}" for values in (outages, doubles))
            print(f"| {event} | {program} | {family} | {ranges} | {EVENTS[event].seconds} |", flush=True)
            has_failed |= program == "bully-elect" and any(doubles)
    sys.exit("bully-elect has had two holders" if has_failed else 0)


if __name__ == "__main__":
    main()
