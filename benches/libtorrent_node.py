"""A libtorrent DHT node without logs, rate limits or discovery, for dht.sh. The arguments are its neighbours on loopback.

The node of tests/interop logs every packet, which would slow it down.
"""

import signal
import sys
import time

import libtorrent


def main(neighbours: list[str]) -> None:
    session = libtorrent.session(
        {
            "listen_interfaces": "127.0.0.1:0",
            "dht_bootstrap_nodes": "",
            "enable_lsd": False,
            "enable_upnp": False,
            "enable_natpmp": False,
            "dht_restrict_routing_ips": False,
            "dht_restrict_search_ips": False,
            "dht_block_ratelimit": 10**6,
            "dht_upload_rate_limit": 7 * 10**8,
        }
    )
    while not session.is_dht_running():
        time.sleep(0.1)
    for neighbour in neighbours:
        session.add_dht_node(("127.0.0.1", int(neighbour.split(":")[1])))
    print(f"127.0.0.1:{session.listen_port()}", flush=True)
    signal.pause()


main(sys.argv[1:])
