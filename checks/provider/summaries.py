#!/usr/bin/env python3
"""Checks hourly summaries and consumption in SQLite, PostgreSQL and InfluxDB against those of the module."""
# programs: hearsay-home
# needs: deb:initdb=postgresql deb:influxd=influxdb isolated
# minutes: 2

import contextlib
import random
import sqlite3
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any

from home.scene import DAY, ENERGY, HOUR, POWER, Household, Module, query
from lib.harness import Scene, equal, expect, main, run, until
from provider.deletion import ROWS, database, rows
from provider.engines import Influx, Postgres
from provider.roles import PATIENCE, Home, Single

DAYS = 5
ONLY_SUMMARIES = ["--keep=1s", "--keep-summaries=1y"]
Readings = Sequence[tuple[int, float]]


class CappedInflux(Influx):
    def prepare(self) -> list[object]:
        return ["env", "INFLUXDB_HTTP_MAX_ROW_LIMIT=50", *super().prepare()]


def counter(times: range, steps_back: bool) -> Readings:
    """Returns the readings of a counter with resets and jitter. Their sums are exact."""
    chance, readings, level, offset = random.Random(1), [], 100.0, 0
    for at in times:
        if steps_back and chance.random() < 0.001:
            level, offset = level + 1, offset + 2 * HOUR + 1
        else:
            level = 1 if chance.random() < 0.005 else level + chance.randrange(-1, 9) / 8
        readings.append((at - offset, level))
    return readings


def upload(home: Home, readings: Readings, statement: str = "") -> None:
    """Restarts a module after a statement and with further readings, and waits until the provider has them all."""
    home.module.process.stop()
    with contextlib.closing(sqlite3.connect(home.module.data / "home.db")) as file, file:
        file.execute(statement)
        insert = f"INSERT INTO readings (point, at, value) SELECT id, ?, ? * 1.0 FROM points WHERE point = '{POWER}'"
        file.executemany(insert, readings)
    home.module.start()
    until(partial(home.module.metric, "uplink_backlog"), 0, f"the backlog of {home.name}", PATIENCE)


class Stores:
    """A provider with a home in each kind of store. Each home's history starts some days ago."""

    def __init__(self, scene: Scene) -> None:
        self.postgres, self.influx = Postgres(scene), CappedInflux(scene)
        self.provider = Single(scene, "--series", f"us={self.postgres.url}", "--series", f"eu={self.influx.url}")
        self.homes = [Home(self.provider, region, region) for region in ("default", "us", "eu")]
        self.start = self.homes[0].start // HOUR * HOUR - DAYS * DAY

    def restart(self, *flags: str) -> None:
        self.provider.process.kill()
        self.provider.command_line = [it for it in self.provider.command_line if not str(it).startswith("--keep")]
        self.provider.command_line += flags
        self.provider.start()

    def remains(self) -> list[int]:
        sqlite = query(self.provider.data / "provider.db", ROWS)
        return [sqlite, rows(self.postgres.url), self.influx.series().count("home=")]


def history(home: Home, start: int, **more: int) -> Any:
    return home.gateway.call("GET", home.history_path(POWER, **{"from": start}, **more), key=home.module.key)


def consumption_path(start: int, zone: str) -> str:
    return f"/api/consumption?device=plug&point={POWER}&zone={zone}&from={start}&to={start + DAYS * DAY}"


def compare(home: Home, start: int, has_readings: bool, has_checked_counting: bool = True) -> None:
    for zone in ("UTC", "Asia/Kathmandu"):
        periods = home.equal_page(consumption_path(start, zone) + "&counting=plain")["periods"]
        expect(any(period["amount"] for period in periods), f"{home.name} has no consumption")
        if has_checked_counting:
            home.equal_page(consumption_path(start, zone))
    unaligned = [(7, HOUR), (HOUR // 3, DAY), (0, HOUR // 6)]
    for offset, step in [(0, HOUR), (HOUR, 7 * HOUR), *(unaligned if has_readings else [])]:
        home.equal_page(home.history_path(POWER, **{"from": start + offset}, to=start + DAYS * DAY, step=step))


def await_pruning(home: Home) -> None:
    until(lambda: history(home, 0)["readings"][:1], [], f"the readings of {home.name}", PATIENCE)


def lifetime(scene: Scene) -> None:
    """summaries outlive their readings, take late and repeated batches once, and go with --keep-summaries"""
    stores = Stores(scene)
    readings = counter(range(stores.start, stores.start + DAYS * DAY, 60_000), steps_back=True)
    for home in stores.homes:
        upload(home, readings[:6000])
        compare(home, stores.start, has_readings=True)
    stores.restart(*ONLY_SUMMARIES)
    for home in stores.homes:
        for more, statement in ((readings[6000:], ""), ((), "DELETE FROM journal")):
            await_pruning(home)
            upload(home, more, statement)
            await_pruning(home)
            compare(home, stores.start, has_readings=False)
    stores.restart("--keep=1s", "--keep-summaries=1s")
    for home in stores.homes:
        until(partial(history, home, stores.start - DAY, step=DAY), {"buckets": []}, f"the summaries of {home.name}")
        stores.provider.call("DELETE", f"/api/homes/{home.name}", status=204)
    equal(stores.remains(), [0, 0, 0], "the remains in each store")


def rejoin(home: Home, readings: Readings, region: str) -> None:
    """Makes some readings the whole history of a home, so that they arrive in order."""
    home.gateway.call("DELETE", f"/api/homes/{home.name}", status=204)
    created = home.gateway.call("POST", "/api/homes", {"name": home.name, "region": region}, 201)
    home.module.command_line[-1] = created["token"]
    upload(home, readings, "DELETE FROM readings")


def backlog(scene: Scene) -> None:
    """two processes that prune during the upload of old readings lose none, and pg_dump keeps the summaries"""
    postgres, influx = Postgres(scene), Influx(scene)
    flags = ["--series", f"eu={influx.url}", *ONLY_SUMMARIES]
    first, second = (Single(scene, "--database", postgres.url, *flags, name=name) for name in ("first", "second"))
    homes = [Home(first, region, region) for region in ("default", "eu")]
    start = homes[0].start // HOUR * HOUR - DAYS * DAY
    for home in homes:
        rejoin(home, counter(range(start, start + DAYS * DAY, 5000), steps_back=False), home.name)
    for home in homes:
        await_pruning(home)
        compare(home, start, has_readings=False)
    for provider in (first, second):
        provider.process.stop()
    copy, dump = database(postgres, "copy"), scene.folder / "dump.sql"
    run("pg_dump", postgres.url, "-f", dump)
    run("psql", copy, "-qvON_ERROR_STOP=1", "-f", dump)
    restored = Single(scene, "--database", copy, *flags, name="restored")
    for home in homes:
        home.gateway = restored
        compare(home, start, has_readings=False)
        restored.call("DELETE", f"/api/homes/{home.name}", status=204)
    equal([rows(copy), influx.series().count("home=")], [0, 0], "the remains in each store")


def await_energy(home: Home, kilowatt_hours: float) -> None:
    def total_at(server: Module) -> object:
        return server.call("GET", "/api/energy?by=hour", key=home.module.key)["total"]["consumers"]

    for server in (home.module, home.gateway):
        until(partial(total_at, server), kilowatt_hours, f"the energy of {home.name}", PATIENCE)


def corrections(scene: Scene) -> None:
    """each store leaves out a false reading, converts a new unit, and keeps a discard beyond the readings"""
    stores = Stores(scene)
    meter = {"device": "oven", "point": "sensor.energy"}
    readings_path = "/api/history?device=oven&point=sensor.energy"
    for home in stores.homes:
        household = Household(home.module)
        household.add("oven", ENERGY)
        for reading in (1.2, 101, 150, 103, 104):
            household.report("oven/energy", reading)
        household.add("oven", ENERGY._replace(state=104_500, options={**ENERGY.options, "unit_of_measurement": "Wh"}))
        for reading in (200_000, 50, 100, 200, 300, 400, 500):
            household.report("oven/energy", reading)
        await_energy(home, 100.5)

        _, shown = home.remote(readings_path)
        discard = {**meter, "discard": shown["readings"][-7][0]}
        home.gateway.call("PUT", "/api/energy/corrections/spike", discard, 201, home.module.key)
        await_energy(home, 5)

    stores.restart(*ONLY_SUMMARIES)
    for home in stores.homes:
        readings = partial(home.gateway.call, "GET", readings_path, key=home.module.key)
        until(readings, {"readings": [], "next": None}, f"the readings of {home.name}", PATIENCE)
        await_energy(home, 5)
        home.gateway.call("DELETE", "/api/energy/corrections/spike", status=204, key=home.module.key)
        await_energy(home, 100.5)


def sample(scene: Scene) -> None:
    """the stored sample of summaries in InfluxDB opens"""
    influx = Influx(scene)
    provider = Single(scene, "--series", f"eu={influx.url}", "--keep-summaries=100y")
    home = Home(provider, "first", "eu")
    home.equal_history(POWER)
    lines = (Path(__file__).resolve().parents[2] / "home/tests/samples/summaries-1.influx").read_text()
    influx.write(lines.replace("HOME", query(provider.data / "provider.db", "SELECT id FROM home_homes")))
    _, shown = home.remote("/api/consumption?device=former&point=sensor.level&from=1735686000000&to=1735693200000")
    equal([period["amount"] for period in shown["periods"]], [1.5, 7.5], "the amounts")


if __name__ == "__main__":
    main(lifetime, backlog, corrections, sample)
