"""Runs kube-apiserver, which keeps its keys and its port when it moves to another store."""

import contextlib
import http.client
import json
import ssl

from processes import TIMEOUT, Process, run, until
from servers import PORTS

TOKEN = "secret"
EVENT_SECONDS = 30


class ApiServer:
    """ConfigMaps have no watch cache, so their lists and watches reach the store."""

    def __init__(self, home):
        self.home, self.port, self.process = home, next(PORTS), None
        subject = ["-subj", "/CN=kube", "-addext", "subjectAltName=IP:127.0.0.1"]
        run("openssl", "req", "-x509", "-nodes", "-newkey", "rsa:2048", *subject, "-keyout", home / "key", "-out", home / "crt")
        (home / "tokens").write_text(f"{TOKEN},admin,1,system:masters")
        self.tls = ssl.create_default_context(cafile=home / "crt")

    def start(self, store):
        urls = ",".join(f"http://{addr}" for addr in store.addrs.values())
        files = {"tls-cert": "crt", "tls-private-key": "key", "service-account-key": "key", "service-account-signing-key": "key"}
        flags = [f"--{flag}-file={self.home / name}" for flag, name in (files | {"token-auth": "tokens"}).items()]
        flags += [f"--etcd-servers={urls}", "--etcd-compaction-interval=0", "--watch-cache-sizes=configmaps#0"]
        flags += ["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", f"--secure-port={self.port}"]
        flags += ["--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.0.0.0/24", f"--event-ttl={EVENT_SECONDS}s"]
        flags += ["--authorization-mode=RBAC", "--service-account-issuer=https://127.0.0.1"]
        log = self.home / "apiserver.log"
        self.process = Process("kube-apiserver", *flags, log=log)
        until(lambda: self.process.poll() is not None or self.status("/readyz") == 200, 300)
        assert self.process.poll() is None, log.read_text()[-3000:]

    def close(self):
        if self.process:
            self.process.end()

    @contextlib.contextmanager
    def open(self, path, method="GET", body=None):
        kind = "merge-patch+json" if method == "PATCH" else "json"
        headers = {"authorization": f"Bearer {TOKEN}", "content-type": f"application/{kind}"}
        with contextlib.closing(http.client.HTTPSConnection("127.0.0.1", self.port, timeout=TIMEOUT, context=self.tls)) as connection:
            connection.request(method, path, body and json.dumps(body), headers)
            yield connection.getresponse()

    def status(self, path):
        with self.open(path) as response:
            return response.status

    def call(self, path, method="GET", body=None):
        with self.open(path, method, body) as response:
            assert response.status < 300, response.read()
            return json.load(response)

    def objects(self):
        """Returns the objects of all resources by their path, except events, which expire, and the leases that the server renews."""
        groups = ["/api/v1", *(f"/apis/{group['preferredVersion']['groupVersion']}" for group in self.call("/apis")["groups"])]
        lists = [
            f"{group}/{resource['name']}"
            for group in groups
            for resource in self.call(group)["resources"]
            if "watch" in resource["verbs"] and resource["name"] not in ("events", "leases")
        ]
        return {
            (path, item["metadata"].get("namespace"), item["metadata"]["name"]): item for path in lists for item in self.call(path)["items"]
        }
