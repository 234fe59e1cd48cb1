"""A home without a module, which sends readings as fast as a provider takes them. It needs pip's msgpack."""

import contextlib
import hashlib
import secrets
from collections.abc import Iterable
from typing import Any

import msgpack  # type: ignore[import-not-found]

from home.mqtt_client import Client, publication
from home.scene import Module
from lib.harness import Failure, expect
from provider.roles import add_home


def pack(readings: Iterable[tuple[str, str, int, float]]) -> bytes:
    return bytes(msgpack.packb(list(readings)))


class Uploader:
    def __init__(self, provider: Module, name: str) -> None:
        self.name, self.key, self.position = name, secrets.token_hex(20), 0
        client = Client(provider.port("mqtt"), add_home(provider, name)["password"], name, name)
        self.client = provider.scene.enter_context(contextlib.closing(client))
        client.subscribe(f"hearsay/{name}/down")
        keys = {hashlib.sha256(self.key.encode()).hexdigest(): {"name": "owner", "role": "owner"}}
        live = {"boot": "b", "n": 1, "ticks": 0, "version": 1, "connected": True, "writable": True, "full": True}
        live |= {"level": 3, "catalog": 0, "settings": {"version": 1, "labels": {}, "rules": {}, "keys": keys}}
        response = self.exchange("live", msgpack.packb(live))
        expect("error" not in response, f"{name} joins: {response}")

    def exchange(self, topic: str, payload: bytes) -> Any:
        self.client.socket.sendall(publication(f"hearsay/{self.name}/{topic}", payload))
        for message in self.client.messages(60):
            if (down := msgpack.unpackb(message.payload)).keys() & {"seen", "stored", "error"}:
                return down
        raise Failure(f"{self.name} got no response")

    def offer(self, readings: bytes, count: int) -> str:
        """Sends packed readings. Returns the reason if they are not stored."""
        head = msgpack.packb({"journal": "1", "after": self.position, "last": self.position + count, "readings": None})
        down = self.exchange("readings", head[:-1] + readings)
        if down.get("stored", {}).get("last") != self.position + count:
            return str(down.get("error", down))
        self.position += count
        return ""

    def send(self, readings: bytes, count: int) -> None:
        expect(not (reason := self.offer(readings, count)), f"the readings of {self.name}: {reason}")
