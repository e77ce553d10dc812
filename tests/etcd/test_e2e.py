"""Runs etcd's own end-to-end tests on etcd, and on raft-node under that name. A test must pass, unless it is listed here with the reason."""

import collections
import os
import re
import shutil
from pathlib import Path

import pytest
from adapter import build
from go_tests import Suite
from servers import as_etcd, run

PACKAGE = build.TESTS / "end_to_end"
PROGRAM = PACKAGE / "end_to_end.test"
MIN_TESTS = 100
# The subjects that do not apply, with a pattern for their tests. The first match counts.
LEFT_OUT = {
    "the v2 API": "V2",
    "refused: peer certificates, --auto-tls, revocation lists, ciphers, files and sockets": (
        "PeerTLS|AutoTLS|AllTLS|EtcdPeer|TLSVersion|MissingClientTLS|_TLS_|CRL|CurlCipher|ExampleConfig|UnixPeers"
    ),
    "users and roles": "Auth(?!ority)|CtlV3Role|CtlV3User",
    "MemberAdd and MemberUpdate": "Member(Add|Update|Replace)",
    "etcd's files and log lines": "Corrupt|Offline|[Ee]tcdutl|BootstrapDefrag|JsonLogging|RejectMessage|Authority",
    "etcd's proxies": "Grpc[Pp]roxy|TestGateway",
    "an older etcd, or one with failpoints": "Upgrade|MixVersions|FailoverOnDefrag|Reproduce17780|TestLeaseRevoke_",
}
FAILURES = {
    "etcd": {},
    "netbelt": {},
}


def compile_program():
    """Drops the lines with which Debian skips most tests. Tests that choose no transport get plain peers, not --peer-auto-tls."""
    shutil.copytree(build.TESTS / "e2e", PACKAGE, dirs_exist_ok=True)
    for path in PACKAGE.glob("*.go"):
        text = re.sub(r'.*t\.Skip\("Debian-disabled.*\n', "", path.read_text())
        path.write_text(re.sub(r"(cfg(: +\*| := )e2e\.NewConfig)AutoTLS", r"\1NoTLS", text))
    run(build.TOOLS / "go/bin/go", "test", "-c", *build.OPTIONS, cwd=PACKAGE, env=os.environ | build.ENVIRONMENT, timeout=1800)


def subject_of(name, subjects):
    return next((subject for subject, pattern in subjects.items() if re.search(pattern, name)), None)


if not PROGRAM.exists():
    compile_program()
ALL = run(PROGRAM, "-test.list=^Test", cwd=PACKAGE).split()
TESTS = [name for name in ALL if not subject_of(name, LEFT_OUT)]


class EndToEnd(Suite):
    def reason_for(self, store, name, _outcome):
        return subject_of(name, FAILURES[store])

    def command(self, store):
        return ["-C", PACKAGE, PROGRAM, "-bin-dir", as_etcd() if store == "netbelt" else Path(shutil.which("etcd")).parent]


@pytest.fixture(scope="module")
def suite(request):
    yield from EndToEnd().run(request)


def test_no_test_is_lost():
    for subject, count in collections.Counter(subject_of(name, LEFT_OUT) for name in ALL).items():
        print(f"{count} of {len(ALL)} tests", f"are left out: {subject}" if subject else "apply")
    assert len(TESTS) >= MIN_TESTS


@pytest.mark.parametrize("name", TESTS)
@pytest.mark.parametrize("store", FAILURES, ids="on_{}".format)
def test_passes(suite, store, name):
    suite.check(store, name)
