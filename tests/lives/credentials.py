"""Makes the key and the certificates of a cluster, and gives them to its clients."""

import ssl

import shell
from model import CA, CERT, CERT_KEY, KEY, MAX_PLACE, NEW, Setup

# The certificates are a day old, so that a node with an earlier clock accepts them.
OPENSSL = "faketime -f -1d openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365".split()


def create(setup: Setup) -> None:
    if setup.has_key:
        shell.execute(f"{NEW}/netbelt", "raft-node", "keygen", "--out", KEY)
        shell.execute(f"{NEW}/netbelt", "raft-node", "keygen", "--etcd", KEY, "--out", "key")
    if setup.security == "certificates":
        shell.execute(*OPENSSL, "-subj", "/CN=ca", "-keyout", "ca.key", "-out", CA)
        issue_certificate()


def issue_certificate() -> None:
    """Writes one certificate for all places, which serves peers and clients."""
    names = ",".join(["DNS:localhost", *(f"IP:127.0.0.{place}" for place in range(1, MAX_PLACE + 1))])
    extensions = [f"subjectAltName={names}", "basicConstraints=CA:FALSE", "extendedKeyUsage=serverAuth,clientAuth"]
    options = [word for extension in extensions for word in ("-addext", extension)]
    shell.execute(*OPENSSL, "-subj", "/CN=node", "-CA", CA, "-CAkey", "ca.key", "-keyout", CERT_KEY, "-out", CERT, *options)


def client_files(setup: Setup) -> dict[str, str]:
    """Returns the files of an HTTP client, by the names of curl's options."""
    if setup.security == "certificates":
        return {"cacert": CA, "cert": CERT, "key": CERT_KEY}
    return {"cacert": "key/ca.crt", "cert": "key/client.crt", "key": "key/client.key"} if setup.client_scheme == "https" else {}


def tls_context(setup: Setup) -> ssl.SSLContext | None:
    if not (files := client_files(setup)):
        return None
    context = ssl.create_default_context(cafile=files["cacert"])
    context.load_cert_chain(files["cert"], files["key"])
    return context


def certificate_options() -> list[str]:
    return [f"--cacert={CA}", f"--cert={CERT}", f"--key={CERT_KEY}"]


def client_options(setup: Setup) -> list[str]:
    """Returns the options of raft-ctl for the client ports."""
    if setup.client_scheme == "http":
        return []
    if setup.security == "certificates":
        return certificate_options()
    return [f"--key-file={KEY}"]


def peer_options(setup: Setup) -> list[str]:
    """Returns the options of --force-new-cluster, which connects to the peer ports."""
    if setup.has_key:
        return [f"--key-file={KEY}"]
    return certificate_options() if setup.security == "certificates" else []
