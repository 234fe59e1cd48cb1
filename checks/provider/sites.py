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
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from urllib.parse import urlsplit

from home.scene import POWER, Module, make_certificate
from lib.harness import Process, Scene, equal, expect, main, run, until
from provider.engines import Influx, Postgres
from provider.roles import PATIENCE, Home, Provider, Replica, Single, add_home, flowing, is_healthy, works

DEPLOY = Path(__file__).resolve().parents[2] / "home/deploy"
# The sites have the addresses of haproxy.cfg. Modules, HAProxy and the stores are outside them, at HUB.
HOSTS, HUB = ["10.0.0.1", "10.0.0.2", "10.0.0.3"], "10.0.0.254"
FAILOVER_MAX = 45
PASSWORD, ENCODED_PASSWORD = "p@ss/w%rd", "p%40ss%2Fw%25rd"


class Database(Postgres):
    """A PostgreSQL that the sites reach at `shared`, with a password. With a primary, it is its standby."""

    def __init__(self, scene: Scene, primary: Postgres | None = None) -> None:
        self.primary = primary
        super().__init__(scene)
        self.shared = f"postgres://hearsay:{ENCODED_PASSWORD}@{HUB}:{self.port}"
        if not primary:
            self.sql(f"ALTER ROLE hearsay PASSWORD '{PASSWORD}'")

    def prepare(self) -> list[object]:
        command = super().prepare()
        if self.primary:
            shutil.rmtree(self.folder)
            flags = "--write-recovery-conf --checkpoint fast --no-sync".split()
            run("pg_basebackup", *flags, "--dbname", self.primary.url, "--pgdata", self.folder)
            run("chown", "-R", "nobody", self.folder)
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
    """A namespace with a Valkey, a node of NATS, and a provider with all roles."""

    def __init__(self, sites: "Sites", host: str) -> None:
        super().__init__(host, sites.authority)
        self.sites, self.scene, self.name = sites, sites.scene, f"site{host[-1]}"
        self.data = self.scene.folder / self.name
        # The namespace has no name, and ends with its processes.
        holder = self.scene.spawn("namespace", "unshare", "--net", "sh", "-c", "echo && exec sleep infinity")
        expect(holder.line(), "cannot create a namespace")
        self.inside = ["nsenter", f"--net=/proc/{holder.child.pid}/ns/net"]
        mac = f"02:00:00:00:00:0{host[-1]}"
        run(*f"ip link add {self.name} type veth peer name eth0 address {mac} netns {holder.child.pid}".split())
        self.scene.callback(run, "ip", "link", "delete", self.name)
        run(*f"ip link set {self.name} master hub up".split())
        # A failed ARP request would tell modules that the site is gone.
        run(*f"ip neighbour replace {host} lladdr {mac} dev hub nud permanent".split())
        run(*self.inside, "sh", "-ec", f"ip link set lo up; ip address add {host}/24 dev eth0; ip link set eth0 up")
        routes = ",".join(f"nats://{other}:6222" for other in HOSTS if other != host)
        cluster = ["--cluster_name", "home", "--cluster", f"nats://{host}:6222", "--routes", routes]
        self.engines = [
            self.serve("nats", 4222, "nats-server", "-a", host, *cluster),
            self.serve("valkey", 6379, "valkey-server", "--bind", "127.0.0.1", "--save", "", "--loglevel", "warning"),
        ]
        self.start()

    def serve(self, name: str, port: int, *command: object) -> Process:
        process = self.scene.spawn(f"{self.name}-{name}", *self.inside, *command)
        until(lambda: bool(self.sockets("listening", port)), True, f"{name} listens at {self.name}", PATIENCE)
        return process

    def sockets(self, state: str, port: int) -> int:
        return len(run(*self.inside, "ss", "-Htn", "state", state, f"sport = :{port}").splitlines())

    def start(self) -> None:
        flags = [*self.sites.flags, "--site", self.name, "--data", self.data, "--cache", "redis://127.0.0.1:6379"]
        flags += ["--nats", f"nats://{self.host}:4222"]
        self.launch([*self.inside, self.scene.program, "provider", *flags], "operator-key", self.sites.stores)
        is_healthy(self)

    def vanish(self) -> None:
        """Drops all packets first, so that no peer learns of the end of the processes."""
        run("ip", "link", "set", self.name, "down")
        self.process.kill()
        for engine in self.engines:
            engine.child.kill()


class Sites(Provider):
    """Three sites. The region `default` is in the database `home`, and `eu` in the database `eu`."""

    def __init__(self, scene: Scene) -> None:
        self.scene = scene
        run(*"ip link add hub address 02:00:00:00:00:fe type bridge".split())
        scene.callback(run, "ip", "link", "delete", "hub")
        run("sh", "-ec", f"ip address add {HUB}/24 dev hub; ip link set hub up")
        self.use(Database(scene))
        for name in ("home", "eu"):
            self.database.sql(f"CREATE DATABASE {name}")
        names = ",".join(f"IP:{host}" for host in [*HOSTS, HUB])
        self.authority, certificate, key = make_certificate(scene, "provider", names)
        self.flags = ["--certificate", certificate, "--certificate-key", key]
        self.flags += [f"--uplink=mqtts://{host}:8883" for host in HOSTS]
        self.all = [Site(self, host) for host in HOSTS]
        self.gateway = self.all[0]

    def use(self, database: Database) -> None:
        self.database, url = database, database.shared
        self.stores = {"HEARSAY_HOME_DATABASE": f"{url}/home", "HEARSAY_HOME_SERIES": f"eu={url}/eu"}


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
    sites = Sites(scene)
    homes = [*sites.homes(), Home(sites, "third", "default")]
    haproxy = scene.spawn("haproxy", "haproxy", "-db", "-f", DEPLOY / "haproxy.cfg")
    until(lambda: bool(run("ss", "-Htln", "sport = :7491")), True, "HAProxy listens")
    proxy = Endpoint(HUB, sites.authority)
    served(homes, sites.all)
    balanced(sites, proxy, homes[0])

    lost = max(sites.all, key=lambda site: site.sockets("established", 8883))
    others, moving = [site for site in sites.all if site is not lost], lost.sockets("established", 8883)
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
        lost.vanish()
        for home in homes:
            home.plug.report(-1234.5)
        for home in homes:
            home.shows(-1234.5)
        seconds = time.monotonic() - start
        print(f"   {moving} of {len(homes)} modules moved; all new values arrived after {seconds:.1f} s", flush=True)
        expect(seconds <= FAILOVER_MAX, f"the modules took more than {FAILOVER_MAX} s")
        equal(sum(site.sockets("established", 8883) for site in others), len(homes), "modules at the other sites")
    served(homes, others)

    name = "abc"[HOSTS.index(lost.host)]
    for api in ("rest", "grpc"):
        expect(f"{api}/{name} is DOWN" in haproxy.log.read_text(), f"HAProxy has not noticed the loss for {api}")
    balanced(sites, proxy, homes[0])
    served(homes, [proxy])
    homes[0].plug.report(-6789.5)
    equal(sorted(carries(it, b"-6789.5") for it in streams), [False, True, True], "the streams that are still open")


def lost_transaction(scene: Scene) -> None:
    """the locks of a site that is lost within a transaction do not stop the history"""
    sites = Sites(scene)
    home = Home(sites, "first", "eu")
    home.recovers()
    lost = max(sites.all, key=lambda site: site.sockets("established", 8883))
    home.gateway = next(site for site in sites.all if site is not lost)
    sessions = "SELECT count(*) FROM pg_stat_activity WHERE "
    # This lock holds the site's next transaction open until the site is gone.
    lock = "BEGIN; LOCK home_cursors IN EXCLUSIVE MODE; SELECT pg_sleep(600)"
    scene.spawn("lock", "psql", f"{sites.database.shared}/eu", "-c", lock)
    until(lambda: sites.database.sql(f"{sessions} wait_event = 'PgSleep'"), "1", "the lock is held")
    home.plug.report(-1)
    waiting = f"{sessions} wait_event_type = 'Lock' AND client_addr = '{lost.host}'"
    until(lambda: sites.database.sql(waiting), "1", "the site waits for the lock")
    lost.vanish()
    sites.database.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event = 'PgSleep'")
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
    sites = Sites(scene)
    homes = sites.homes()
    for home in homes:
        home.recovers()
    (away := scene.folder / "away").mkdir()
    sites.all[2].serve("rclone", 8080, "rclone", "serve", "webdav", "--addr", f"{HOSTS[2]}:8080", away)
    remote = {"RCLONE_CONFIG_AWAY_TYPE": "webdav", "RCLONE_CONFIG_AWAY_URL": f"http://{HOSTS[2]}:8080", "NO_PROXY": "*"}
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
        url = f"{sites.database.shared}/{name}"
        count = ["psql", url, "-Atc", "SELECT count(*) FROM home_readings"]
        before = int(run(*count))
        sites.database.sql(f"DROP DATABASE {name} WITH (FORCE)")
        sites.database.sql(f"CREATE DATABASE {name}")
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


def promoted(scene: Scene) -> None:
    """after a standby is promoted, modules refill the readings that it had not received"""
    sites = Sites(scene)
    primary, standby = sites.database, Database(scene, sites.database)
    homes = sites.homes()
    with flowing(homes):
        for home in homes:
            home.recovers()
        position = primary.sql("SELECT pg_current_wal_flush_lsn()")
        until(lambda: standby.sql(f"SELECT pg_last_wal_replay_lsn() >= '{position}'"), "t", "the standby follows")
        standby.sql("ALTER SYSTEM SET primary_conninfo = ''")
        standby.sql("SELECT pg_reload_conf()")
        until(lambda: primary.sql("SELECT count(*) FROM pg_stat_replication"), "0", "the standby is cut off")
        for home in homes:
            home.plug.report(-1)
            home.equal_history(POWER)
        primary.end()
        equal(standby.sql("SELECT pg_promote()"), "t", "the promotion")
        sites.use(standby)
        for site in sites.all:
            site.process.stop()
            site.start()
    served(homes, sites.all)


if __name__ == "__main__":
    # The addresses and ports are fixed, so the checks get a network of their own.
    if not os.environ.get("SITES_ISOLATED"):
        os.environ["SITES_ISOLATED"] = "1"
        os.execvp("unshare", ["unshare", "--net", sys.executable, *sys.argv])
    run("ip", "link", "set", "lo", "up")
    main(lost_site, lost_transaction, restored, other_stores, promoted)
