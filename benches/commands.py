#!/usr/bin/env python3
"""Times everyday commands beside their peers. A ratio is netbelt's result divided by the peer's in the same round.

Needs etcd, etcdctl, redis-server, redis-cli, rsync, unison, iperf3, socat and OpenBSD's nc. The data is in BENCH_DIR, by default /dev/shm.
"""

import argparse
import base64
import http.client
import json
import os
import random
import resource
import shutil
import socket
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
PEER = "peer"
# Measures once, and returns the results by their units.
Run = Callable[[], dict[str, float]]


def children_seconds() -> float:
    """Returns the processor time of the children that have been waited for."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def output(script: str) -> str:
    return subprocess.run(["sh", "-ec", script], stdout=subprocess.PIPE, check=True, text=True).stdout


def shell(script: str, repeats: int = 1, code: int = 0) -> dict[str, float]:
    """Returns the elapsed time and the processor time of a script, without those of the servers."""
    before, start = children_seconds(), time.monotonic()
    line = f"for _ in {' '.join('.' * repeats)}; do {script}; done"
    done = subprocess.run(["sh", "-ec", line], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, check=False)
    elapsed, busy = time.monotonic() - start, children_seconds() - before
    if done.returncode != code:
        raise SystemExit(f"{script}: exit code {done.returncode}: {done.stderr[-500:]!r}")
    return {"ms": 1000 * elapsed / repeats, "ms of processor time": 1000 * busy / repeats}


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


def post(port: int, path: str, body: object) -> None:
    connection = http.client.HTTPConnection("127.0.0.1", port)
    connection.request("POST", path, json.dumps(body))
    if (response := connection.getresponse()).status != 200:
        raise SystemExit(f"{path}: {response.read()!r}")


class Bench:
    """Each method whose name starts with `row_` sets a row up, and yields its runs for each build and for the peer."""

    def __init__(self, builds: list[str], size: int, stack: ExitStack) -> None:
        self.builds, self.size, self.stack = builds, size, stack

    def spawn(self, line: str, ready: str = "true") -> subprocess.Popen[bytes]:
        server = subprocess.Popen(["sh", "-c", f"exec {line}"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.stack.callback(server.wait)
        self.stack.callback(server.terminate)
        shell(f"timeout 60 sh -c 'until {ready}; do sleep .05; done'")
        return server

    def store(self, name: str, keys: int, value_bytes: int) -> str:
        """Starts raft-node or etcd with these keys, and returns the command of its client."""
        port, data = free_port(), tempfile.mkdtemp(dir=".")
        if name == PEER:
            url, peer, client = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{free_port()}", f"etcdctl --endpoints 127.0.0.1:{port}"
            self.spawn(
                f"etcd --data-dir {data} --listen-client-urls {url} --advertise-client-urls {url} --listen-peer-urls {peer}",
                f"{client} endpoint health",
            )
        else:
            client = f"{name}/raft-ctl --nodes 127.0.0.1:{port}"
            self.spawn(f"{name}/raft-node --listen 127.0.0.1:{port} --data-dir {data}", f"{client} lease list")
        value = base64.b64encode(b"v" * value_bytes).decode()
        for first in range(0, keys, 100):
            names = (base64.b64encode(b"key/%08d" % number).decode() for number in range(first, first + 100))
            post(port, "/v3/kv/txn", {"success": [{"request_put": {"key": key, "value": value}} for key in names]})
        return client

    def of_stores(self, keys: int, value_bytes: int, ours: str, theirs: str, repeats: int = 1) -> Iterator[tuple[str, Run]]:
        for name in [*self.builds, PEER]:
            yield name, self.timed((theirs if name == PEER else ours).format(self.store(name, keys, value_bytes)), repeats)

    def timed(self, script: str, repeats: int = 1, code: int = 0) -> Run:
        return lambda: shell(script, repeats, code)

    def of_tools(self, ours: str, theirs: str, repeats: int = 1, codes: tuple[int, int] = (0, 0)) -> Iterator[tuple[str, Run]]:
        yield from ((build, self.timed(ours.replace("BIN", build), repeats, codes[0])) for build in self.builds)
        yield PEER, self.timed(theirs, repeats, codes[1])

    def row_saves(self) -> Iterator[tuple[str, Run]]:
        """The delay of 60 saves of a small file, 1.5 s apart: sync-peer run, and unison -repeat 1"""

        def run(name: str) -> dict[str, float]:
            here, there = (Path(tempfile.mkdtemp(dir=".")).resolve() for _ in range(2))
            (here / "file").write_text("0")
            unison = f"env HOME={tempfile.mkdtemp(dir='.')} unison {here} {there} -batch -repeat 1"
            line = unison if name == PEER else f"{name}/sync-peer run {here} --with {there}"
            server = self.spawn(line, f"test -s {there}/file")
            time.sleep(3)
            saved, delays, start = list[float](), list[float](), time.monotonic()
            while len(delays) < 60 * self.size:
                if len(saved) < 60 * self.size and time.monotonic() >= start + 1.5 * len(saved):
                    saved.append(time.monotonic())
                    (here / "file").write_text(str(len(saved)))
                with suppress(OSError, ValueError):
                    delays += [time.monotonic() - at for at in saved[len(delays) : int((there / "file").read_text())]]
                time.sleep(0.005)
            server.terminate()
            return {"median ms": 1000 * statistics.median(delays), "longest ms": 1000 * max(delays)}

        yield from ((name, partial(run, name)) for name in [*self.builds, PEER])

    def row_restore(self) -> Iterator[tuple[str, Run]]:
        """50,000 keys of 100 bytes into an empty node: replica-node restore, and redis-cli --pipe"""
        keys, value = [f"key/{number:08}" for number in range(50_000 * self.size)], "v" * 100
        Path("dump").write_text("".join(f'{{"key":"{key}","value":"{value}"}}\n' for key in keys))
        Path("pipe").write_text("".join(f"*3\r\n$3\r\nSET\r\n$12\r\n{key}\r\n$100\r\n{value}\r\n" for key in keys))

        def run(name: str) -> dict[str, float]:
            port, data = free_port(), tempfile.mkdtemp(dir=".")
            if name == PEER:
                options = f"--bind 127.0.0.1 --port {port} --dir {data} --save '' --appendonly yes --appendfsync always"
                server, client = self.spawn(f"redis-server {options}", f"redis-cli -p {port} ping"), f"redis-cli -p {port} --pipe <pipe"
            else:
                line = f"{name}/replica-node --id n1 --listen 127.0.0.1:{port} --data-dir {data}"
                server = self.spawn(line, f"curl -sf http://127.0.0.1:{port}/leader")
                client = f"{name}/replica-node restore 127.0.0.1:{port} dump"
            result = shell(client)
            server.kill()
            return result

        yield from ((name, partial(run, name)) for name in [*self.builds, PEER])

    def row_keys(self) -> Iterator[tuple[str, Run]]:
        """The names of 2,000 keys of 10 kB: raft-ctl list --keys, and etcdctl"""
        return self.of_stores(2000 * self.size, 10_000, "{} list --keys", "{} get --prefix --keys-only key/", 5)

    def row_list(self) -> Iterator[tuple[str, Run]]:
        """20,000 keys of 100 bytes: raft-ctl list, and etcdctl"""
        return self.of_stores(20_000 * self.size, 100, "{} list", "{} get --prefix key/", 3)

    def row_watch(self) -> Iterator[tuple[str, Run]]:
        """20,000 past changes of 100 bytes: raft-ctl watch, and etcdctl"""
        count = 20_000 * self.size
        # etcdctl has no option to end.
        theirs = f"rm -f fifo; mkfifo fifo; {{}} watch --prefix key/ --rev 1 >fifo & head -n {3 * count} fifo; kill $!; wait"
        return self.of_stores(count, 100, f"{{}} watch --after 0 --count {count} | head -n {count}", theirs)

    def make_tree(self, top: str, files: int) -> None:
        for file in range(files * self.size):
            if file % 100 == 0:
                os.makedirs(directory := f"{top}/{file // 10_000}/{file // 100}")
            Path(f"{directory}/{file}").write_text(str(file) if file % 10 == 0 else "")

    def row_change(self) -> Iterator[tuple[str, Run]]:
        """One change in 100,000 files: sync-peer once in both directions, and unison"""

        def run(here: str, there: str, script: str) -> dict[str, float]:
            # sync-peer reads a file only once it has been unchanged for 2 s, because a program may still be writing it.
            shell(f"echo more >>{here}/0/7/700; sleep 2.1")
            return shell(f"{script}; cmp {here}/0/7/700 {there}/0/7/700")

        for number, name in enumerate([*self.builds, PEER]):
            here, there = f"a{number}", f"./b{number}"
            self.make_tree(here, 100_000)
            script = f"HOME=$PWD unison {here} {there} -batch -silent" if name == PEER else f"{name}/sync-peer once {here} --with {there} --timeout 1h"
            shell(f"mkdir {there}; {script}; sleep 2; {script}; {script}")
            yield name, partial(run, here, there, script)

    def row_unchanged(self) -> Iterator[tuple[str, Run]]:
        """50,000 unchanged files: sync-peer once in both directions, and rsync -a"""
        for number, name in enumerate([*self.builds, PEER]):
            self.make_tree(f"a{number}", 50_000)
            script = f"rsync -a a{number}/ b{number}" if name == PEER else f"{name}/sync-peer once a{number} --with ./b{number} --timeout 1h"
            shell(f"{script}; sleep 2; {script}; {script}")
            yield name, self.timed(script)

    def of_restores(self) -> Iterator[tuple[str, Run]]:
        """Restores `source` through a stand-in for ssh that keeps what the host sends."""
        Path("ssh").write_text('#!/bin/sh\n[ "$1" != -G ] || exit 0\nshift $(($# - 1))\nsh -c "$1" | tee sent\n')
        Path("rsh").write_text('#!/bin/sh\nshift\n"$@" | tee sent\n')
        shell("chmod +x ssh rsh")

        def run(script: str) -> dict[str, float]:
            elapsed = shell(script)["ms"]
            shell("diff -r source copy; rm -r copy")
            return {"kB sent": Path("sent").stat().st_size / 1000, "ms": elapsed}

        for number, build in enumerate(self.builds):
            shell(f"{build}/sync-peer once source --with ./backup{number} --send-only --timeout 1h")
            script = f"PATH=$PWD:{build}:$PATH sync-peer restore copy . --with host:$PWD/backup{number} --compress"
            yield build, partial(run, script)
        yield PEER, lambda: run("rsync -azS -e ./rsh host:source/ copy")

    def row_texts(self) -> Iterator[tuple[str, Run]]:
        """2,000 texts of 3 kB from another host: sync-peer restore --compress, and rsync -azS"""
        words, rng = "".join(page.read_text() for page in sorted(ROOT.glob("docs/*.md"))).split(" "), random.Random(1)
        os.mkdir("source")
        for file in range(2000 * self.size):
            Path(f"source/{file}.txt").write_text(" ".join(rng.choices(words, k=500)))
        return self.of_restores()

    def row_sparse(self) -> Iterator[tuple[str, Run]]:
        """A sparse file of 200 MB from another host: sync-peer restore --compress, and rsync -azS"""
        shell(f"mkdir source; head -c 30000 /dev/urandom >source/file; truncate -s {200 * self.size}MB source/file")
        return self.of_restores()

    def echo_server(self, options: str = "") -> int:
        port = free_port()
        self.spawn(f"{self.builds[0]}/tcp-echo serve --listen 127.0.0.1:{port} {options}", f"nc -z 127.0.0.1 {port}")
        return port

    def row_lines(self) -> Iterator[tuple[str, Run]]:
        """A million lines through an echo server: tcp-echo send --frame lines, and nc"""
        shell(f"seq {1_000_000 * self.size} >lines")
        port = self.echo_server()
        return self.of_tools(f"BIN/tcp-echo send 127.0.0.1:{port} --frame lines <lines | cat", f"nc -N 127.0.0.1 {port} <lines | cat", 3)

    def row_file(self) -> Iterator[tuple[str, Run]]:
        """A file of 400 MB: tcp-echo send --no-echo, and socat -b 131072"""
        shell(f"yes | head -c {400 * self.size}MB >file")
        port = self.echo_server("--discard")
        return self.of_tools(f"BIN/tcp-echo send 127.0.0.1:{port} --no-echo <file", f"socat -u -b 131072 - TCP:127.0.0.1:{port} <file", 3)

    def listening(self, line: str) -> tuple[int, subprocess.Popen[bytes]]:
        """Starts a server on the port PORT, and waits for it without a connection."""
        port = free_port()
        return port, self.spawn(line.replace("PORT", str(port)), f'grep -q ":{port:04X} 00000000:0000 0A" /proc/net/tcp')

    def row_one_way(self) -> Iterator[tuple[str, Run]]:
        """One connection for a second: tcp-echo bench --one-way, and iperf3"""

        def ours(build: str, port: int) -> dict[str, float]:
            lines = output(f"{build}/tcp-echo bench 127.0.0.1:{port} --one-way --conns 1 --duration {self.size}s --warm-up 0s --json")
            return {"MB/s": json.loads(lines.splitlines()[-1])["mb_per_s"]}

        def theirs() -> dict[str, float]:
            port, _ = self.listening("iperf3 -s -1 -B 127.0.0.1 -p PORT")
            return {"MB/s": json.loads(output(f"iperf3 -c 127.0.0.1 -p {port} -t {self.size} -J"))["end"]["sum_received"]["bits_per_second"] / 8e6}

        for build in self.builds:
            yield build, partial(ours, build, self.listening(f"{build}/tcp-echo serve --discard --listen 127.0.0.1:PORT")[0])
        yield PEER, theirs

    def row_upload(self) -> Iterator[tuple[str, Run]]:
        """The server's side of an upload of 400 MB: tcp-echo serve --out, and socat -b 131072"""
        shell(f"yes | head -c {400 * self.size}MB >file")

        def run(name: str) -> dict[str, float]:
            ours = f"{name}/tcp-echo serve --discard --count 1 --out copy --listen 127.0.0.1:PORT"
            port, server = self.listening("socat -u -b 131072 TCP-LISTEN:PORT,bind=127.0.0.1 CREATE:copy" if name == PEER else ours)
            elapsed = shell(f"socat -u -b 131072 - TCP:127.0.0.1:{port} <file")["ms"]
            before = children_seconds()
            server.wait()
            busy = children_seconds() - before
            shell("cmp file copy; rm copy")
            return {"ms": elapsed, "ms of processor time": 1000 * busy}

        yield from ((name, partial(run, name)) for name in [*self.builds, PEER])

    def crowd(self) -> None:
        for _ in range(100 * self.size):
            sleeper = subprocess.Popen(["sleep", "3600"])
            self.stack.callback(sleeper.wait)
            self.stack.callback(sleeper.kill)

    def row_lock(self) -> Iterator[tuple[str, Run]]:
        """`true` under a lock, beside 100 idle processes: raft-ctl lock, and etcdctl"""
        self.crowd()
        return self.of_stores(0, 0, "{} lock name -- true", "{} lock name true", 30)

    def row_timeouts(self) -> Iterator[tuple[str, Run]]:
        """100 jobs that time out, beside 100 idle processes: worker-pool, and xargs with timeout"""
        self.crowd()
        ours, theirs = "BIN/worker-pool -j 10 --timeout 50ms sleep {}", "xargs -P 10 -n 1 timeout .05 sleep"
        return self.of_tools(f"yes 9 | head -n 100 | {ours} || echo", f"yes 9 | head -n 100 | {theirs}", codes=(0, 123))

    def row_arguments(self) -> Iterator[tuple[str, Run]]:
        """A million arguments for `true`: worker-pool -m, and xargs"""
        shell(f"seq {1_000_000 * self.size} >lines")
        return self.of_tools("BIN/worker-pool -j 2 -m true <lines", "xargs -P 2 true <lines")


def report(results: dict[str, list[dict[str, float]]]) -> None:
    def summary(values: list[float]) -> str:
        return "{:g} ({:g}..{:g})".format(*(float(f"{value:.3g}") for value in (statistics.median(values), min(values), max(values))))

    for unit in results[PEER][0]:
        for name, rounds in results.items():
            ratios = [ours[unit] / theirs[unit] for ours, theirs in zip(rounds, results[PEER], strict=True)]
            ratio = "" if name == PEER else f"ratio {summary(ratios)}"
            print(f"  {unit:22} {name:26} {summary([result[unit] for result in rounds]):26} {ratio}", flush=True)


def main(bench: type[Bench], description: str) -> None:
    rows = [name.removeprefix("row_") for name in vars(bench) if name.startswith("row_")]
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("rows", nargs="*", metavar="ROW", default=rows, help=f"of {', '.join(rows)}")
    parser.add_argument("--bin", action="append", help="a directory with the tools; can be repeated (default: target/release)")
    parser.add_argument("--size", type=int, default=1, help="multiplies the input, or the idle processes")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--busy", action="store_true", help="run a busy loop for each processor beside the measurements")
    args = parser.parse_args()
    builds = [os.path.abspath(path) for path in args.bin or [ROOT / "target/release"]]
    for row in args.rows:
        with ExitStack() as stack:
            work = tempfile.mkdtemp(dir=os.environ.get("BENCH_DIR", "/dev/shm"))
            stack.callback(shutil.rmtree, work)
            os.chdir(work)
            os.environ["XDG_STATE_HOME"] = f"{work}/state"
            rig = bench(builds, args.size, stack)
            set_up = getattr(rig, f"row_{row}")
            print(f"{row}, size {args.size}: {set_up.__doc__}", flush=True)
            runs: dict[str, Run] = dict(set_up())
            if args.busy:
                for _ in os.sched_getaffinity(0):
                    rig.spawn("sh -c 'while :; do :; done'")
            # The saves mostly wait, so they all run at once.
            with ThreadPoolExecutor(len(runs) * args.rounds if row == "saves" else 1) as pool:
                order = [name for number in range(args.rounds) for name in list(runs)[:: -1 if number % 2 else 1]]
                started = [(name, pool.submit(runs[name])) for name in order]
                report({name: [result.result() for of, result in started if of == name] for name in runs})


if __name__ == "__main__":
    main(Bench, __doc__)
