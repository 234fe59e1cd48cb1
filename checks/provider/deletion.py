#!/usr/bin/env python3
"""Checks on real engines that a provider deletes all of a home, and nothing of another provider."""
# programs: hearsay-home
# needs: deb:initdb=postgresql deb:nats-server deb:influxd=influxdb conda:valkey-server isolated
# minutes: 2

import signal
import socket
import time
from functools import partial

from home.scene import POWER, Module, add_past, query
from lib.harness import Scene, equal, expect, main, run, until
from provider.engines import Influx, Nats, Postgres, Valkey
from provider.roles import PATIENCE, Home, Provider, Single, add_home

TABLES = ("readings", "series", "cursors", "summaries", "progress")
ROWS = "SELECT " + " + ".join(f"(SELECT count(*) FROM home_{it})" for it in TABLES)


def rows(url: str) -> int:
    return int(run("psql", url, "-Atc", ROWS))


def database(postgres: Postgres, name: str) -> str:
    run("psql", postgres.url, "-qc", f"CREATE DATABASE {name}")
    return f"{postgres.url.removesuffix(postgres.path)}/{name}"


def logs(server: Module, words: str) -> None:
    until(lambda: words in server.process.log.read_text(), True, f"{words!r} in the log of {server.name}")


def readings(home: Home) -> int:
    return len(home.remote(home.history_path())[1]["readings"])


def delete_during_upload(provider: Provider | Single, collector: Module, name: str, region: str) -> None:
    home = Home(provider, name, region)
    before = collector.metric("readings_total")
    add_past(home.module, range(home.start, home.start + 200_000))
    until(lambda: collector.metric("readings_total") > before + 1000, True, "the upload", PATIENCE)
    provider.gateway.call("DELETE", f"/api/homes/{name}", status=204)
    home.module.process.stop()


def uploads(scene: Scene) -> None:
    """a home that is deleted during an upload leaves nothing in SQLite, PostgreSQL, InfluxDB or Valkey"""
    roles, single = Provider(scene), Single(scene)
    for attempt in range(4):
        delete_during_upload(single, single, f"single-{attempt}", "default")
        for region in ("default", "eu"):
            delete_during_upload(roles, roles.replicas["collector"], f"{region}-{attempt}", region)
    # A late batch needs time to show.
    time.sleep(1)
    left = [query(single.data / "provider.db", ROWS), rows(roles.postgres.url), roles.influx.series().count("home=")]
    equal([*left, roles.valkey.size()], [0, 0, 0, 0], "the remains in each engine")


def caches(scene: Scene) -> None:
    """a deletion is unfinished until the cache of every site has taken it, or that site is retired"""
    postgres, nats, valkeys = Postgres(scene), Nats(scene), {"a": Valkey(scene), "b": Valkey(scene)}
    shared = ["--database", postgres.url, "--nats", nats.url]
    near, far = (Single(scene, *shared, "--cache", it.url, "--site", site, name=site) for site, it in valkeys.items())
    for site, valkey in valkeys.items():
        Home(near, f"home-{site}", "default")
        until(valkey.size, 1, "the homes in the cache")
        valkey.process.child.send_signal(signal.SIGSTOP)
        for _ in range(2):
            near.call("DELETE", f"/api/homes/home-{site}", status=503)
        valkey.process.child.send_signal(signal.SIGCONT)
        near.call("DELETE", f"/api/homes/home-{site}", status=204)
        equal([it.size() for it in valkeys.values()], [0, 0], "the homes in the caches")
    Home(near, "last", "default")
    far.process.stop()
    expect("?retire=site:b" in near.call("DELETE", "/api/homes/last", status=503)["detail"], "the remedy is missing")
    near.call("DELETE", "/api/homes/last?retire=site:b", status=204)


def moved(scene: Scene) -> None:
    """after a move of the default region, orphans are swept and a deletion empties both stores"""
    postgres = Postgres(scene)
    provider, store = Single(scene, "--database", postgres.url), database(postgres, "store")
    home = Home(provider, "first", "default")
    home.equal_history(POWER)
    provider.process.stop()
    before = rows(postgres.url)
    run("psql", postgres.url, "-qc", "INSERT INTO home_readings VALUES (98, 1, 1), (99, 1, 1)")
    provider.command_line += ["--series", f"default={store}"]
    provider.start()
    logs(provider, "hides the readings")
    until(partial(rows, postgres.url), before, "the rows in the database")
    home.recovers()
    provider.call("DELETE", "/api/homes/first", status=204)
    equal([rows(postgres.url), rows(store)], [0, 0], "the rows in both stores")


def restart(provider: Single, old: str, new: str) -> None:
    provider.process.stop()
    provider.command_line = [str(word).replace(old, new) for word in provider.command_line]
    provider.start()


def remedy(provider: Single, name: str, words: str) -> str:
    """Returns the request that an unfinished deletion suggests."""
    detail = provider.call("DELETE", f"/api/homes/{name}", status=503)["detail"]
    expect(words in detail, f"{words!r} is missing in {detail!r}")
    return f"/api/homes/{name}{detail.split()[-1]}"


def replaced_stores(scene: Scene) -> None:
    """a deletion is unfinished until a region's former store is named again or retired"""
    postgres, influx = Postgres(scene), Influx(scene)
    provider = Single(scene, "--series", f"eu={influx.url}")
    homes = [Home(provider, name, "eu") for name in ("first", "second")]
    for home in homes:
        home.equal_history(POWER)
    restart(provider, influx.url, postgres.url)
    for home in homes:
        home.recovers()
    remedy(provider, "first", f"{influx.port}/home")
    # The same store in other words is no further place.
    restart(provider, postgres.url, f"{postgres.url}?sslmode=disable old={influx.url}")
    provider.call("DELETE", "/api/homes/first", status=204)
    equal([f"home={home.name}" in influx.series() for home in homes], [False, True], "the homes in the former store")
    restart(provider, f" old={influx.url}", "")
    provider.call("DELETE", remedy(provider, "second", "the former --series eu"), status=204)
    equal(rows(postgres.url), 0, "the rows in the new store")


def replaced_caches(scene: Scene) -> None:
    """a deletion is unfinished until the former cache of each site is retired"""
    postgres, nats, valkeys = Postgres(scene), Nats(scene), {"a": Valkey(scene), "b": Valkey(scene)}
    shared = ["--database", postgres.url, "--nats", nats.url]
    sites = {site: Single(scene, *shared, "--cache", it.url, "--site", site, name=site) for site, it in valkeys.items()}
    for site, valkey in valkeys.items():
        Home(sites["a"], f"home-{site}", "default")
        until(valkey.size, 1, "the homes in the cache")
        restart(sites[site], valkey.url, f"{valkey.url}/1")
        request = remedy(sites["a"], f"home-{site}", f"{valkey.port}/0")
        equal(valkey.size(), 1, "the homes in the former cache")
        sites["a"].call("DELETE", request, status=204)


def guest(scene: Scene) -> None:
    """a provider spares the history of another whose --series is its database"""
    postgres = Postgres(scene)
    theirs = Home(Single(scene, "--series", f"eu={postgres.url}", name="guest"), "theirs", "eu")
    theirs.equal_history(POWER)
    theirs.module.process.stop()
    host = Single(scene, "--database", postgres.url, "--keep=5s", "--keep-summaries=5s", name="host")
    ours = Home(host, "ours", "default")
    ours.equal_history(POWER)
    until(partial(readings, ours), 0, "the readings of the host", PATIENCE)
    equal(readings(theirs), 1, "the readings of the guest")
    logs(host, "theirs.")


def one_bus(scene: Scene) -> None:
    """two providers on one NATS ignore each other, and accept a message without a mark"""
    postgres, nats = Postgres(scene), Nats(scene)
    urls = {name: database(postgres, name) for name in ("production", "staging")}
    production, staging = (
        Single(scene, "--database", url, "--nats", nats.url, "--cache", Valkey(scene).url, name=name)
        for name, url in urls.items()
    )
    ours = Home(production, "h0", "default")
    theirs = Home(staging, "twin", "default", staging.call("POST", "/api/homes", {"name": "h0"}, 201)["token"])
    key = staging.call("POST", "/api/keys", {"name": "tester", "role": "member"}, 201, theirs.module.key)["key"]
    until(lambda: theirs.module.request("GET", "/api/session", key=key)[0], 200, "the key at its module")
    theirs.recovers()
    ours.module.call("GET", "/api/session", status=401, key=key)
    ours.recovers()
    logs(production, "another provider")
    with socket.create_connection(("127.0.0.1", nats.port)) as connection:
        connection.sendall(b"CONNECT {}\r\nPUB hearsay.down.h0 16\r\n\x81\xa5error\xa8unmarked\r\n")
        logs(ours.module, "unmarked")
    for number in range(1, 5):
        Home(production, f"h{number}", "default").equal_history(POWER)
    for number in range(5):
        production.call("DELETE", f"/api/homes/h{number}", status=204)
    equal(rows(urls["production"]), 0, "the rows of production")
    theirs.recovers()


def one_cache(scene: Scene) -> None:
    """two providers on one Valkey database keep the values of homes with the same name apart"""
    valkey = Valkey(scene)
    providers = [Single(scene, "--cache", valkey.url, name=name) for name in ("production", "staging")]
    homes = [Home(it, f"module-{it.name}", "default", add_home(it, "h0")["token"]) for it in providers]
    for power, home in enumerate(homes):
        home.plug.report(power)
        home.shows(power)
    for home in homes:
        home.recovers()
    # Without its module, nothing refills what the other provider deletes.
    homes[1].plug.report(7)
    homes[1].shows(7)
    homes[1].module.process.stop()
    for _ in range(2):
        providers[0].call("DELETE", "/api/homes/h0", status=204)
        equal(valkey.size(), 1, "the homes in the cache")
        homes[1].shows(7)
        add_home(providers[0], "h0")
    providers[1].call("DELETE", "/api/homes/h0", status=204)
    equal(valkey.size(), 0, "the homes in the cache")


def one_store(scene: Scene) -> None:
    """--keep spares the homes of another provider, which only a deletion by their id removes"""
    postgres, influx = Postgres(scene), Influx(scene)
    series = ["--series", f"us={postgres.url}", "--series", f"eu={influx.url}"]
    production = Single(scene, *series, name="production")
    homes = [Home(production, region, region) for region in ("us", "eu")]
    for home in homes:
        home.equal_history(POWER)
    name = run("psql", postgres.url, "-Atc", "SELECT home FROM home_cursors").strip()
    staging = Single(scene, *series, "--keep=5s", "--keep-summaries=5s", name="staging")
    for region in ("us", "eu"):
        home = Home(staging, f"test-{region}", region)
        home.equal_history(POWER)
        until(partial(readings, home), 0, f"the readings of {home.name}", PATIENCE)
    equal([readings(home) for home in homes], [1, 1], "the readings of production")
    logs(staging, name)
    production.call("DELETE", f"/api/homes/{name}", status=404)
    homes[0].module.process.stop()
    staging.call("DELETE", f"/api/homes/{name}", status=204)
    equal([readings(home) for home in homes], [0, 1], "the readings of production")


if __name__ == "__main__":
    main(uploads, caches, moved, replaced_stores, replaced_caches, guest, one_bus, one_cache, one_store)
