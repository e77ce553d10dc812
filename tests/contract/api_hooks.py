"""The hooks of schemathesis for api.sh.

A random request rarely names an existing key or lease, or a timeout within its bounds. So every second valid case is adapted to the node.
"""

from collections import Counter
from urllib.parse import unquote

import requests
import schemathesis

valid_cases = Counter()
schemathesis.serializer.alias("application/jsonl", "application/octet-stream")


def operation_id(case):
    return case.operation.definition.raw["operationId"]


def remove_conflicts(value):
    """Leaves one of each group of fields that exclude each other."""
    if isinstance(value, dict):
        for group in ("key prefix from", "key prefix to", "value version created writes exists ttl lease", "if_value"):
            names = [name for word in group.split() for name in (word, f"{word}_base64") if name in value]
            for name in names[1:]:
                del value[name]
        value = list(value.values())
    for child in value if isinstance(value, list) else []:
        remove_conflicts(child)


def remove_options(case):
    for name in ("timeout", "version", "term", "after", "resume", "offset", "consistency"):
        case.query.pop(name, None)
    for name in ("If-Match", "If-None-Match", "Idempotency-Key"):
        case.headers.pop(name, None)


def adapt(case):
    def send(method, path, body):
        return requests.request(method, case.operation.base_url.rstrip("/") + path, json=body, timeout=30)

    remove_options(case)
    if case.path in ("/kv", "/txn"):
        remove_conflicts(case.body)
    elif case.path == "/kv/{key}":
        send("POST", "/kv", {"key": unquote(case.path_parameters["key"]), "value": "1"})
    elif case.path == "/key/{key}":
        send("PUT", case.formatted_path, 1)
    elif operation_id(case) == "writeKeys":
        case.body, case.media_type = '{"key":"a","value":1}\n{"key":"b","deleted":true}\n', "application/jsonl"
    elif case.path.startswith("/members/"):
        send("POST", "/members", {"id": unquote(case.path_parameters["id"]), "addr": f"127.0.0.1:{valid_cases.total()}"})
    elif case.path.startswith(("/leases/", "/locks/")):
        for part in (case.path_parameters, case.query, case.body):
            if isinstance(part, dict) and "lease" in part:
                part["lease"] = send("POST", "/leases", {"ttl": "1h"}).json()["lease"]


@schemathesis.hook
def before_call(context, case, kwargs):
    if case.meta.generation.mode.is_positive:
        valid_cases[operation_id(case)] += 1
        if valid_cases[operation_id(case)] % 2:
            adapt(case)
        # These would wait for a lock, a successor or an offset.
        if operation_id(case) in ("acquireLock", "stepDown") or case.path == "/key/{key}" and "after" in case.query:
            case.query["timeout"] = "10ms"
    elif "body" in case.meta.components and case.meta.components["body"].mode.is_negative:
        remove_options(case)  # or the node would reject the case before it reads the body


@schemathesis.hook
def after_call(context, case, response):
    if case.method.upper() == case.operation.method.upper():
        with open("statuses.txt", "a") as file:
            print(operation_id(case), response.status_code, file=file)
