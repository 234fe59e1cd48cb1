#!/usr/bin/env python3
"""Checks the operator's commands on real engines: move, export, resync, deletion, and restore into PostgreSQL."""
# programs: hearsay-home
# needs: deb:initdb=postgresql deb:nats-server deb:influxd=influxdb conda:valkey-server isolated
# minutes: 4

import contextlib
import json
import sqlite3
import subprocess
from functools import partial
from pathlib import Path
from typing import Any

from home.scene import DAY, HOUR, POWER, Module, Plug, query, sensor
from lib.harness import Scene, equal, expect, main, run, until
from provider.deletion import database, logs, rows
from provider.engines import Influx, Postgres
from provider.roles import NOTE, PATIENCE, TEXTS, Home, Provider, Single, flowing, note
from provider.summaries import DAYS, ONLY_SUMMARIES, Stores, await_pruning, compare, counter, upload

SAMPLES = Path(__file__).resolve().parents[2] / "home/tests/samples"


def command(server: Module, *arguments: object) -> list[object]:
    return [server.scene.program, "homes", "--data", server.data, *arguments]


def homes(server: Module, *arguments: object) -> str:
    return run(*command(server, *arguments))


def fails(words: str, *arguments: object) -> None:
    result = subprocess.run(list(map(str, arguments)), capture_output=True, text=True, timeout=PATIENCE)
    expect(result.returncode == 1 and words in result.stderr, f"expected {words!r}, got {result}")


def psql(url: str, statement: str) -> str:
    return run("psql", url, "-Atc", statement).strip()


def export(home: Home) -> list[Any]:
    """Returns the lines with history, and the last."""
    lines = [json.loads(line) for line in homes(home.gateway, "export", home.name).splitlines()]
    return [line for line in lines if line["type"] in ("readings", "summaries", "end")]


def amounts(home: Home) -> tuple[int, int]:
    end = export(home)[-1]
    return end["readings"], end["hours"]


def listed(home: Home) -> Any:
    return next(it for it in home.gateway.get("/api/homes") if it["name"] == home.name)


def fill(home: Home, step: int) -> int:
    """Gives a home awkward texts and some days of a counter, which the provider summarises. Returns their start."""
    home.plug.client.publish(*note(), retain=True)
    for text in TEXTS:
        home.plug.client.publish("plug/note", text)
    equal(home.equal_history(NOTE), TEXTS, "the texts")
    start = home.start // HOUR * HOUR - DAYS * DAY
    upload(home, counter(range(start, start + DAYS * DAY, step), steps_back=False))
    home.plug = Plug(home.module)
    return start


def stores(scene: Scene) -> None:
    """a history is the same after a move, a resync, or a deletion and a resync, in each kind of store"""
    postgres, influx = Postgres(scene), Influx(scene)
    urls = {"us": postgres.url, "eu": influx.url}
    urls |= {f"{region}2": url.replace("127.0.0.1", "localhost") for region, url in urls.items()}
    provider = Single(scene, *(f"--series={region}={url}" for region, url in urls.items()))
    home, neighbours = Home(provider, "mover", "default"), [Home(provider, it, it) for it in ("us", "eu")]
    start = fill(home, 60_000)
    count = amounts(home)[0]
    for region, alias in (("us", "us2"), ("eu", "eu2"), ("default", "default")):
        before = export(home)
        for name in (region, alias):
            homes(provider, "move", home.name, name)
            expect(repr(export(home)) == repr(before), f"the export differs in {name}")
        until(lambda: (listed(home)["size"] or {}).get("readings"), count, f"the size in {region}", PATIENCE)
        for deletes in (False, True):
            if deletes:
                homes(provider, "delete", home.name, "--device=plug", "--yes")
                equal(amounts(home), (0, 0), f"the history of a deleted device in {region}")
            total = provider.metric("readings_total") + count
            homes(provider, "resync", home.name)
            until(partial(provider.metric, "readings_total"), total, "the readings that were sent again", PATIENCE)
            equal(amounts(home)[0], count, f"the readings after a resync in {region}")
            compare(home, start, has_readings=True)
    print(homes(provider, "--sort=size"))
    for each in (home, *neighbours):
        each.recovers()
    for each in neighbours:
        homes(provider, "delete", each.name, "--yes")
    equal([rows(postgres.url), influx.series().count("home=")], [0, 0], "the remains in the former stores")


def interrupt(provider: Provider, home: Home, region: str) -> None:
    """Kills the registry during a copy."""
    mover = provider.scene.spawn("move", *command(provider.gateway, "move", home.name, region))
    copying = """SELECT count(*) FROM home_secrets
        WHERE name LIKE 'move/%' AND secret LIKE '%"copy"%' AND secret NOT LIKE '%"readings":0%'"""
    while psql(provider.postgres.url, copying) == "0":
        equal(mover.child.poll(), None, "the exit code of the move before the kill")
    provider.replicas["registry"].process.kill()
    equal(mover.child.wait(PATIENCE), 1, "the exit code of the move")


def revive(provider: Provider) -> None:
    provider.replicas["registry"].start()
    until(lambda: provider.gateway.request("GET", "/api/homes")[0], 200, "the list", PATIENCE)


def kills(scene: Scene) -> None:
    """with split roles, a move survives uploads and a kill, and the deletion of a half-moved home leaves nothing"""
    provider = Provider(scene)
    home, gateway = Home(provider, "first", "default"), provider.gateway
    start = home.start // HOUR * HOUR - DAYS * DAY
    upload(home, counter(range(start, start + DAYS * DAY, 4000), steps_back=False))
    with flowing([home]):
        interrupt(provider, home, "eu")
        revive(provider)
        until(lambda: listed(home)["moving_to"], None, "the end of the move", PATIENCE)
        equal((listed(home)["region"], rows(provider.postgres.url)), ("eu", 0), "the region, and the rows left")
        homes(gateway, "move", home.name, "default")
    compare(home, start, has_readings=True)
    equal(amounts(home)[0], query(home.module.data / "home.db", "SELECT count(*) FROM readings"), "the readings")
    interrupt(provider, home, "eu")
    provider.influx.kill()
    revive(provider)
    fails("the move waits", *command(gateway, "move", home.name, "eu"))
    fails("some data remain", *command(gateway, "delete", home.name, "--yes"))
    provider.influx.start()
    homes(gateway, "delete", home.name, "--yes")
    expect(home.name not in run("pg_dump", provider.postgres.url) + provider.influx.series(), "the name remains")


def old_history(scene: Scene) -> None:
    """summaries move without their readings, and history that is dated far ahead expires in each store"""
    stores = Stores(scene)
    readings = counter(range(stores.start, stores.start + DAYS * DAY, HOUR), steps_back=False)
    text = f"INSERT INTO readings (point, at, value) SELECT id, {3 * stores.start}, 'a text' FROM points LIMIT 1"
    for home in stores.homes:
        upload(home, [*readings, (2 * stores.start, 1)], text)
    stores.restart(*ONLY_SUMMARIES)
    for home, region in zip(stores.homes, ("us", "eu", "default"), strict=True):
        await_pruning(home)
        homes(stores.provider, "move", home.name, region)
        compare(home, stores.start, has_readings=False)
    stores.restart("--keep=1s", "--keep-summaries=1s")
    for home in stores.homes:
        until(partial(amounts, home), (0, 0), f"the history of {home.name}", PATIENCE)


class SmallInflux(Influx):
    def prepare(self) -> list[object]:
        return ["env", "INFLUXDB_DATA_MAX_VALUES_PER_TAG=10", *super().prepare()]


def add_devices(home: Home, numbers: range) -> None:
    for number in numbers:
        topic, _ = sensor(f"d{number}", "power")
        description = {"device": {"identifiers": [f"d{number}"]}, "name": "power", "state_topic": f"d/{number}"}
        home.plug.client.publish(topic, description, retain=True)
        home.plug.client.publish(f"d/{number}", "1")


def has_all(home: Home) -> None:
    count = partial(query, home.module.data / "home.db", "SELECT count(*) FROM readings")
    until(lambda: count() - amounts(home)[0], 0, f"the missing readings of {home.name}", PATIENCE)


def index_limits(scene: Scene) -> None:
    """InfluxDB's limits are named, hold only homes with new points, and lose nothing"""
    influx = SmallInflux(scene)
    provider = Single(scene, "--series", f"eu={influx.url}")
    noisy, quiet = Home(provider, "noisy", "eu"), Home(provider, "quiet", "eu")
    add_devices(noisy, range(12))
    until(lambda: "device=d11" in influx.series(), True, "the devices", PATIENCE)
    add_devices(noisy, range(12, 14))
    logs(noisy.module, "reached its max-values-per-tag")
    quiet.recovers()
    add_devices(quiet, range(20, 21))
    logs(quiet.module, "reached its max-values-per-tag")
    homes(provider, "move", "noisy", "default")
    has_all(noisy)
    has_all(quiet)
    influx.kill()
    influx.command[1] = "INFLUXDB_DATA_MAX_SERIES_PER_DATABASE=8"
    influx.start()
    fails("reached its max-series-per-database", *command(provider, "move", "noisy", "eu"))
    homes(provider, "move", "noisy", "default")
    has_all(noisy)
    noisy.recovers()


class CountingPostgres(Postgres):
    def prepare(self) -> list[object]:
        return [*super().prepare(), "--shared_preload_libraries=pg_stat_statements"]


def plans(scene: Scene) -> None:
    """a month's chart reads hardly more pages of PostgreSQL with ten times the homes"""
    url = CountingPostgres(scene).url
    home = Home(Single(scene, "--database", url), "first", "default")
    home.start -= 30 * DAY
    upload(home, counter(range(home.start, home.start + 30 * DAY, HOUR // 2), steps_back=False))
    psql(url, "CREATE EXTENSION pg_stat_statements")
    original, pages = psql(url, f"SELECT id FROM home_series WHERE point = '{POWER}'"), []
    for numbers in ("2, 30", "31, 300"):
        clone = f"""WITH new AS (
                INSERT INTO home_series (home, device, point)
                SELECT 'h.' || n, 'plug', '{POWER}' FROM generate_series({numbers}) AS n RETURNING id
            ), days AS (
                INSERT INTO home_summaries SELECT id, day, hours FROM new, home_summaries WHERE series = {original}
            ) INSERT INTO home_readings SELECT id, at, flag, number FROM new, home_readings WHERE series = {original}"""
        psql(url, f"{clone}; ANALYZE; SELECT pg_stat_statements_reset()")
        times = {"from": home.start // HOUR * HOUR, "to": home.module.now()}
        home.equal_page(home.history_path(POWER, **times, step=2 * HOUR))
        used = "SELECT sum(shared_blks_hit + shared_blks_read) FROM pg_stat_statements WHERE query LIKE '%point = $3%'"
        pages.append(int(psql(url, used)))
    print(f"pages with 30 and 300 homes: {pages}")
    expect(pages[1] < 2 * pages[0], "the chart reads the rows of other homes")


def dump(scene: Scene) -> None:
    """a key that was revoked after a dump of PostgreSQL stays refused, and the module confirms the other keys"""
    postgres, file = Postgres(scene), scene.folder / "dump"
    provider = Single(scene, "--database", postgres.url)
    home = Home(provider, "first", "default")
    keys = [home.remote("/api/keys", "POST", {"name": name, "role": "member"})[1]["key"] for name in ("ex", "mia")]

    def statuses(server: Module) -> list[int]:
        return [server.request("GET", "/api/session", key=key)[0] for key in keys]

    run("pg_dump", "--format=custom", "--file", file, postgres.url)
    home.remote("/api/keys/ex", "DELETE")
    until(lambda: statuses(home.module), [401, 200], "the keys at the module")
    home.module.process.stop()

    provider.process.stop()
    run("psql", postgres.url, "--command", "VACUUM (FULL, FREEZE)")
    provider.start()
    equal(statuses(provider), [401, 200], "the keys after a restart")

    provider.process.stop()
    run("pg_restore", "--exit-on-error", "--dbname", restored := database(postgres, "restored"), file)
    provider.command_line[provider.command_line.index(postgres.url)] = restored
    provider.start()
    equal(statuses(provider), [401, 401], "the restored keys")
    home.module.start()
    until(lambda: statuses(provider), [401, 200], "the keys that the module has confirmed", PATIENCE)


def restore(scene: Scene) -> None:
    """a provider goes from SQLite to PostgreSQL with all history and the same tokens"""
    postgres, provider, backup = Postgres(scene), Single(scene), scene.folder / "backup"
    home = Home(provider, "first", "default")
    start = fill(home, 20_000)
    run(scene.program, "backup", outdated := scene.folder / "outdated", "--data", provider.data)
    homes(provider, "add", "idle")
    homes(provider, "suspend", "idle")
    provider.call("POST", "/api/keys", {"name": "v", "role": "member"}, 201, home.module.key)
    run(scene.program, "backup", unrevoked := scene.folder / "unrevoked", "--data", provider.data)
    provider.call("DELETE", "/api/keys/v", None, 204, home.module.key)
    member = provider.call("POST", "/api/keys", {"name": "m", "role": "member"}, 201, home.module.key)["key"]
    before = export(home)
    provider.process.stop()
    run(scene.program, "backup", backup, "--data", provider.data)
    fails("PostgreSQL is empty", *provider.command_line, "--database", postgres.url)
    for earlier in (outdated, unrevoked):
        run(scene.program, "restore", earlier, "--database", other := database(postgres, earlier.name))
        fails("after the backup", *provider.command_line, "--database", other)
    with contextlib.closing(sqlite3.connect(outdated)) as file, file:
        file.execute("UPDATE home_progress SET until = 'damaged'")
    fails("Nothing was changed", scene.program, "restore", outdated, "--database", postgres.url)
    run(scene.program, "restore", backup, "--database", postgres.url)
    fails("not empty", scene.program, "restore", backup, "--database", postgres.url)
    provider.command_line += ["--database", postgres.url]
    home.module.process.stop()
    provider.start()
    equal(provider.request("GET", "/api/session", key=member)[0], 401, "a restored key without its module")
    home.module.start()
    until(lambda: provider.request("GET", "/api/session", key=member)[0], 200, "a key that its module confirms")
    expect(repr(export(home)) == repr(before), "the export differs")
    equal([it["suspended"] for it in provider.get("/api/homes")], [False, True], "the suspensions")
    equal(provider.metric("readings_total"), 0, "the readings that were sent again")
    compare(home, start, has_readings=True)
    home.plug = Plug(home.module)
    home.recovers()
    Home(provider, "second", "default").equal_history(POWER)
    equal(Single(scene, "--database", postgres.url, name="new").key, provider.key, "the key in a new folder")


def samples(scene: Scene) -> None:
    """stored backups give the same export in PostgreSQL as in SQLite"""
    postgres = Postgres(scene)
    for number, sample in enumerate(sorted(SAMPLES.glob("provider-*.sql"))):
        backup, url = scene.folder / sample.stem, database(postgres, f"d{number}")
        with contextlib.closing(sqlite3.connect(backup)) as file:
            file.executescript(sample.read_text())
        run(scene.program, "restore", backup, "--database", url)
        run(scene.program, "restore", backup, "--data", scene.folder / f"sqlite{number}")
        servers = Single(scene, name=f"sqlite{number}"), Single(scene, "--database", url, name=f"postgres{number}")
        ours, theirs = (homes(it, "export", "sample").splitlines()[1:] for it in servers)
        equal(theirs, ours, f"the export of {sample.name}")
        equal(json.loads(ours[-1])["readings"], query(backup, "SELECT count(*) FROM home_readings"), "the readings")


if __name__ == "__main__":
    main(stores, kills, old_history, index_limits, plans, dump, restore, samples)
