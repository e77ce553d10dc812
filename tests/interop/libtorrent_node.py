"""A libtorrent DHT node. The arguments are its bootstrap nodes. It reads JSON requests from stdin and prints JSON responses, one per line.

With --bans, the node bans an address that sends too much, as libtorrent does by default.
"""

import collections
import faulthandler
import hashlib
import json
import sys
import time

import libtorrent as lt

PATIENCE = 35  # seconds


class Alerts:
    """A queue of the alerts that a libtorrent session posts."""

    def __init__(self, session):
        self.session, self.popped = session, collections.deque()

    def within(self, seconds, kind, about):
        """Returns the next alert of this kind or None, and discards earlier alerts. The result is valid only until the next call."""
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            while self.popped:
                one = self.popped.popleft()
                if isinstance(one, kind) and about(one):
                    return one
            # wait_for_alert can crash: it returns a pointer into a queue that libtorrent's thread may reallocate.
            time.sleep(0.005)
            self.popped.extend(self.session.pop_alerts())
        return None

    def next(self, kind, about=lambda _: True):
        return self.within(PATIENCE, kind, about) or sys.exit(f"no {kind.__name__} within {PATIENCE} s")


def expanded(seed):
    """Converts a seed to the expanded private key (RFC 8032, 5.1.5) that libtorrent requires."""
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
    except RuntimeError:  # the item was not found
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
        # libtorrent posts an alert for each newer item. A final, authoritative alert follows when all nodes have responded, or after 15 s.
        found = alerts.next(lt.dht_mutable_item_alert, lambda one: one.authoritative or one.seq >= question["seq"])
        return {"value": value(found), "seq": found.seq}
    if do == "get":
        session.dht_get_immutable_item(target)
        return {"value": value(alerts.next(lt.dht_immutable_item_alert))}
    if do == "announce":
        # dht_announce cannot be called from Python, so add a torrent instead. The torrent announces the session's listen port.
        torrent = lt.parse_magnet_uri(f"magnet:?xt=urn:btih:{target}")
        torrent.save_path = "."
        session.add_torrent(torrent).force_dht_announce()
        return {"port": session.listen_port()}
    if do == "peers":
        session.dht_get_peers(target)
        # libtorrent posts no alert if a lookup finds no peer, for example because the announcement is still in flight.
        found = alerts.within(2, lt.dht_get_peers_reply_alert, lambda one: one.info_hash == target)
        return {"peers": [f"{ip}:{port}" for ip, port in found.peers()] if found else []}
    sys.exit(f"no such question: {do}")


def main():
    faulthandler.enable()
    session = lt.session({
        "listen_interfaces": "127.0.0.1:0",
        "enable_dht": True,
        "dht_bootstrap_nodes": "",
        "enable_lsd": False,
        "enable_upnp": False,
        "enable_natpmp": False,
        # Turn off the limits per address, because all nodes of a test share one IP address and send many messages.
        "dht_restrict_routing_ips": False,
        "dht_restrict_search_ips": False,
        "dht_block_ratelimit": lt.default_settings()["dht_block_ratelimit"] if "--bans" in sys.argv else 1_000_000,
        "dht_upload_rate_limit": 100_000_000,
        "alert_mask": lt.alert.category_t.all_categories,
    })
    alerts = Alerts(session)
    port = alerts.next(lt.listen_succeeded_alert, lambda one: one.socket_type == lt.socket_type_t.udp).port
    # Add the other nodes as ordinary nodes, because libtorrent never puts bootstrap nodes into its routing table.
    others = [node.rsplit(":", 1) for node in sys.argv[1:] if node != "--bans"]
    while others and not sum(bucket["num_nodes"] for bucket in known(session, alerts)):
        for host, udp in others:
            session.add_dht_node((host, int(udp)))
        time.sleep(0.02)
    print(json.dumps({"port": port}), flush=True)
    for line in sys.stdin:
        print(json.dumps(answer(session, alerts, json.loads(line))), flush=True)


main()
