"""Uses the client that api.sh has generated from raft-node's document: api_client.py URL CA_FILE TOKEN."""

import ssl
import sys

from raft_client import AuthenticatedClient, Client
from raft_client.api.keys import get_key, run_transaction, set_key
from raft_client.api.monitoring import get_status
from raft_client.models import Compare, ConditionFailure, Error, Get, MissingKey, Operation, Put, SetRequest, Transaction

url, ca_file, token = sys.argv[1:]
settings = {"verify_ssl": ssl.create_default_context(cafile=ca_file), "timeout": 30, "raise_on_unexpected_status": True}
client = AuthenticatedClient(url, token=token, **settings)
status = get_status.sync(client=client)
assert status.leader_id == status.members[0].id, status

written = set_key.sync(client=client, body=SetRequest(key="tea/grün", value="hot"), if_none_match="*")
read = get_key.sync("tea/grün", client=client)
# The generator drops the properties beside an allOf with a single part, so the documents give it two.
assert (read.key, read.value, read.version) == ("tea/grün", "hot", written.version), read

transaction = Transaction(
    if_=[Compare(key=read.key, version=read.version)],
    then=[Operation(put=Put(key=read.key, value="cold", previous=True))],
    else_=[Operation(get=Get(prefix="tea/"))],
)
first = run_transaction.sync(client=client, body=transaction)
assert first.succeeded and first.results[0].put.previous.value == "hot", first
second = run_transaction.sync(client=client, body=transaction)
assert not second.succeeded and [item.value for item in second.results[0].get.items] == ["cold"], second

stale = set_key.sync(client=client, body=SetRequest(key=read.key, value="lost"), if_match=str(read.version))
assert isinstance(stale, ConditionFailure) and (stale.value, stale.version) == ("cold", first.version), stale
missing = get_key.sync("coffee", client=client)
assert isinstance(missing, MissingKey) and missing.key == "coffee", missing
future = get_key.sync(read.key, client=client, version=first.version + 1)
assert isinstance(future, Error) and future.code == "future", future
anonymous = get_key.sync_detailed(read.key, client=Client(url, **settings))
assert anonymous.status_code == 401 and isinstance(anonymous.parsed, Error), anonymous
