#!/usr/bin/env python3
"""Measures the long work of three raft-nodes, and counts the elections that it causes. Further arguments go to the nodes.

    BIN=target/release benches/store.py leases 100000    # leases with a key each are kept alive, and then end at one moment
    BIN=target/release benches/store.py delete 100000    # one request deletes this many keys
    BIN=target/release benches/store.py key 1000000      # the memory of a key
"""

import asyncio
import json
import sys
import time
from typing import Any

from nodes import SIZE, Node, Request, cluster, leader_first, until

MODE, COUNT, FLAGS = sys.argv[1], int(sys.argv[2]), sys.argv[3:]


def put(number: int, more: bytes = b"") -> Request:
    return "POST", "/kv", b'{"key":"k%08d","value":"%s"%s}' % (number, b"x" * SIZE, more)


async def term(nodes: list[Node]) -> int:
    return max([int((await node.get("/status"))["term"]) for node in nodes])


async def leases(nodes: list[Node]) -> None:
    leader, ttl = nodes[0], max(5, COUNT // 1600)
    ids: list[str] = []
    grant = "POST", "/leases", b'{"ttl":"%ds"}' % ttl
    grants = (grant for _ in range(COUNT))
    await asyncio.gather(*(leader.send(grants, lambda _, body: ids.append(json.loads(body)["lease"])) for _ in range(64)))
    leader.fill(put(number, b',"lease":"%s"' % lease.encode()) for number, lease in enumerate(ids))
    began = time.monotonic()
    leader.fill(("POST", f"/leases/{lease}/keep-alive", b"") for _ in range(3) for lease in ids)
    print(f"{3 * COUNT / (time.monotonic() - began):.0f} keep-alives/s for {COUNT} leases of {ttl} s")

    # Only leases that are renewed by one request end at one moment. etcd's stream of keep-alives is such a request.
    renewals = "".join(json.dumps({"ID": str(int(lease, 16))}) for lease in ids).encode()
    began = time.monotonic()
    curl = await asyncio.create_subprocess_exec(
        "curl", "-s", "--data-binary", "@-", f"127.0.0.1:{leader.port}/v3/lease/keepalive", stdin=-1, stdout=-1
    )
    renewed = (await curl.communicate(renewals))[0].count(b'"TTL"')
    print(f"{renewed} renewed within {time.monotonic() - began:.2f} s")
    assert renewed == COUNT

    async def has_at_most(keys: int) -> bool:
        return bool((await leader.get("/status"))["keys"] <= keys)

    await until(lambda: has_at_most(COUNT - 1))
    first = time.monotonic() - began
    print(f"the first ended after {first:.2f} s, and the last {await until(lambda: has_at_most(0)):.2f} s later")


async def delete(nodes: list[Node]) -> None:
    nodes[0].fill(map(put, range(COUNT)))
    await asyncio.sleep(2)
    replies: list[Any] = []
    began = time.monotonic()
    await nodes[0].send([("DELETE", "/kv?prefix=k", b"")], lambda _, body: replies.append(json.loads(body)))
    print(f"{replies[0]} in {time.monotonic() - began:.3f} s")
    await asyncio.sleep(2)
    await nodes[0].send([put(0)], lambda *_: None)  # drops the deleted keys from the history
    await asyncio.sleep(2)


async def key(nodes: list[Node]) -> None:
    """The first half fills the history and the buffers, so only the second half counts."""
    sizes = []
    for half in range(2):
        nodes[0].fill(map(put, range(half * COUNT // 2, (half + 1) * COUNT // 2)))
        await nodes[1].send([("POST", "/snapshot?timeout=60s", b"")], lambda *_: None)
        nodes[1].kill()
        nodes[1].start()
        await until(lambda: nodes[1].get("/readyz"))
        await asyncio.sleep(3)
        sizes.append([node.mebibytes("RssAnon") for node in nodes[:2]])
    written, loaded = (((after - before) << 20) / (COUNT / 2) for before, after in zip(*sizes, strict=True))
    print(f"a key with a value of {SIZE} bytes takes {written:.0f} bytes with its history, and {loaded:.0f} after a restart")


async def main() -> None:
    with cluster("raft-node", FLAGS) as started:
        nodes = await leader_first(started)
        before = await term(nodes)
        await {"leases": leases, "delete": delete, "key": key}[MODE](nodes)
        print(f"{await term(nodes) - before} elections")


asyncio.run(main())
