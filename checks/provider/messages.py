#!/usr/bin/env python3
"""Checks the traffic between a provider's roles against the AsyncAPI file that it serves."""
# programs: hearsay-home
# needs: deb:initdb=postgresql deb:nats-server deb:influxd=influxdb conda:valkey-server
# needs: pip:jsonschema,msgpack isolated
# minutes: 1

import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import jsonschema  # type: ignore[import-untyped]
import msgpack  # type: ignore[import-not-found]

from lib.harness import Scene, equal, main, until
from provider.roles import PATIENCE, Home, Provider, is_healthy


def capture(connection: socket.socket) -> Iterator[tuple[str, bytes]]:
    """Yields the subject and the payload of each message, until the connection is shut down."""
    with connection.makefile("rb") as lines:
        for line in lines:
            words = line.split()
            if words[0] == b"PING":
                connection.sendall(b"PONG\r\n")
            elif words[0] == b"MSG":
                yield words[1].decode(), lines.read(int(words[-1]) + 2)[:-2]


def closed(schema: Any) -> Any:
    """Forbids the fields that a schema does not describe."""
    if isinstance(schema, list):
        return [closed(item) for item in schema]
    if not isinstance(schema, dict):
        return schema
    limit = {"additionalProperties": False} if schema.get("type") == "object" and "properties" in schema else {}
    return limit | {key: closed(value) for key, value in schema.items()}


def cause_traffic(provider: Provider) -> None:
    home = Home(provider, "first", "default")
    home.recovers()
    provider.gateway.call("PATCH", "/api/devices/plug", {"room": "Hall"}, key=home.module.key)
    until(lambda: home.module.get("/api/devices/plug")["room"], "Hall", "the room at the module", PATIENCE)
    equal(home.remote("/api/place", "PUT", {"zone": "UTC"})[0], 200, "the status of an extended setting")
    equal(home.remote("/api/status/rules"), (200, {}), "the module's answer")
    provider.valkey.flush()
    home.recovers()
    provider.flags += ["--site", "far"]
    provider.add("commander", "far")
    is_healthy(provider.replicas["far"])
    provider.gateway.call("DELETE", "/api/homes/first", status=204)


def nats(scene: Scene) -> None:
    """messages on every NATS subject fit the AsyncAPI file"""
    provider = Provider(scene)
    with socket.create_connection(("127.0.0.1", provider.nats.port)) as connection, ThreadPoolExecutor() as pool:
        connection.sendall(b'CONNECT {"verbose":false}\r\nSUB > 1\r\n')
        captured = pool.submit(list, capture(connection))
        try:
            cause_traffic(provider)
        finally:
            connection.shutdown(socket.SHUT_RDWR)
    document = provider.gateway.get("/api/asyncapi.json")
    channels = {it["address"]: it for name, it in document["channels"].items() if name.startswith("nats")}
    seen = set()
    for subject, payload in captured.result():
        pattern = subject.replace("probe._", "probe.first").replace(".first", ".{home}").replace(".far", ".{site}")
        address = None if subject.startswith("_INBOX.") else pattern
        (name,) = channels[address]["messages"]
        schema = {**document["components"]["messages"][name]["payload"], "components": closed(document["components"])}
        jsonschema.Draft7Validator(schema).validate(msgpack.unpackb(payload))
        seen.add(address)
    equal(seen, set(channels), "the channels with messages")


if __name__ == "__main__":
    main(nats)
