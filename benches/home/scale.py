#!/usr/bin/env python3
"""Measures one provider process with `hearsay-home load`. It prints figures, and fails after a loss or an error.

Simulated homes of 100 points connect with TLS on loopback. They get commands, except while CPU time is measured. The
peak memory includes the deletion of the homes, which rewrites the database in memory. For comparison, each store also
gets prepared batches alone, over one connection.
"""
# programs: hearsay-home
# needs: deb:initdb=postgresql deb:nats-server deb:influxd=influxdb isolated
# minutes: 20

import contextlib
import http.client
import itertools
import json
import sqlite3
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from typing import Any

from lib.harness import Scene, equal, free_port, main, run
from provider.engines import DurablePostgres, Influx

SECONDS, RUNS = 10, 3
HOMES, SENSORS, BATCH, BATCHES = 100, 99, 5000, 100
TABLE = """CREATE TABLE {} (
    series BIGINT NOT NULL, at BIGINT NOT NULL, flag BIGINT, number DOUBLE PRECISION, text TEXT,
    PRIMARY KEY (series, at)
)"""


names = (f"run{number}" for number in itertools.count())


def spread(values: list[float], form: str) -> str:
    return f"{statistics.median(values):{form}} ({min(values):{form}} to {max(values):{form}})"


def measure(scene: Scene, homes: int, rate: int, commands: int, *flags: str) -> dict[str, Any]:
    """Returns the report of a run over TLS, with the provider's CPU time during it and its peak memory."""
    name = next(names)
    data, mqtt = scene.folder / name, f"127.0.0.1:{free_port()}"
    listeners = ["--http=127.0.0.1:0", "--grpc=127.0.0.1:0", f"--mqtt={mqtt}", f"--uplink=mqtts://{mqtt}"]
    provider = scene.spawn(name, scene.program, "provider", "--data", data, *listeners, *flags)
    url, key = json.loads(provider.line())["http"], (data / "operator-key").read_text().strip()
    command = [str(scene.program), "load", url, f"--key={key}", f"--homes={homes}", f"--rate={rate}"]
    command += [f"--commands={commands}", f"--seconds={SECONDS}", "--json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as load:
        assert load.stdout and load.stderr
        # The first two lines mark the start and the end of the run.
        log = [(line, provider.cpu_seconds()) for line in load.stderr]
        output = load.stdout.read()
    equal(load.returncode, 0, f"exit code of load, after {output} {log}")
    report: dict[str, Any] = json.loads(output)
    report |= {"cpu": log[1][1] - log[0][1], "memory": provider.memory("VmHWM")}
    provider.stop()
    return report


def size(scene: Scene) -> None:
    """homes of 100 points with one reading a second each, on SQLite"""
    for homes in (100, 1000):
        # Commands would weigh more among fewer homes.
        costs = [measure(scene, homes, homes, 0)["cpu"] / SECONDS / homes * 1000 for _ in range(RUNS)]
        reports = [measure(scene, homes, homes, 20) for _ in range(RUNS)]
        memory, latency = (spread([it[field] for it in reports], ".0f") for field in ("memory", "command_p99_ms"))
        print(f"{homes} homes: {spread(costs, '.2f')} CPU ms per home and second; with commands: ", end="")
        print(f"peak {memory} MiB, p99 {latency} ms", flush=True)


def batches() -> Iterator[list[tuple[int, int]]]:
    """Yields series and time of readings, in the order in which the simulated homes send them."""
    for batch in range(BATCHES):
        first = batch // HOMES * BATCH
        yield [(batch % HOMES * SENSORS + at % SENSORS, at) for at in range(first, first + BATCH)]


def compare(scene: Scene, name: str, write_all: Callable[[str], object], *flags: str) -> None:
    """Measures a store alone, which gets the name of a new table, and the provider in turns."""
    own, ours = [], []
    for _ in range(RUNS):
        start = time.monotonic()
        write_all(next(names))
        own.append(BATCH * BATCHES / (time.monotonic() - start))
        ours.append(measure(scene, HOMES, 0, 20, *flags)["stored_per_second"])
    ratios = spread([a / b for a, b in zip(ours, own, strict=True)], ".2f")
    print(f"{name}: {spread(ours, '.0f')} readings a second; alone {spread(own, '.0f')}; ratio {ratios}", flush=True)


def sqlite(scene: Scene) -> None:
    """ingest beside SQLite's own rate"""
    rows = list(batches())
    with contextlib.closing(sqlite3.connect(scene.folder / "own.db")) as database:
        database.executescript("PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL")

        def write_all(table: str) -> None:
            database.execute(f"{TABLE.format(table)} WITHOUT ROWID")
            for batch in rows:
                with database:
                    database.executemany(f"INSERT INTO {table} VALUES (?1, ?2, NULL, ?2, NULL)", batch)

        compare(scene, "SQLite", write_all)


def postgres(scene: Scene) -> None:
    """ingest beside PostgreSQL's own rate with COPY"""
    url, script = DurablePostgres(scene).url, scene.folder / "own.sql"
    copies = ("".join(f"{series}\t{at}\t{at}\n" for series, at in batch) for batch in batches())
    script.write_text("".join(f"COPY own (series, at, number) FROM stdin;\n{it}\\.\n" for it in copies))

    def write_all(table: str) -> None:
        create, rename = TABLE.format("own"), f"ALTER TABLE own RENAME TO {table}"
        run("psql", url, "-qvON_ERROR_STOP=1", "-c", create, "-f", script, "-c", rename)

    compare(scene, "PostgreSQL", write_all, "--database", url)


def influx(scene: Scene) -> None:
    """ingest beside InfluxDB's own rate"""
    engine = Influx(scene)
    bodies = ["".join(f"own,series={series} number={at} {at}\n" for series, at in batch) for batch in batches()]
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", engine.port, timeout=60)) as connection:

        def post(path: str, body: str, status: int) -> None:
            connection.request("POST", path, body)
            with connection.getresponse() as response:
                equal(response.status, status, f"the status of {path}: {response.read()!r}")

        def write_all(database: str) -> None:
            post(f"/query?q=CREATE+DATABASE+{database}", "", 200)
            for body in bodies:
                post(f"/write?db={database}&precision=ms", body, 204)

        compare(scene, "InfluxDB", write_all, f"--series=default={engine.url}")


if __name__ == "__main__":
    main(size, sqlite, postgres, influx)
