"""An HTTP client for the client ports of both programs."""

import contextlib
import functools
import http.client
import json
import shlex
import socket
import ssl
from typing import Any, NamedTuple
from urllib.parse import urlencode

import credentials
from model import Setup

# The deadline of each condition, which must suffice for a debug build on a busy machine.
PATIENCE = 30


class Response(NamedTuple):
    status: int  # 0 without a response
    body: bytes

    @property
    def ok(self) -> bool:
        return self.status == 200

    def json(self) -> Any:
        return json.loads(self.body)


class Client:
    def __init__(self, setup: Setup) -> None:
        self.setup = setup
        self.last_failures: dict[int, Response] = {}

    @functools.cached_property
    def tls(self) -> ssl.SSLContext | None:
        return credentials.tls_context(self.setup)

    def connect(self, place: int) -> http.client.HTTPConnection:
        if self.tls:
            return http.client.HTTPSConnection(self.setup.client_addr(place), timeout=PATIENCE, context=self.tls)
        return http.client.HTTPConnection(self.setup.client_addr(place), timeout=PATIENCE)

    def is_listening(self, place: int) -> bool:
        host, port = self.setup.client_addr(place).split(":")
        with contextlib.suppress(OSError), socket.create_connection((host, int(port))):
            return True
        return False

    def call(self, place: int, path: str, body: object = None) -> Response:
        """Sends a GET, or a POST if there is a body."""
        with contextlib.closing(self.connect(place)) as connection:
            try:
                connection.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body))
                received = connection.getresponse()
                response = Response(received.status, received.read())
            except (OSError, http.client.HTTPException) as error:
                response = Response(0, repr(error).encode())
        if response.ok:
            self.last_failures.pop(place, None)
        else:
            self.last_failures[place] = response
        return response

    def show(self, place: int, path: str, body: object = None, *options: str) -> None:
        """Prints a request as a command."""
        files = [word for option, file in credentials.client_files(self.setup).items() for word in (f"--{option}", file)]
        data = [] if body is None else ["-d", json.dumps(body)]
        print(shlex.join(["curl", *files, *data, *options, self.setup.client_url(place) + path]))

    def get(self, place: int, path: str) -> Any:
        """Returns the JSON, or None after a failure."""
        response = self.call(place, path)
        return response.json() if response.ok else None

    def put(self, place: int, key: str) -> bool:
        """Returns true if the write is acknowledged. The value equals the key."""
        return self.call(place, "/kv?timeout=1s", {"key": key, "value": key}).ok

    def items(self, place: int) -> dict[str, str] | None:
        """Returns the whole store, or None after a failure."""
        items: dict[str, str] = {}
        query: dict[str, str] = {}
        while page := self.get(place, f"/kv?{urlencode(query)}"):
            items |= {item["key"]: item["value"] for item in page["items"]}
            if not page["more"]:
                return items
            query = {"after": page["next"]}
        return None

    def served_certificate(self, place: int) -> bytes | None:
        with contextlib.closing(self.connect(place)) as connection:
            connection.connect()
            assert isinstance(connection.sock, ssl.SSLSocket)
            return connection.sock.getpeercert(binary_form=True)
