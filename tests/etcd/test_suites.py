"""Runs the tests of three client libraries on etcd and on three raft-nodes. Only the listed tests may pass with etcd alone."""

import collections
import json
import os
import re
from pathlib import Path

import pytest
from servers import Cluster, Etcd, run

SUITES = Path(os.environ["ETCD_TOOLS"], "suites")
EXCEPTIONS = {
    "etcd3gw": {},
    "aetcd": {"`etcdctl snapshot status` reads only etcd's file format": "test_snapshot"},
    "etcd-client": {},
}


def with_pytest(*arguments, cwd):
    output = run("pytest", "-v", "-o", "addopts=", "-p", "no:cacheprovider", *arguments, cwd=cwd, status=None, timeout=900)
    return output, re.findall(r"::(test_\S+) (?:<- \S+ )?(PASSED|FAILED|ERROR|SKIPPED)", output)


def outcomes(suite):
    if suite == "etcd3gw":
        output, found = with_pytest("--pyargs", "etcd3gw.tests.test_etcd3gw", cwd=SUITES)
    elif suite == "aetcd":
        output, found = with_pytest(
            "-p", "asyncio", "-p", "pytest_mock", "tests/integration", cwd=next(SUITES.glob("aetcd-*/tests")).parent
        )
    else:
        for command in ("add root:rootpwd", "grant-role root root"):  # the suite expects this user
            run("etcdctl", "user", *command.split())
        artifacts = map(json.loads, (SUITES / "artifacts.jsonl").read_text().splitlines())
        programs = [it["executable"] for it in artifacts if it.get("executable") and it["profile"]["test"]]
        output = "".join(run(program, "--test-threads=1", status=None, timeout=900) for program in programs)
        found = re.findall(r"^test (\S+) \.\.\. (\w+)", output, re.MULTILINE)
    words = {"PASSED": "passed", "ok": "passed", "SKIPPED": "skipped", "ignored": "skipped"}
    return output, {test: words.get(word, "failed") for test, word in found}


@pytest.mark.parametrize("suite", EXCEPTIONS)
def test_suite_passes_where_it_passes_with_etcd(suite):
    passed = []
    for name, store in (("etcd", Etcd), ("raft-node", Cluster)):
        with store(port=2379) as servers:
            if store is Cluster:
                run(*servers.ctl, "transfer", "n2")  # the suites call n1
            output, results = outcomes(suite)
        failed = [test for test, result in results.items() if result == "failed"]
        print(f"\n{suite} on {name}:", dict(collections.Counter(results.values())), *failed, end="")
        passed.append({test for test, result in results.items() if result == "passed"})
        assert passed[-1], output
    assert passed[0] - passed[1] == {test for tests in EXCEPTIONS[suite].values() for test in tests.split()}, output
    print(*(f"\n    {reason}: {tests}" for reason, tests in EXCEPTIONS[suite].items()))
