"""Two clients of etcd's v3 API with one interface. Messages are dicts in the form of the JSON gateway, but with real bytes."""

import base64
import http.client
import json
import queue
import ssl

import grpc
from aetcd.rpc import kv_pb2, rpc_pb2
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory
from processes import TIMEOUT

BYTES = {"key", "range_end", "value", "keys", "blob"}
METHODS = {
    "kv/range": "KV.Range",
    "kv/put": "KV.Put",
    "kv/deleterange": "KV.DeleteRange",
    "kv/txn": "KV.Txn",
    "kv/compaction": "KV.Compact",
    "watch": "Watch.Watch",
    "lease/grant": "Lease.LeaseGrant",
    "lease/revoke": "Lease.LeaseRevoke",
    "lease/keepalive": "Lease.LeaseKeepAlive",
    "lease/timetolive": "Lease.LeaseTimeToLive",
    "lease/leases": "Lease.LeaseLeases",
    "cluster/member/list": "Cluster.MemberList",
    "cluster/member/remove": "Cluster.MemberRemove",
    "cluster/member/add": "Cluster.MemberAdd",
    "cluster/member/promote": "Cluster.MemberPromote",
    "cluster/member/update": "Cluster.MemberUpdate",
    "maintenance/status": "Maintenance.Status",
    "maintenance/alarm": "Maintenance.Alarm",
    "maintenance/hash": "Maintenance.Hash",
    "maintenance/hashkv": "Maintenance.HashKV",
    "maintenance/defragment": "Maintenance.Defragment",
    "maintenance/snapshot": "Maintenance.Snapshot",
    "maintenance/transfer-leadership": "Maintenance.MoveLeader",
    "auth/authenticate": "Auth.Authenticate",
    "auth/status": "Auth.AuthStatus",
    "auth/enable": "Auth.AuthEnable",
    "auth/disable": "Auth.AuthDisable",
    "auth/user/add": "Auth.UserAdd",
    "auth/user/get": "Auth.UserGet",
    "auth/user/list": "Auth.UserList",
    "auth/user/delete": "Auth.UserDelete",
    "auth/user/changepw": "Auth.UserChangePassword",
    "auth/user/grant": "Auth.UserGrantRole",
    "auth/user/revoke": "Auth.UserRevokeRole",
    "auth/role/add": "Auth.RoleAdd",
    "auth/role/get": "Auth.RoleGet",
    "auth/role/list": "Auth.RoleList",
    "auth/role/delete": "Auth.RoleDelete",
    "auth/role/grant": "Auth.RoleGrantPermission",
    "auth/role/revoke": "Auth.RoleRevokePermission",
}
# aetcd has no definitions of Lock and Election. These are the fields of each request and response, in the order of their numbers.
LOCK_METHODS = {
    "lock/lock": ("name lease", "header key"),
    "lock/unlock": ("key", "header"),
    "election/campaign": ("name lease value", "header leader"),
    "election/proclaim": ("leader value", "header"),
    "election/leader": ("name", "header kv"),
    "election/observe": ("name", "header kv"),
    "election/resign": ("leader", "header"),
}


def define_lock_messages():
    imports = [rpc_pb2.DESCRIPTOR.name, kv_pb2.DESCRIPTOR.name]
    file = descriptor_pb2.FileDescriptorProto(name="locks.proto", syntax="proto3", dependency=imports)
    nested = {"header": ".etcdserverpb.ResponseHeader", "kv": ".mvccpb.KeyValue", "leader": ".name_key_rev_lease"}
    for fields in {"name key rev lease"}.union(*LOCK_METHODS.values()):
        message = file.message_type.add(name=fields.replace(" ", "_"))
        for number, name in enumerate(fields.split(), 1):
            kind = "TYPE_MESSAGE" if name in nested else "TYPE_INT64" if name in ("lease", "rev") else "TYPE_BYTES"
            message.field.add(name=name, number=number, type=kind, type_name=nested.get(name))
    return descriptor_pool.Default().AddSerializedFile(file.SerializeToString()).message_types_by_name


LOCK_MESSAGES = define_lock_messages()


def grpc_method(path):
    """Returns the path in gRPC, and the classes of the request and the response."""
    if path in LOCK_METHODS:
        service, name = path.split("/")
        route = f"/v3{service}pb.{service.title()}/{name.title()}"
        types = [LOCK_MESSAGES[fields.replace(" ", "_")] for fields in LOCK_METHODS[path]]
    else:
        service, name = METHODS[path].split(".")
        method = rpc_pb2.DESCRIPTOR.services_by_name[service].methods_by_name[name]
        route, types = f"/etcdserverpb.{service}/{name}", [method.input_type, method.output_type]
    return route, *map(message_factory.GetMessageClass, types)


def to_json(message):
    return json.dumps(message, default=lambda data: base64.b64encode(data).decode())


def with_bytes(item, name=""):
    if isinstance(item, dict):
        return {field: with_bytes(value, field) for field, value in item.items()}
    if isinstance(item, list):
        return [with_bytes(value, name) for value in item]
    return base64.b64decode(item) if name in BYTES else item


class Client:
    """`call` returns the response, or a dict with `code` and `message`. With `ca`, it uses TLS; `identity` is a certificate and its key."""

    def call(self, path, request):
        if path in ("watch", "lease/keepalive", "election/observe", "maintenance/snapshot"):
            with self.open(path, request) as stream:
                return stream.read()
        return self.unary(path, request)

    def ok(self, path, **request):
        response = self.call(path, request)
        assert "code" not in response, f"{path}: {response}"
        return response

    def put(self, key, value=b"", **options):
        return int(self.ok("kv/put", key=key, value=value, **options)["header"]["revision"])

    def grant(self, ttl=600, **options):
        return self.ok("lease/grant", TTL=ttl, **options)["ID"]

    def items(self, **options):
        """Returns the value and the lease of each key."""
        kvs = self.ok("kv/range", **{"key": b"\0", "range_end": b"\0", **options}).get("kvs", [])
        return {kv["key"]: (kv.get("value", b""), kv.get("lease")) for kv in kvs}


class Stream:
    """An open call. Only gRPC can `send` further requests."""

    def __init__(self, read, close, send=None):
        self.read, self.close, self.send = read, close, send

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()


class Gateway(Client):
    def __init__(self, addr, ca=None, identity=(), token=None):
        self.addr, self.idle, self.headers = addr, [], {"authorization": token} if token else {}
        self.tls = ca and ssl.create_default_context(cafile=ca)
        if identity:
            self.tls.load_cert_chain(*identity)

    def connect(self):
        if self.tls:
            return http.client.HTTPSConnection(self.addr, timeout=TIMEOUT, context=self.tls)
        return http.client.HTTPConnection(self.addr, timeout=TIMEOUT)

    @staticmethod
    def messages(connection):
        with connection.getresponse() as response:
            for message in map(json.loads, response):
                if isinstance(error := message.get("error"), dict):
                    yield {"code": error["grpc_code"], "message": error["message"]}
                elif response.status != 200:
                    yield {"code": message.get("code"), "message": message.get("message"), "status": response.status}
                else:
                    yield with_bytes(message.get("result", message))

    def open(self, path, request):
        connection = self.connect()
        connection.request("POST", "/v3/" + path, to_json(request), self.headers)
        return Stream(self.messages(connection).__next__, connection.close)

    def unary(self, path, request):
        try:
            connection = self.idle.pop()
        except IndexError:
            connection = self.connect()
        connection.request("POST", "/v3/" + path, to_json(request), self.headers)
        (response,) = self.messages(connection)
        self.idle.append(connection)
        return response


class Grpc(Client):
    def __init__(self, addr, ca=None, identity=(), token=None):
        self.options = {"metadata": [("token", token)] if token else [], "timeout": TIMEOUT}
        options = [("grpc.max_receive_message_length", -1), ("grpc.use_local_subchannel_pool", 1)]
        if ca:
            credentials = grpc.ssl_channel_credentials(*(file.read_bytes() for file in (ca, *reversed(identity))))
            self.channel = grpc.secure_channel(addr, credentials, options)
        else:
            self.channel = grpc.insecure_channel(addr, options)

    def method(self, kind, path):
        route, request, response = grpc_method(path)
        return kind(route, lambda message: json_format.Parse(to_json(message), request()).SerializeToString(), response.FromString)

    @staticmethod
    def result(receive):
        try:
            return with_bytes(json_format.MessageToDict(receive(), preserving_proto_field_name=True))
        except grpc.RpcError as error:
            return {"code": error.code().value[0], "message": error.details()}

    def open(self, path, request):
        requests = queue.SimpleQueue()
        requests.put(request)
        if path not in ("watch", "lease/keepalive"):
            requests.put(None)
        call = self.method(self.channel.stream_stream, path)(iter(requests.get, None), **self.options)
        return Stream(lambda: self.result(call.next), lambda: (call.cancel(), requests.put(None)), requests.put)

    def unary(self, path, request):
        return self.result(lambda: self.method(self.channel.unary_unary, path)(request, **self.options))
