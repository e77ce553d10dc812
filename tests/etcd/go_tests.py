"""Runs the tests of a compiled Go program on both stores, each test with its own network and processes."""

import collections
import os
import re
from concurrent.futures import ThreadPoolExecutor

import pytest
from servers import run

# Most tests wait for timers.
WORKERS = 2 * len(os.sched_getaffinity(0))
APART = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c", 'ip link set lo up && "$@"', "sh"]


class Suite:
    """A subclass has `command`, with the arguments of env, and `reason_for`, which explains an outcome other than "passed"."""

    # These tests run first, one at a time.
    alone = ()

    def execute(self, store, name):
        """Returns the outcome of one test, and its output with the logs of the servers."""
        # A shell's background job ignores SIGINT, which tests send to their clients.
        command = ["env", "--default-signal", "-u", "ETCD_TOOLS", *self.command(store, name)]
        command += ["-test.v", "-test.timeout=3m", f"-test.run=^{name}$"]
        output = run(*APART, *command, status=None, timeout=200)
        found = re.search(rf"--- (PASS|SKIP): {name} ", output)
        return {"PASS": "passed", "SKIP": "skipped"}[found[1]] if found else "failed", output

    def run(self, request):
        """A fixture that starts the selected tests in the background, and prints the counts at the end."""
        selected = [item.callspec.params for item in request.session.items if item.originalname == "test_passes"]
        pool, self.futures = ThreadPoolExecutor(WORKERS), collections.defaultdict(dict)
        for case in sorted(selected, key=lambda case: case["name"] not in self.alone):
            future = self.futures[case["store"]][case["name"]] = pool.submit(self.execute, **case)
            if case["name"] in self.alone:
                future.result()
        yield self
        pool.shutdown(cancel_futures=True)
        for store, started in self.futures.items():
            outcomes = {name: future.result()[0] for name, future in started.items() if not future.cancelled()}
            print(f"\n{len(outcomes)} tests on {store}:", dict(collections.Counter(outcomes.values())))
            for name, outcome in outcomes.items():
                if outcome != "passed":
                    print(f"    {name} {outcome}: {self.reason_for(store, name, outcome) or 'NOT LISTED'}")

    def check(self, store, name):
        outcome, output = self.futures[store][name].result()
        assert "panicked" not in output, output
        if outcome != "passed":
            if reason := self.reason_for(store, name, outcome):
                pytest.xfail(reason)
            pytest.fail(output, pytrace=False)
