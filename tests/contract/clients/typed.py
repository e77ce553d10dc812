"""Uses the Python client that openapi-generator has made from a node's document: typed.py NODE URL MIN_VERSION."""

import json
import sys
from urllib.request import Request, urlopen

import openapi_client as api

node, url, min_version = sys.argv[1], sys.argv[2], int(sys.argv[3])
client = api.ApiClient(api.Configuration(host=url))
monitoring = api.MonitoringApi(client)
status = monitoring.get_status()
assert status.node_id == status.leader_id == monitoring.get_leader().leader_id, status
assert monitoring.get_readiness().status == "ok"
assert b"# EOF" in monitoring.get_metrics()

if node == "raft-node":
    keys = api.KeysApi(client)
    written = keys.set_key(api.SetRequest(key="milk/grün", value="hot"))
    read = keys.get_key("milk/grün", version=written.version)
    assert read.value == "hot" and read.version >= min_version, read
    compare = api.Compare(key=read.key, version=read.version)
    result = keys.run_transaction(api.Transaction(var_if=[compare], then=[api.Operation(get=api.Get(prefix="milk/"))]))
    assert result.succeeded and result.results[0].get.items[0].value == "hot", result
elif node == "replica-node":
    keys = api.KeysApi(client)
    for value in [{"a": [1, None]}, {}, [1, "b"], [], "text", "", 7, 0, 2**63, 0.1, True, False]:
        written, read = keys.set_key("milk", value), keys.get_key("milk")
        # Python takes True for 1, and JSON does not.
        assert json.dumps(written.value) == json.dumps(read.value) == json.dumps(value), (value, written, read)
    # The client takes None for a missing body.
    urlopen(Request(f"{url}/key/milk", b"null", method="PUT"), timeout=30)
    assert keys.get_key("milk").value is None
    assert json.loads(keys.dump_keys(prefix="milk")) == {"key": "milk", "value": None}
    assert keys.list_rejected_writes().writes[0].actual_instance.value == {"a": [1]}
