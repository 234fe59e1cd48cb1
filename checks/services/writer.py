#!/usr/bin/env python3
"""Writes numbers to ZooKeeper or Redis until a file appears. Then each server must have each acknowledged number."""

import argparse
import importlib
import logging
import os
import subprocess
import sys
import time
from pathlib import Path
from typing import Any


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
        time.sleep(1)
        return set(map(int, self.call(server, "smembers", "numbers")))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--until", type=Path, required=True, metavar="FILE")
    parser.add_argument("kind", choices=["zookeeper", "redis"])
    parser.add_argument("servers", nargs="+", metavar="ADDRESS:PORT", help="Redis's primary comes first")
    arguments = parser.parse_args()
    logging.disable()
    store = ZooKeeper(arguments.servers) if arguments.kind == "zookeeper" else Redis(arguments.servers)
    store.write(0)
    print("writing", flush=True)
    acknowledged, number, last, pause = {0}, 0, time.monotonic(), 0.0
    while not arguments.until.exists():
        number += 1
        time.sleep(0.02)
        try:
            store.write(number)
        except Exception:
            continue
        acknowledged.add(number)
        pause, last = max(pause, time.monotonic() - last), time.monotonic()
    for server in arguments.servers:
        if lost := acknowledged - store.read(server):
            sys.exit(f"{server} lacks {len(lost)} acknowledged writes, such as {min(lost)}")
    if len(acknowledged) < 20 or time.monotonic() - last > 60:
        sys.exit(f"only {len(acknowledged)} of {number} writes were acknowledged")
    print(f"{len(acknowledged)} of {number + 1} writes acknowledged, none lost; longest pause {pause:.1f} s")


if __name__ == "__main__":
    main()
