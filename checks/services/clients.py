"""Clients of Redis and ZooKeeper that know nothing of Hearsay, and one that writes numbers through either."""

import contextlib
import functools
import importlib
import logging
import socket
import threading
import time
from typing import Any

from lib.harness import Failure, expect, poll
from services.psql import Postgres

# All the ports that members can have. A client is given these, as it would be given all hosts.
HOSTS = 6


class Refused(Exception):
    """An error response of Redis."""


class Connection:
    """A connection to one Redis server."""

    def __init__(self, port: int, *login: str) -> None:
        with socket.create_connection(("127.0.0.1", port), timeout=10) as stream:
            self.file = stream.makefile("rwb")
        if login:
            self("AUTH", *login)

    def __call__(self, *words: object) -> Any:
        parts = [str(word).encode() for word in words]
        self.file.write(b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%s\r\n" % (len(it), it) for it in parts))
        self.file.flush()
        return self.response()

    def response(self) -> Any:
        line = self.file.readline().decode()
        if not line.endswith("\r\n"):
            raise ConnectionResetError
        kind, rest = line[0], line[1:-2]
        if kind == "-":
            raise Refused(rest)
        if kind == "*":
            return [self.response() for _ in range(int(rest))]
        if kind == "$":
            return None if rest == "-1" else self.file.read(int(rest) + 2)[:-2].decode()
        return int(rest) if kind == ":" else rest


class Redis:
    """Writes to whichever server says that it is the primary. It changes its password only when the old one fails."""

    port = 16379

    def __init__(self, password: str) -> None:
        self.passwords = [password]
        self.primary: Connection | None = None

    def connect(self, port: int) -> Connection:
        with contextlib.suppress(Refused):
            return Connection(port, self.passwords[-2 if len(self.passwords) > 1 else 0])
        return Connection(port, self.passwords[-1])

    def find_primary(self) -> Connection:
        for port in range(self.port, self.port + HOSTS):
            with contextlib.suppress(OSError, Refused):
                if (connection := self.connect(port))("ROLE")[0] == "master":
                    return connection
        raise ConnectionRefusedError

    def write(self, number: int) -> None:
        connection, self.primary = self.primary or self.find_primary(), None
        connection("SADD", "numbers", number)
        self.primary = connection

    def read(self, offset: int) -> set[int]:
        return set(map(int, self.connect(self.port + offset)("SMEMBERS", "numbers")))

    def close(self) -> None:
        self.primary = None


class ZooKeeper:
    port = 12181

    def __init__(self) -> None:
        logging.disable()
        self.client = self.connect(*range(HOSTS))
        self.client.ensure_path("/numbers")

    def connect(self, *offsets: int) -> Any:
        servers = ",".join(f"127.0.0.1:{self.port + offset}" for offset in offsets)
        retry = {"max_tries": -1, "max_delay": 0.2}
        client = importlib.import_module("kazoo.client").KazooClient(servers, connection_retry=retry)
        client.start(timeout=60)
        return client

    def write(self, number: int) -> None:
        self.client.create_async(f"/numbers/{number}").get(timeout=10)

    def read(self, offset: int) -> set[int]:
        client = self.connect(offset)
        try:
            client.sync("/numbers")
            return set(map(int, client.get_children("/numbers")))
        finally:
            client.stop()
            client.close()

    def ask(self, offset: int, word: str) -> str:
        with socket.create_connection(("127.0.0.1", self.port + offset), timeout=10) as stream:
            stream.sendall(word.encode())
            return stream.makefile().read()

    def close(self) -> None:
        self.client.stop()


class Writer(threading.Thread):
    """Writes numbers for the length of a `with`, and notes those that were acknowledged."""

    def __init__(self, store: Redis | ZooKeeper | Postgres) -> None:
        super().__init__(daemon=True)
        self.store, self.is_done = store, False
        self.acknowledged: list[int] = []
        self.last, self.pause = time.monotonic(), 0.0

    def __enter__(self) -> "Writer":
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.is_done = True
        self.join()
        self.store.close()

    def run(self) -> None:
        number = 0
        while not self.is_done:
            number += 1
            time.sleep(0.02)
            with contextlib.suppress(Exception):
                self.store.write(number)
                now = time.monotonic()
                self.pause, self.last = max(self.pause, now - self.last), now
                self.acknowledged.append(number)

    def take_pause(self) -> float:
        """Waits for another write. Returns the longest time between two since the last call."""
        count = len(self.acknowledged)
        expect(poll(lambda: len(self.acknowledged), lambda now: now > count + 1, 60) > count, "writes have stopped")
        pause, self.pause = self.pause, 0.0
        return pause

    def verify(self, offsets: list[int]) -> None:
        """Each of these members must have each acknowledged number."""
        wanted = set(self.acknowledged)
        for offset in offsets:
            if lost := wanted - poll(functools.partial(self.store.read, offset), wanted.issubset, 10):
                raise Failure(f"the member at offset {offset} lacks {len(lost)} writes, such as {min(lost)}")
