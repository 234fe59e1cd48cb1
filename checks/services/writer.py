#!/usr/bin/env python3
"""Writes numbers to ZooKeeper, Redis or PostgreSQL until a file appears. Each server must then have those that were
acknowledged."""

import argparse
import functools
import importlib
import logging
import os
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from lib.harness import poll
from services.psql import Postgres


class ZooKeeper:
    def __init__(self, servers: list[str]) -> None:
        self.client = self.connect(",".join(servers))
        self.client.ensure_path("/numbers")

    @staticmethod
    def connect(servers: str) -> Any:
        retry = {"max_tries": -1, "max_delay": 0.5}
        client = importlib.import_module("kazoo.client").KazooClient(servers, connection_retry=retry)
        client.start(timeout=60)
        return client

    def write(self, number: int) -> None:
        self.client.create_async(f"/numbers/{number}").get(timeout=10)

    def read(self, server: str) -> set[int]:
        client = self.connect(server)
        client.sync("/numbers")
        return set(map(int, client.get_children("/numbers")))


class Redis:
    def __init__(self, servers: list[str]) -> None:
        self.primary = servers[0]

    @staticmethod
    def call(server: str, *words: str) -> list[str]:
        host, port = server.rsplit(":", 1)
        environment = {**os.environ, "REDISCLI_AUTH": os.environ["REDIS_PASSWORD"]}
        command = ["redis-cli", "-e", "-h", host, "-p", port, *words]
        return subprocess.run(command, env=environment, check=True, capture_output=True, text=True).stdout.split()

    def write(self, number: int) -> None:
        if self.call(self.primary, "sadd", "numbers", str(number)) != ["1"]:
            raise ConnectionError("not acknowledged")

    def read(self, server: str) -> set[int]:
        return set(map(int, self.call(server, "smembers", "numbers")))


def connect(kind: str, servers: list[str]) -> ZooKeeper | Redis | Postgres:
    if kind == "postgres":
        return Postgres(servers, os.environ["POSTGRES_PASSWORD"])
    return ZooKeeper(servers) if kind == "zookeeper" else Redis(servers)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--until", type=Path, required=True, metavar="FILE")
    parser.add_argument("--every", type=float, default=0.02, metavar="SECONDS")
    parser.add_argument("--ledger", type=Path, metavar="FILE", help="keeps the acknowledged numbers for later runs")
    parser.add_argument("kind", choices=["zookeeper", "redis", "postgres"])
    parser.add_argument("servers", nargs="+", metavar="ADDRESS:PORT", help="Redis's primary comes first")
    arguments = parser.parse_args()
    logging.disable()

    ledger = arguments.ledger
    earlier = set(map(int, ledger.read_text().split())) if ledger and ledger.exists() else set()
    first = max(earlier, default=-1) + 1
    store = connect(arguments.kind, arguments.servers)
    store.write(first)
    print("writing", flush=True)

    # The last write must be an acknowledged one, or a pause at the end would not count.
    acknowledged, number, last, pause = {first}, first, time.monotonic(), 0.0
    while not (arguments.until.exists() and (number in acknowledged or time.monotonic() - last > 60)):
        number += 1
        time.sleep(arguments.every)
        try:
            store.write(number)
        except Exception:
            continue
        acknowledged.add(number)
        pause, last = max(pause, time.monotonic() - last), time.monotonic()

    attempts = number - first + 1
    if len(acknowledged) < 20 or number not in acknowledged:
        sys.exit(f"only {len(acknowledged)} of {attempts} writes were acknowledged")

    # Replicas apply the last writes a moment after the acknowledgement.
    wanted = earlier | acknowledged
    for server in arguments.servers:
        if lost := wanted - poll(functools.partial(store.read, server), wanted.issubset, 10):
            sys.exit(f"{server} lacks {len(lost)} acknowledged writes, such as {min(lost)}")

    if ledger:
        ledger.write_text(" ".join(map(str, wanted)))
    print(f"{len(acknowledged)} of {attempts} writes acknowledged, none lost; longest pause {pause:.1f} s")


if __name__ == "__main__":
    main()
