#!/usr/bin/env python3
"""Checks a provider at three sites, each in a network namespace, with the files of home/deploy."""
# programs: hearsay-home
# needs: namespaces deb:initdb=postgresql deb:nats-server deb:influxd=influxdb conda:valkey-server
# needs: apt:openssl deb:haproxy deb:rclone isolated
# minutes: 4

import contextlib
import http.client
import os
import re
import shutil
import ssl
import time
from collections.abc import Sequence
from pathlib import Path
from urllib.parse import urlsplit

from home.scene import POWER, Module, make_certificate
from lib.harness import Scene, equal, expect, main, run, until
from lib.machines import HOSTS, HUB, Machine, isolate, network
from provider.clusters import DEPLOY, ENCODED_PASSWORD, PASSWORD, start_nats
from provider.engines import Influx, Postgres
from provider.roles import PATIENCE, Home, Provider, Replica, Single, add_home, flowing, is_healthy, works

FAILOVER_MAX = 45


class Database(Postgres):
    """A PostgreSQL outside the sites, which reach it at `shared`, with a password."""

    def __init__(self, scene: Scene) -> None:
        super().__init__(scene)
        self.shared = f"postgres://hearsay:{ENCODED_PASSWORD}@{HUB}:{self.port}"
        self.sql(f"ALTER ROLE hearsay PASSWORD '{PASSWORD}'")
        for name in ("home", "eu"):
            self.sql(f"CREATE DATABASE {name}")

    def prepare(self) -> list[object]:
        command = super().prepare()
        with (self.folder / "pg_hba.conf").open("a") as rules:
            rules.write("host all all 10.0.0.0/24 scram-sha-256\n")
        return [*command, f"--listen_addresses=127.0.0.1,{HUB}"]

    def sql(self, statement: str) -> str:
        return run("psql", self.url, "-Atc", statement).strip()


class Endpoint(Replica):
    """The REST API at port 7490 of a host."""

    def __init__(self, host: str, authority: Path, key: str = "") -> None:
        self.host, self.name, self.key = host, host, key
        self.trust = ssl.create_default_context(cafile=authority)

    def address(self) -> tuple[str, int]:
        return self.host, 7490


class Site(Endpoint):
    """A machine with a Valkey, a node of NATS, and a provider with all roles."""

    def __init__(self, sites: "Sites", machine: Machine) -> None:
        super().__init__(machine.host, sites.authority)
        self.sites, self.scene, self.machine, self.name = sites, sites.scene, machine, machine.name
        self.data, self.inside = self.scene.folder / self.name, machine.inside
        self.boot()

    def boot(self) -> None:
        start_nats(self.machine)
        self.machine.serve("valkey", 6379, "valkey-server", "--bind", "127.0.0.1", "--save", "")
        self.start()

    def start(self) -> None:
        flags = [*self.sites.flags, "--site", self.name, "--data", self.data, "--cache", "redis://127.0.0.1:6379"]
        flags += ["--nats", f"nats://{self.host}:4222"]
        self.launch([*self.inside, self.scene.program, "provider", *flags], "operator-key", self.sites.stores)
        self.machine.processes.append(self.process)
        is_healthy(self)

    def modules(self) -> int:
        return self.machine.sockets("established", 8883)


class Sites(Provider):
    """A site on each machine. Modules and HAProxy are outside them."""

    def __init__(self, scene: Scene, machines: list[Machine], database_url: str, eu_url: str) -> None:
        self.scene = scene
        self.stores = {"HEARSAY_HOME_DATABASE": database_url, "HEARSAY_HOME_SERIES": f"eu={eu_url}"}
        names = ",".join(f"IP:{host}" for host in [*HOSTS, HUB])
        self.authority, certificate, key = make_certificate(scene, "provider", names)
        self.flags = ["--certificate", certificate, "--certificate-key", key]
        self.flags += [f"--uplink=mqtts://{host}:8883" for host in HOSTS]
        self.all = [Site(self, machine) for machine in machines]
        self.gateway = self.all[0]


def on_one_database(scene: Scene) -> tuple[Sites, Database]:
    machines, database = network(scene), Database(scene)
    return Sites(scene, machines, *(f"{database.shared}/{name}?sslmode=prefer" for name in ("home", "eu"))), database


def served(homes: list[Home], endpoints: Sequence[Endpoint]) -> None:
    """Checks values, histories and a command of each home at each endpoint."""
    for endpoint in endpoints:
        for home in homes:
            home.gateway = endpoint
            works(home, "/api/devices")
            home.recovers()


def balanced(sites: Sites, proxy: Endpoint, home: Home) -> None:
    """Checks that no request fails, with enough of them to reach each site."""
    flags = ["--direct", f"https://{HUB}:7491", "--trust", sites.authority, "--key", home.module.key]
    for _ in range(2 * len(HOSTS)):
        proxy.call("GET", "/api/devices/plug", key=home.module.key)
        expect("plug" in run(sites.scene.program, "devices", *flags), "gRPC through HAProxy lacks the plug")


def lost_site(scene: Scene) -> None:
    """the modules of a lost site move to another one without a gap, and HAProxy serves REST and gRPC"""
    sites, _ = on_one_database(scene)
    homes = [*sites.homes(), Home(sites, "third", "default")]
    haproxy = scene.spawn("haproxy", "haproxy", "-db", "-f", DEPLOY / "haproxy.cfg")
    until(lambda: bool(run("ss", "-Htln", "sport = :7491")), True, "HAProxy listens")
    proxy = Endpoint(HUB, sites.authority)
    served(homes, sites.all)
    balanced(sites, proxy, homes[0])

    lost = max(sites.all, key=Site.modules)
    others, moving = [site for site in sites.all if site is not lost], lost.modules()
    expect(moving, "no site has a module")
    # HAProxy gives each of these streams to the site that has the fewest.
    connections = [proxy.send("GET", "/api/stream", key=homes[0].module.key) for _ in HOSTS]
    streams = [scene.enter_context(contextlib.closing(it)).getresponse() for it in connections]
    equal([stream.status for stream in streams], [200] * len(HOSTS), "the statuses of the event streams")
    for home in homes:
        home.gateway = others[0]
    with flowing(homes):
        time.sleep(2)
        start = time.monotonic()
        lost.machine.vanish()
        for home in homes:
            home.plug.report(-1234.5)
        for home in homes:
            home.shows(-1234.5)
        seconds = time.monotonic() - start
        print(f"   {moving} of {len(homes)} modules moved; all new values arrived after {seconds:.1f} s", flush=True)
        expect(seconds <= FAILOVER_MAX, f"the modules took more than {FAILOVER_MAX} s")
        equal(sum(site.modules() for site in others), len(homes), "modules at the other sites")
    served(homes, others)

    for api in ("rest", "grpc"):
        expect(f"{api}/{lost.name} is DOWN" in haproxy.log.read_text(), f"HAProxy has not noticed the loss for {api}")
    balanced(sites, proxy, homes[0])
    served(homes, [proxy])
    homes[0].plug.report(-6789.5)
    equal(sorted(carries(it, b"-6789.5") for it in streams), [False, True, True], "the streams that are still open")


def lost_transaction(scene: Scene) -> None:
    """the locks of a site that is lost within a transaction do not stop the history"""
    sites, database = on_one_database(scene)
    home = Home(sites, "first", "eu")
    home.recovers()
    lost = max(sites.all, key=Site.modules)
    home.gateway = next(site for site in sites.all if site is not lost)
    sessions = "SELECT count(*) FROM pg_stat_activity WHERE "
    # This lock holds the site's next transaction open until the site is gone.
    lock = "BEGIN; LOCK home_cursors IN EXCLUSIVE MODE; SELECT pg_sleep(600)"
    scene.spawn("lock", "psql", f"{database.shared}/eu", "-c", lock)
    until(lambda: database.sql(f"{sessions} wait_event = 'PgSleep'"), "1", "the lock is held")
    home.plug.report(-1)
    waiting = f"{sessions} wait_event_type = 'Lock' AND client_addr = '{lost.host}'"
    until(lambda: database.sql(waiting), "1", "the site waits for the lock")
    lost.machine.vanish()
    database.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event = 'PgSleep'")
    home.recovers()


def carries(stream: http.client.HTTPResponse, text: bytes) -> bool:
    """Returns whether a text comes before the end of a stream."""
    deadline = time.monotonic() + PATIENCE
    with contextlib.suppress(ConnectionError, ssl.SSLError, http.client.IncompleteRead):
        while line := stream.readline():
            expect(time.monotonic() < deadline, "an open stream lacks an event")
            if text in line:
                return True
    return False


def restored(scene: Scene) -> None:
    """after a restore from another site, old tokens work and modules refill the later readings"""
    sites, database = on_one_database(scene)
    homes = sites.homes()
    for home in homes:
        home.recovers()
    (away := scene.folder / "away").mkdir()
    sites.all[2].machine.serve("rclone", 8080, "rclone", "serve", "webdav", "--addr", f"{HOSTS[2]}:8080", away)
    remote = {"RCLONE_CONFIG_AWAY_TYPE": "webdav", "RCLONE_CONFIG_AWAY_URL": f"http://{HOSTS[2]}:8080"}
    backup = run(DEPLOY / "backup.sh", "away:backups", env={**remote, **sites.stores}).strip()
    expect(re.fullmatch(r"away:backups/\d{4}-\d\d-\d\dT\d{6}Z", backup), f"the name of the backup: {backup}")
    for home in homes:
        home.plug.report(-1)
        home.equal_history(POWER)

    for site in sites.all:
        site.process.stop()
        shutil.rmtree(site.data)
        run(*site.inside, "bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/6379; echo FLUSHALL >&3; head -1 <&3 | grep OK")
    run("rclone", "copy", backup, scene.folder / "fetched", env=remote)
    for name, file in (("home", "database.dump"), ("eu", "series-eu.dump")):
        url = f"{database.shared}/{name}"
        count = ["psql", url, "-Atc", "SELECT count(*) FROM home_readings"]
        before = int(run(*count))
        database.sql(f"DROP DATABASE {name} WITH (FORCE)")
        database.sql(f"CREATE DATABASE {name}")
        run("pg_restore", "--exit-on-error", "--no-owner", "--dbname", url, scene.folder / "fetched" / file)
        expect(0 < int(run(*count)) < before, f"{file} must have the earlier readings only")
    for site in sites.all:
        site.start()
    for home in homes:
        expect(-1 in home.equal_history(POWER), f"{home.name} lacks the reading after the backup")
    served(homes, sites.all)


def backup_port(influx: Influx) -> str:
    return str(re.findall(r'bind-address = "127.0.0.1:(\d+)"', (influx.folder / "influxdb.conf").read_text())[0])


def other_stores(scene: Scene) -> None:
    """backups of SQLite and InfluxDB can be restored, and backup.sh names each store that it cannot dump"""
    influx = Influx(scene)
    provider = Single(scene, f"--series=eu={influx.url}")
    data = provider.data
    module = Module(scene, "--demo", "--provider", add_home(provider, "first", "eu")["token"])
    until(lambda: "point=" in influx.series(), True, "InfluxDB has readings", PATIENCE)
    module.process.stop()
    port = backup_port(influx)
    (scene.folder / "hearsay-home").symlink_to(scene.program)
    env = {"PATH": f"{scene.folder}:{os.environ['PATH']}", "HEARSAY_HOME_DATA": str(data), "INFLUX_BACKUP_PORT": port}
    env["HEARSAY_HOME_SERIES"] = f"eu={influx.url}"
    backup = Path(run(DEPLOY / "backup.sh", f":local:{scene.folder}/away", env=env).strip().removeprefix(":local:"))

    provider.process.stop()
    run(scene.program, "restore", backup / "provider.backup", "--data", scene.folder / "new")
    new = Influx(scene)
    run("influxd", "restore", "-portable", "-host", f"127.0.0.1:{backup_port(new)}", backup / "series-eu")
    until(lambda: "point=" in new.series(), True, "the restored InfluxDB has readings")
    provider = Single(scene, f"--series=eu={new.url}", name="new")
    equal([home["name"] for home in provider.get("/api/homes")], ["first"], "the restored homes")

    influx.kill()
    closed = urlsplit(influx.url).netloc
    env["HEARSAY_HOME_SERIES"] += f" us=postgres://home:secret@{closed}/us asia=ftp://{closed}"
    output = run(DEPLOY / "backup.sh", f":local:{scene.folder}/partial", code=1, env=env)
    equal(re.findall(r"cannot dump the region (\w+)", output), ["eu", "us", "asia"], "the failed stores")
    expect("secret" not in output, "backup.sh prints a password")
    equal([it.name for it in scene.folder.glob("partial/*-incomplete/*")], ["provider.backup"], "the files")


if __name__ == "__main__":
    isolate()
    main(lost_site, lost_transaction, restored, other_stores)
