"""Runs etcd's own integration tests on etcd and on raft-node. A test must pass, unless it is listed here with the reason."""

import pytest
from adapter.build import PROGRAM, build, names_in, sources
from go_tests import Suite

TESTS = build()
MIN_TESTS = 239
SKIPS = {
    "TestLeaseKeepAliveHandleFailure": "etcd has disabled it",
    "TestTxnReadRetry": "etcd has disabled it",
    "TestV3AuthOldRevConcurrent": "etcd has disabled it",
    "TestWatchResumeInitRev": "past events arrived before it had cut the connection",
}
FAILURES = {
    "etcd": {"TestBalancerUnderServerStopInflightSerializableGetOnRestart": "etcd needs a majority to start serving"},
    "netbelt": {"TestV3LeasePromote": "an election renews no lease, so a dead holder's lock ends on time"},
}


class Integration(Suite):
    def reason_for(self, store, name, outcome):
        return (SKIPS if outcome == "skipped" else FAILURES[store]).get(name)

    def command(self, store, _name):
        return [f"STORE={store}", PROGRAM]


@pytest.fixture(scope="module")
def suite(request):
    yield from Integration().run(request)


def test_no_test_is_lost():
    left_out = sorted(set(names_in(sources())) - set(TESTS))
    print(f"{len(TESTS)} tests are built, and {len(left_out)} more in their files need what the adapter lacks")
    assert len(TESTS) >= MIN_TESTS, left_out
    assert all(name in TESTS for names in (SKIPS, *FAILURES.values()) for name in names)


@pytest.mark.parametrize("name", TESTS)
@pytest.mark.parametrize("store", FAILURES, ids="on_{}".format)
def test_passes(suite, store, name):
    suite.check(store, name)
