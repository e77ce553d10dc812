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
MIN_TESTS = 103
# The subjects that do not apply, with a pattern for their tests. The first match counts.
LEFT_OUT = {
    "the v2 API": "V2",
    "refused: peer certificates, --auto-tls, revocation lists, ciphers, files and sockets": (
        "PeerTLS|AutoTLS|AllTLS|EtcdPeer|TLSVersion|MissingClientTLS|_TLS_|CRL|CurlCipher|ExampleConfig|UnixPeers|ClusterVersion|WatchDelay"
    ),
    "users and roles": "Auth(?!ority)|CtlV3Role|CtlV3User",
    "MemberAdd and MemberUpdate": "Member(Add|Update|Replace)",
    "etcd's files and log lines": "Corrupt|Offline|[Ee]tcdutl|RevBump|BootstrapDefrag|JsonLogging|RejectMessage|Authority",
    "etcd's proxies": "Grpc[Pp]roxy|TestGateway",
    "an older etcd, or one with failpoints": "Upgrade|MixVersions|FailoverOnDefrag|Reproduce17780|TestLeaseRevoke_",
}
ON_BOTH = {
    "with Debian's libraries, it sends a malformed request": "CurlTxn",
    "it expects the cluster id that etcd derives from an https peer URL": "GetFormat",
}
FAILURES = {
    "etcd": ON_BOTH | {"Debian's build formats JSON differently": "MissiongLeaderKey|MaintenanceHash"},
    "netbelt": ON_BOTH
    | {
        "two of its clients use the v2 API": "ConnectionMultiplexing",
        "the history does not count towards the quota, and a full store raises no alarm": "CtlV3Alarm|HTTPHealth|HTTPLivez",
        "it expects 2 as the first term": "MaintenanceHash$",
        "client certificates beside plain peer ports are refused": "MemberRemoveClientTLS",
        "half of its cases need peer certificates": "MoveLeaderScenarios",
        "etcdctl cannot read the backup that it has saved": "CtlV3Snapshot|Issue6361",
        "it expects etcd_mvcc_put_total, and the version 3.5.16": "V3Metrics",
        "--max-concurrent-streams is ignored": "ReachLimit",
    },
}


def compile_program():
    """Drops the lines with which Debian skips most tests. Tests of other subjects run without self-signed certificates."""
    shutil.copytree(build.TESTS / "e2e", PACKAGE, dirs_exist_ok=True)
    for path in PACKAGE.glob("*.go"):
        text = re.sub(r'.*t\.Skip\("Debian-disabled.*\n', "", path.read_text())
        text = re.sub(r"IsClientAutoTLS: true,\n\s*ClientTLS: +e2e\.ClientTLS,", "", text)
        path.write_text(re.sub(r"(cfg(: +\*| := )e2e\.NewConfig)AutoTLS", r"\1NoTLS", text))
    run(build.TOOLS / "go/bin/go", "test", "-c", *build.OPTIONS, cwd=PACKAGE, env=os.environ | build.ENVIRONMENT, timeout=1800)


def subject_of(name, subjects):
    return next((subject for subject, pattern in subjects.items() if re.search(pattern, name)), None)


if not PROGRAM.exists():
    compile_program()
ALL = run(PROGRAM, "-test.list=^Test", cwd=PACKAGE).split()
TESTS = [name for name in ALL if not subject_of(name, LEFT_OUT)]


class EndToEnd(Suite):
    # They allow etcdctl 100 ms to start, so they need an idle machine.
    alone = ("TestCtlV3Elect", "TestCtlV3Lock")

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
