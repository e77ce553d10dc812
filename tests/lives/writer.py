"""Writes new keys to the running members throughout a life, and records the acknowledged writes."""

import contextlib
import itertools
import random
import threading
import time
from collections.abc import Iterator

from client import Client

INTERVAL = 0.05


class Writer:
    def __init__(self, client: Client) -> None:
        self._client = client
        self._numbers = itertools.count()
        self._places: set[int] = set()
        self._acknowledged: list[str] = []
        self._writing = threading.Lock()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def new_key(self) -> str:
        return f"key/{next(self._numbers)}"

    def record(self, key: str) -> None:
        self._acknowledged.append(key)

    def acknowledged(self) -> list[str]:
        assert self._thread.is_alive(), "the writer has failed"
        return self._acknowledged.copy()

    def write(self, place: int) -> bool:
        key = self.new_key()
        if is_acknowledged := self._client.put(place, key):
            self.record(key)
        return is_acknowledged

    def include(self, place: int) -> None:
        self._places = self._places | {place}

    def exclude(self, place: int) -> None:
        """Waits for the write in flight, which must not reach the next process at this place."""
        with self._writing:
            self._places = self._places - {place}

    @contextlib.contextmanager
    def rolling_back(self, kept: list[str]) -> Iterator[None]:
        """Pauses the writes for a runbook that may lose all but the `kept` ones."""
        with self._writing:
            yield
            self._acknowledged = kept.copy()

    def _run(self) -> None:
        while True:
            time.sleep(INTERVAL)
            with self._writing:
                if places := list(self._places):
                    self.write(random.choice(places))
