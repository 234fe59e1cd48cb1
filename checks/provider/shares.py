#!/usr/bin/env python3
"""Checks that one home cannot take the disk, the streams or InfluxDB's tags from its neighbours."""
# programs: hearsay-home
# needs: deb:initdb=postgresql deb:influxd=influxdb conda:grpcurl pip:jsonschema,msgpack namespaces isolated
# minutes: 3

import contextlib
import time
from collections import Counter

from home.disk import small_disk
from home.grpc import RESOURCE_EXHAUSTED, Caller, receive
from home.scene import DAY, MIB
from lib.harness import Failure, Scene, equal, expect, main
from provider.engines import Influx, Postgres
from provider.roles import Home, Single, names
from provider.uploader import Uploader, pack


def fill(provider: Single, flag: str) -> Home:
    """Floods until a flag stops it. Returns a neighbour, which can still command and revoke."""
    home, noisy = Home(provider, "quiet", "default"), Uploader(provider, "noisy")
    start = home.start - DAY
    for first in range(start, start + 5_000_000, 5000):
        if reason := noisy.offer(pack(("d", f"p{at % 10}", at, at + 0.5) for at in range(first, first + 5000)), 5000):
            break
    else:
        raise Failure("the flood was not stopped")
    expect(flag in reason and noisy.position, f"the refusal after {noisy.position} readings: {reason}")
    provider.reported("disk")
    # Together they write more than the reserve of a small disk into SQLite's log.
    for number in range(300):
        key = provider.call("POST", "/api/keys", {"name": f"k{number}", "role": "member"}, 201, home.module.key)["key"]
        provider.call("DELETE", f"/api/keys/k{number}", None, 204, home.module.key)
    provider.call("GET", "/api/session", None, 401, key)
    home.obeys()
    provider.get("/health")
    return home


def disk(scene: Scene) -> None:
    """a flood leaves the reserve of a small disk, and its deletion makes room; a full disk fails /health"""
    folder = small_disk(scene, 40 * MIB)
    (folder / "data").mkdir()
    (scene.folder / "provider").symlink_to(folder / "data")
    provider = Single(scene)
    home = fill(provider, "--disk-reserve")
    provider.call("DELETE", "/api/homes/noisy", None, 204)
    home.recovers()
    with contextlib.suppress(OSError):
        (folder / "ballast").write_bytes(bytes(40 * MIB))
    names(provider, "/health", "", "disk")
    (folder / "ballast").unlink()
    home.recovers()


def postgres(scene: Scene) -> None:
    """PostgreSQL takes readings up to a size, and the rest after that is raised"""
    provider = Single(scene, "--database", Postgres(scene).url, "--max-database-size=15")
    home = fill(provider, "--max-database-size")
    provider.process.stop()
    provider.command_line.remove("--max-database-size=15")
    provider.start()
    home.recovers()


class SmallInflux(Influx):
    def prepare(self) -> list[object]:
        return ["env", "INFLUXDB_DATA_MAX_VALUES_PER_TAG=40", *super().prepare()]


def tags(scene: Scene) -> None:
    """a home with ever new devices stops at its quota, and a neighbour's new device is stored"""
    provider = Single(scene, f"--series=default={SmallInflux(scene).url}", "--quota-points=20")
    noisy, now = Uploader(provider, "noisy"), int(time.time() * 1000)
    reasons = [noisy.offer(pack([(f"d{number}", "p", now, 1.5)]), 1) for number in range(60)]
    expect(not any(reasons[:20]) and all("--quota-points" in it for it in reasons[20:]), f"the responses: {reasons}")
    Home(provider, "quiet", "default").recovers()
    provider.call("DELETE", "/api/homes/noisy/history?device=d0", None, 204)
    noisy.send(pack([("d20", "p", now, 1.5)]), 1)


def streams(scene: Scene) -> None:
    """beyond 2,048 streams, further ones are refused and other requests go on"""
    provider, statuses = Single(scene), Counter[int]()
    home = Home(provider, "quiet", "default")
    for key in [Uploader(provider, f"h{number}").key for number in range(66)]:
        for _ in range(32):
            connection = scene.enter_context(contextlib.closing(provider.send("GET", "/api/stream", key=key)))
            statuses[connection.getresponse().status] += 1
    equal(statuses, {200: 2048, 429: 64}, "the statuses")
    provider.reported("all_streams")
    provider.get("/health")
    equal(receive(Caller(provider, home.module.key).stream("Watch"))["id"], "plug", "a stream over gRPC")
    home.obeys()
    provider.process.stop()


def grpc_streams(scene: Scene) -> None:
    """--max-streams also counts the streams of gRPC"""
    provider = Single(scene, "--max-streams=1")
    caller = Caller(provider, Home(provider, "quiet", "default").module.key)
    equal(receive(caller.stream("Watch"))["id"], "plug", "the first stream")
    caller.fails(RESOURCE_EXHAUSTED, "Watch")


if __name__ == "__main__":
    main(disk, postgres, tags, streams, grpc_streams)
