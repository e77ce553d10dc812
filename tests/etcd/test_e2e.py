"""Runs etcd's own end-to-end tests on etcd, and on raft-node under that name. A test must pass, unless it is listed here with the reason."""

import collections
import os
import re
import shutil
import tempfile
import zlib
from pathlib import Path

import pytest
from adapter import build
from go_tests import Suite
from servers import as_etcd, run

PACKAGE = build.TESTS / "end_to_end"
# The patterns that are replaced in the copy, for both stores. docs/design/etcd.md lists each change.
CHANGES = {
    r'.*t\.Skip\("Debian-disabled.*\n': "",
    r"IsClientAutoTLS: true,\n\s*ClientTLS: +e2e\.ClientTLS,": "",
    r"(cfg(: +\*| := )e2e\.NewConfig)AutoTLS": r"\1NoTLS",
    r"IsClientAutoTLS: true, ": "",
    r'cfg\.BasePeerScheme = "unix"': "",
    r't\.Run\("(client)?v2", func.*': r"\g<0> t.SkipNow()",
    r'"%s removed from cluster %s"': '"%16s removed from cluster %16s"',
}
WITH_KEY = ("TestCtlV3MemberRemoveClientTLS",)
PROGRAM = PACKAGE / f"{zlib.crc32(repr(CHANGES).encode()):x}.test"
MIN_TESTS = 206
# The subjects that do not apply, with a pattern for their tests. The first match counts.
LEFT_OUT = {
    "the v2 API": "V2",
    "refused: --auto-tls, incomplete certificates, revocation lists and sockets": "AutoTLS|TLSVersion|MissingClientTLS|CRL|UnixPeers",
    "etcd's files, log lines and version": (
        "Corrupt|Offline|RevBump|BootstrapDefrag|JsonLogging|RejectMessage|Authority|EtcdPeer|CurlCipher|ExampleConfig"
    ),
    "etcd's proxies": "Grpc[Pp]roxy|TestGateway",
    "an older etcd, or one with failpoints": "Upgrade|MixVersions|FailoverOnDefrag|Reproduce17780|TestLeaseRevoke_",
}
ON_BOTH = {
    "with Debian's libraries, it sends a malformed request": "CurlTxn",
    "it expects the cluster id that etcd derives from an https peer URL": "GetFormat",
}
FAILURES = {
    "etcd": ON_BOTH | {"Debian's build formats JSON differently": "MissiongLeaderKey|MaintenanceHash|V3CurlAuth"},
    "netbelt": ON_BOTH
    | {
        "the interval of progress reports is fixed": "WatchDelayForPeriodic",
        "the history does not count towards the quota, and a full store raises no alarm": "CtlV3Alarm|HTTPHealth|HTTPLivez",
        "it expects 2 as the first term": "MaintenanceHash$",
        "it starts on a directory that etcd's own restore has created": "Issue6361$",
        "it counts the history among the keys of a backup": "SnapshotEtcdutl",
        "it expects etcd_mvcc_put_total, and the version 3.5.16": "V3Metrics",
        "--max-concurrent-streams is ignored": "ReachLimit",
    },
}


def compile_program():
    shutil.copytree(build.TESTS / "e2e", PACKAGE, dirs_exist_ok=True)
    for path in PACKAGE.glob("*.go"):
        text = path.read_text()
        for pattern, replacement in CHANGES.items():
            text = re.sub(pattern, replacement, text)
        path.write_text(text)
    run(build.TOOLS / "go/bin/go", "test", "-c", "-o", PROGRAM, *build.OPTIONS, cwd=PACKAGE, env=os.environ | build.ENVIRONMENT, timeout=1800)


def subject_of(name, subjects):
    return next((subject for subject, pattern in subjects.items() if re.search(pattern, name)), None)


if not PROGRAM.exists():
    compile_program()
ALL = run(PROGRAM, "-test.list=^Test", cwd=PACKAGE).split()
TESTS = [name for name in ALL if not subject_of(name, LEFT_OUT)]


class EndToEnd(Suite):
    # They allow etcdctl 100 ms to start, a watch 150 ms of delay, or 100 curls 3 s to connect, so they need an idle machine.
    alone = ("TestCtlV3Elect", "TestCtlV3Lock", *(name for name in TESTS if re.search("WatchDelay|Limit_TLS_Medium", name)))

    def reason_for(self, store, name, _outcome):
        return subject_of(name, FAILURES[store])

    def command(self, store, name):
        variables = []
        if name in WITH_KEY:
            key = Path(tempfile.mkdtemp(), "belt.key")
            run("raft-node", "keygen", "--out", key)
            variables.append(f"NETBELT_KEY_FILE={key}")
        return ["-C", PACKAGE, *variables, PROGRAM, "-bin-dir", as_etcd() if store == "netbelt" else Path(shutil.which("etcd")).parent]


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
