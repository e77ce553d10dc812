"""A node of libtorrent. Its bootstrap nodes are arguments; on stdin a question a line, on stdout an answer a line, as JSON.

With --bans, the node bans an address that sends too much, as libtorrent does by default.
"""

import collections
import hashlib
import json
import sys
import time

import libtorrent as lt

PATIENCE = 35  # seconds


class Alerts:
    """What a session says, in order."""

    def __init__(self, session):
        self.session, self.popped = session, collections.deque()

    def next(self, kind, about=lambda _: True):
        """The next one of this kind, good until more are wanted; those before it are forgotten."""
        deadline = time.monotonic() + PATIENCE
        while time.monotonic() < deadline:
            while self.popped:
                one = self.popped.popleft()
                if isinstance(one, kind) and about(one):
                    return one
            self.session.wait_for_alert(1000)
            self.popped.extend(self.session.pop_alerts())
        sys.exit(f"no {kind.__name__} within {PATIENCE} s")


def expanded(seed):
    """libtorrent wants a private key as RFC 8032 uses it (5.1.5), not the seed."""
    key = bytearray(hashlib.sha512(seed).digest())
    key[0] &= 248
    key[31] = key[31] & 63 | 64
    return bytes(key)


def known(session, alerts):
    session.post_dht_stats()
    return alerts.next(lt.dht_stats_alert).routing_table


def value(found):
    try:
        return found.item["value"].decode()
    except RuntimeError:  # there is none
        return None


def answer(session, alerts, question):
    do = question["do"]
    target = lt.sha1_hash(bytes.fromhex(question.get("target", "00" * 20)))
    key, salt = bytes.fromhex(question.get("key", "")), question.get("salt", "").encode()
    if do == "put" and key:
        seed = bytes.fromhex(question["seed"])
        session.dht_put_mutable_item(expanded(seed), key, question["value"].encode(), salt)
        return {}
    if do == "put":
        return {"target": str(session.dht_put_immutable_item(question["value"].encode()))}
    if do == "get" and key:
        session.dht_get_mutable_item(key, salt)
        # It tells of each newer one, and in the end, when everybody has answered or 15 s are over, of the newest.
        found = alerts.next(lt.dht_mutable_item_alert, lambda one: one.authoritative or one.seq >= question["seq"])
        return {"value": value(found), "seq": found.seq}
    if do == "get":
        session.dht_get_immutable_item(target)
        return {"value": value(alerts.next(lt.dht_immutable_item_alert))}
    if do == "announce":
        # Its dht_announce cannot be called from Python: a torrent announces itself, at the port where it is served.
        torrent = lt.parse_magnet_uri(f"magnet:?xt=urn:btih:{target}")
        torrent.save_path = "."
        session.add_torrent(torrent).force_dht_announce()
        return {"port": session.listen_port()}
    if do == "peers":
        session.dht_get_peers(target)
        return {"peers": [f"{ip}:{port}" for ip, port in alerts.next(lt.dht_get_peers_reply_alert).peers()]}
    sys.exit(f"no such question: {do}")


def main():
    session = lt.session({
        "listen_interfaces": "127.0.0.1:0",
        "enable_dht": True,
        "dht_bootstrap_nodes": "",
        "enable_lsd": False,
        "enable_upnp": False,
        "enable_natpmp": False,
        # All nodes of a test have one address, and much to say.
        "dht_restrict_routing_ips": False,
        "dht_restrict_search_ips": False,
        "dht_block_ratelimit": lt.default_settings()["dht_block_ratelimit"] if "--bans" in sys.argv else 1_000_000,
        "dht_upload_rate_limit": 100_000_000,
        "alert_mask": lt.alert.category_t.all_categories,
    })
    alerts = Alerts(session)
    port = alerts.next(lt.listen_succeeded_alert, lambda one: one.socket_type == lt.socket_type_t.udp).port
    # Not as its bootstrap nodes: those never come into its table.
    others = [node.rsplit(":", 1) for node in sys.argv[1:] if node != "--bans"]
    while others and not sum(bucket["num_nodes"] for bucket in known(session, alerts)):
        for host, udp in others:
            session.add_dht_node((host, int(udp)))
        session.wait_for_alert(100)
    print(json.dumps({"port": port}), flush=True)
    for line in sys.stdin:
        print(json.dumps(answer(session, alerts, json.loads(line))), flush=True)


main()
