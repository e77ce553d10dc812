#!/usr/bin/env python3
"""Validates what the process tests have recorded (tests/cli/common/record.rs) against a closed copy of schemas/.

Fails on an undescribed field, value, event, route, status or header, and on a missing field or a wrong type.
"""

import argparse
import json
import re
import sys
from pathlib import Path

from closed import LATER, Schemas
from jsonschema import Draft202012Validator

ROOT = Path(__file__).resolve().parents[2]
TOOLS = sorted(path.stem for path in (ROOT / "src/bin").glob("*.rs"))
# `netbelt WORD` prints the lines of this tool. The environment selects that of `netbelt node`.
ALIASES = {tool: tool for tool in TOOLS} | {"node": None, "etcd": "raft-node", "etcdutl": "raft-node"}
METHODS = ("get", "put", "post", "delete")
ETCD_AND_PEER_PATHS = re.compile(r"/v3|/etcdserverpb\.|/grpc\.|/peer$")
HTTP_HEADERS = re.compile(r"date|connection|content-(length|type)|transfer-encoding|cache-control|vary|x-content-type-options|access-control-.*")
NO_DIGITS = str.maketrans("", "", "0123456789")


def tool_of(command):
    """Skips wrappers such as `ip netns exec`. Returns None for a script."""
    for word, following in zip(command, command[1:]):
        if tool := ALIASES.get(Path(word).name):
            return ALIASES.get(following, tool) if tool == "netbelt" else tool
    return None


class Check:
    def __init__(self, directory, tools):
        self.schemas, self.tools = Schemas(directory), tools
        self.faults, self.seen = {}, set()
        self.routes = {}  # for each tool: a pattern, the name and the responses of each operation
        self.statuses, self.observed = set(), set()
        self.counts = {"lines": 0, "responses": 0}
        self.unrecorded = set()
        for tool in tools:
            schema = self.schemas.files[f"{tool}.schema.json"]
            Draft202012Validator.check_schema(schema)
            if schema["anyOf"][-1].get("title") != LATER:
                self.faults[f"{tool}.schema.json: the last branch must be '{LATER}'"] = ""
            self.schemas.close(schema)
            self.unrecorded.add((tool, "lines"))
            if document := self.schemas.files.get(f"{tool}.openapi.json"):
                self.add_routes(tool, document["paths"])

    def add_routes(self, tool, paths):
        self.unrecorded.add((tool, "responses"))
        self.routes[tool] = []
        for path in sorted(paths, key=lambda path: -len(re.sub("{.*?}", "", path))):
            for method in filter(paths[path].get, METHODS):
                route = f"{method.upper()} {path}"
                responses = {status: self.schemas.target(one) for status, one in paths[path][method]["responses"].items()}
                self.routes[tool].append((re.compile(re.sub("{.*?}", ".*", route)), f"{tool} {route}", responses))
                for status, response in responses.items():
                    self.statuses.add(f"{tool} {route} {status}")
                    for media in response.get("content", {}).values():
                        self.schemas.close(media.get("schema", {}))

    def is_new(self, *key):
        return key not in self.seen and not self.seen.add(key)

    def count(self, tool, what):
        self.counts[what] += 1
        self.unrecorded.discard((tool, what))

    def check_json(self, schema, text):
        if not self.is_new(id(schema), text.translate(NO_DIGITS)):
            return []
        try:
            value = json.loads(text)
        except RecursionError:
            return []  # a user's value
        except ValueError:
            return ["the text is not JSON"]
        return self.schemas.validate(schema, value) if self.is_new(id(schema), self.schemas.shape(value)) else []

    def check_response(self, record):
        method, status = record["method"].replace("HEAD", "GET"), record["status"]
        if method == "OPTIONS" or ETCD_AND_PEER_PATHS.match(record["path"]):
            return []
        request = f"{method} {record['path']}"
        routes = [route[1:] for route in self.routes[record["tool"]] if route[0].fullmatch(request)]
        # A deliberately wrong request has no route or a wrong method, or hyper rejects it without a body.
        if status >= 400 and (not routes or status == 405 or status in (400, 414, 431) and not record["body"]):
            return []
        if not routes:
            return [f"{request}: the route is not described"]
        route, responses = routes[0]
        answer, response = f"{route} {status}", responses.get(str(status))
        if not response:
            return [f"{answer}: the status is not described"]
        self.count(record["tool"], "responses")
        self.observed.add(answer)
        headers = {name.lower(): value for name, value in record.get("headers", [("content-type", "text/event-stream")])}
        unknown = set(headers).difference(name.lower() for name in response.get("headers", {}))
        faults = [f"the header {name} is not described" for name in unknown if not HTTP_HEADERS.fullmatch(name)]
        if text := record.get("event") or record.get("body"):
            media_type = headers.get("content-type", "").split(";")[0]
            if media_type not in response.get("content", {}):
                faults.append(f"the type {media_type} is not described")
            elif media_type in ("application/json", "text/event-stream"):
                faults += self.check_json(response["content"][media_type]["schema"], text)
        return [f"{answer}: {fault}" for fault in faults]

    def check_test(self, path):
        tool = None
        for line in path.read_bytes().decode().split("\n"):
            faults = []
            if line.startswith("@@ {"):
                record = json.loads(line[3:])
                tool = record.get("tool") or tool_of(record["command"])
                if tool in self.tools and "status" in record:
                    faults, line = self.check_response(record), record.get("event") or record["body"]
            elif line.startswith('{"') and tool in self.tools:  # other lines are a command's output, or the help
                self.count(tool, "lines")
                faults = [f"{tool}: {fault}" for fault in self.check_json(self.schemas.files[f"{tool}.schema.json"], line)]
            for fault in faults:
                self.faults.setdefault(fault, f"\n    in {path.name.replace('.', '::')}: {line[:400]}")


def check_known_drifts(directory):
    """The check must reject each of these changes."""
    check = Check(directory, ["raft-node"])
    schema = check.schemas.files["raft-node.schema.json"]
    line = '{"event":"ready","tool":"raft-node","addr":"a:1","pid":1}'
    assert not check.check_json(schema, line)
    for old, new in [("}", ',"new":1}'), ("pid", "process"), (":1}", ':"1"}'), (":1}", ":1.0}"), (',"pid":1', ""), ("ready", "new")]:
        assert check.check_json(schema, line.replace(old, new)), (old, new)
    headers = [("content-type", "application/json")]
    response = {"tool": "raft-node", "method": "GET", "path": "/livez", "status": 200, "headers": headers, "body": '{"status":"ok"}'}
    assert not check.check_response(response)
    for change in [{"path": "/new"}, {"status": 418}, {"body": '{"status":"ok","new":1}'}, {"headers": [*headers, ("new", "")]}]:
        assert check.check_response(response | change), change


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tools", nargs="*", metavar="TOOL", default=TOOLS)
    parser.add_argument("--records", type=Path, default=ROOT / "target/tmp/contract")
    parser.add_argument("--schemas", type=Path, default=ROOT / "schemas")
    parser.add_argument("--unobserved", type=Path, default=ROOT / "target/unobserved.txt", help="receives what no test has shown")
    args = parser.parse_args()
    check = Check(args.schemas, args.tools)
    for path in sorted(args.records.glob("*")):
        check.check_test(path)

    fields, statuses = check.schemas.fields, check.statuses
    unobserved = sorted(fields - check.schemas.observed) + sorted(statuses - check.observed)
    args.unobserved.write_text("".join(f"{line}\n" for line in unobserved))
    print(f"{check.counts['lines']} lines and {check.counts['responses']} responses show:")
    routes, observed_routes = ({status[:-4] for status in group} for group in (statuses, check.observed))
    print(f"  {len(fields & check.schemas.observed)} of {len(fields)} described fields")
    print(f"  {len(observed_routes)} of {len(routes)} routes, and {len(check.observed)} of their {len(statuses)} statuses")
    print(f"{args.unobserved} lists the others")
    faults = sorted(set(check.schemas.faults)) + [fault + example for fault, example in sorted(check.faults.items())]
    faults += [f"no {what} of {tool} are recorded: run scripts/test.sh first" for tool, what in sorted(check.unrecorded)]
    if faults:
        sys.exit("\n".join(faults) + "\nDescribe what is new in schemas/. Released fields keep their names and types.")
    check_known_drifts(args.schemas)


if __name__ == "__main__":
    main()
