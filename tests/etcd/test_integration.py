"""Runs etcd's own integration tests on etcd and on raft-node. A test must pass, unless it is listed here with the reason."""

import collections
import os
import re
from concurrent.futures import ThreadPoolExecutor

import pytest
from adapter.build import PROGRAM, build, names_in, sources
from servers import run

TESTS = build()
MIN_TESTS = 222
# Most tests wait for timers.
WORKERS = 2 * len(os.sched_getaffinity(0))
APART = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c", 'ip link set lo up && "$@"', "sh"]
SKIPS = {
    "TestLeaseKeepAliveHandleFailure": "etcd has disabled it",
    "TestTxnReadRetry": "etcd has disabled it",
    "TestWatchResumeInitRev": "past events arrived before it had cut the connection",
}
FAILURES = {
    "etcd": {"TestBalancerUnderServerStopInflightSerializableGetOnRestart": "etcd needs a majority to start serving"},
    "netbelt": {"TestV3LeasePromote": "an election renews no lease, so a dead holder's lock ends on time"},
}


def reason_for(store, name, outcome):
    return (SKIPS if outcome == "skipped" else FAILURES[store]).get(name)


def execute(store, name):
    """Returns the outcome of one test, and its output with the logs of the servers."""
    command = ["env", "-u", "ETCD_TOOLS", f"STORE={store}", PROGRAM, "-test.v", "-test.timeout=3m", f"-test.run=^{name}$"]
    output = run(*APART, *command, status=None, timeout=200)
    found = re.search(rf"--- (PASS|SKIP): {name} ", output)
    return {"PASS": "passed", "SKIP": "skipped"}[found[1]] if found else "failed", output


@pytest.fixture(scope="module")
def results(request):
    """Starts the selected tests in the background, and prints the counts at the end."""
    selected = [item.callspec.params for item in request.session.items if item.originalname == "test_passes"]
    pool, futures = ThreadPoolExecutor(WORKERS), collections.defaultdict(dict)
    for case in selected:
        futures[case["store"]][case["name"]] = pool.submit(execute, **case)
    yield futures
    pool.shutdown(cancel_futures=True)
    for store, started in futures.items():
        outcomes = {name: future.result()[0] for name, future in started.items() if not future.cancelled()}
        print(f"\n{len(outcomes)} tests on {store}:", dict(collections.Counter(outcomes.values())))
        for name, outcome in outcomes.items():
            if outcome != "passed":
                print(f"    {name} {outcome}: {reason_for(store, name, outcome) or 'NOT LISTED'}")


def test_no_test_is_lost():
    left_out = sorted(set(names_in(sources())) - set(TESTS))
    print(f"{len(TESTS)} tests are built, and {len(left_out)} more in their files need what the adapter lacks")
    assert len(TESTS) >= MIN_TESTS, left_out
    assert all(name in TESTS for names in (SKIPS, *FAILURES.values()) for name in names)


@pytest.mark.parametrize("name", TESTS)
@pytest.mark.parametrize("store", FAILURES, ids="on_{}".format)
def test_passes(results, store, name):
    outcome, output = results[store][name].result()
    assert "panicked" not in output, output
    if outcome != "passed":
        if reason := reason_for(store, name, outcome):
            pytest.xfail(reason)
        pytest.fail(output, pytrace=False)
