#!/usr/bin/env python3
"""Checks a provider whose roles are separate processes, on PostgreSQL, NATS, Valkey and InfluxDB."""
# programs: hearsay-home
# needs: deb:initdb=postgresql deb:nats-server deb:influxd=influxdb conda:valkey-server conda:grpcurl
# needs: deb:mosquitto deb:mosquitto_pub=mosquitto-clients isolated
# minutes: 4

import contextlib
import itertools
import json
import math
import secrets
import shutil
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any
from urllib.parse import urlencode, urlsplit

from home.grpc import Caller, receive
from home.scene import DAY, HOUR, POWER, RELAY, Module, Mosquitto, Plug, add_past, command_numbers, sensor
from lib.harness import Scene, equal, expect, free_port, main, run, until
from provider.engines import Engine, Influx, Nats, Postgres, Valkey

ROLES = ["gateway", "registry", "commander", "telemetry", "collector"]
NOTE = "sensor.note"
NUMBERS = [0, -1.5, 0.1, 1e-7, 123456789.125, -4e15, 7]
TEXTS = ['say "hi"', "it's", "back\\slash", "end\\", "a,b=c d", "two\nlines", "nul\0byte", "100%41", "ü€😀", "true"]
TEXTS += [""]
PAGE = 5000
PATIENCE = 90
# The history of a day has at most 5,000 buckets.
STEPS = [20_000, 60_007, HOUR]


class OtherNats(Nats):
    name = "other-nats"


class Replica(Module):
    """A process with one role. Its requests carry the operator's key."""

    def __init__(self, provider: "Provider", role: str, name: str) -> None:
        self.provider, self.role, self.name = provider, role, name
        self.scene, self.data, self.trust = provider.scene, provider.scene.folder / name, None
        self.start()

    def start(self) -> None:
        provider = self.provider
        flags = [*provider.flags, "--roles", self.role, "--data", self.data, "--internal", "127.0.0.1:0"]
        flags += ["--http", "127.0.0.1:0", "--grpc", "127.0.0.1:0"]
        if provider.broker:
            flags += ["--broker", provider.broker.url]
        else:
            flags += ["--mqtt", provider.uplink, "--uplink", f"mqtt://{provider.uplink}"]
        if others := [it for it in provider.replicas.values() if it.process.child.poll() is None]:
            flags += ["--join", ",".join(urlsplit(it.urls["internal"]).netloc for it in others)]
        self.launch([self.scene.program, "provider", *flags], "operator-key")


class Provider:
    """The engines, and a process for each role. The region `default` is in PostgreSQL, and `eu` in InfluxDB."""

    def __init__(self, scene: Scene, broker: Mosquitto | None = None) -> None:
        self.scene, self.broker, self.uplink = scene, broker, f"127.0.0.1:{free_port()}"
        self.postgres, self.nats, self.valkey, self.influx = Postgres(scene), Nats(scene), Valkey(scene), Influx(scene)
        keyring = scene.folder / "keyring"
        keyring.touch(0o600)
        keyring.write_text(f"1 {secrets.token_hex(32)}\n")
        self.flags: list[object] = ["--database", self.postgres.url, "--nats", self.nats.url]
        self.flags += ["--cache", self.valkey.url, "--series", f"eu={self.influx.url}", "--keyring", keyring]
        self.replicas: dict[str, Replica] = {}
        for role in ROLES:
            self.add(role, role)
        self.gateway = self.replicas["gateway"]
        for role in ROLES:
            self.await_replicas(role, 1)

    def add(self, role: str, name: str) -> None:
        self.replicas[name] = Replica(self, role, name)

    def await_replicas(self, role: str, count: int) -> None:
        until(lambda: self.gateway.metric(f'replicas{{role="{role}"}}'), count, f"replicas of {role}", PATIENCE)

    def homes(self) -> list["Home"]:
        return [Home(self, "first", "default"), Home(self, "second", "eu")]


class Single(Module):
    """A provider in one process. Its requests carry the operator's key."""

    def __init__(self, scene: Scene, *flags: object, name: str = "provider") -> None:
        self.scene, self.name, self.data, self.trust = scene, name, scene.folder / name, None
        self.gateway: Module = self
        self.created = time.monotonic()
        self.command_line = [scene.program, "provider", "--data", self.data, *flags]
        self.command_line += ["--http=127.0.0.1:0", "--grpc=127.0.0.1:0"]
        if "--broker" not in flags:
            self.command_line += [f"--mqtt=127.0.0.1:{free_port()}"]
        self.start()

    def start(self) -> None:
        self.launch(self.command_line, "operator-key")


def add_home(gateway: Module, name: str, region: str = "default") -> Any:
    return gateway.call("POST", "/api/homes", {"name": name, "region": region}, 201)


class Home:
    """A module with a plug, which has joined a provider. Without a token, the home is created first."""

    def __init__(self, provider: Provider | Single, name: str, region: str, token: str = "") -> None:
        self.name, self.gateway = name, provider.gateway
        token = token or add_home(self.gateway, name, region)["token"]
        self.module = Module(provider.scene, "--provider", token, name=name)
        self.plug = Plug(self.module)
        self.start = self.module.now() - HOUR
        self.plug.report(0.25)
        self.shows(0.25)

    def remote(self, path: str, method: str = "GET", body: object = None) -> tuple[int, Any]:
        return self.gateway.request(method, path, body, self.module.key)

    def shows(self, power: float) -> None:
        def get() -> object:
            status, device = self.remote("/api/devices/plug")
            return device["points"].get(POWER, {}).get("value") if status == 200 else device

        until(get, power, f"the power of {self.name} at the provider", PATIENCE)

    def history_path(self, point: str = POWER, **query: int) -> str:
        return "/api/history?" + urlencode({"device": "plug", "point": point, "from": self.start, **query})

    def equal_history(self, point: str) -> list[Any]:
        """Awaits that the provider has the module's pages. Returns their values."""
        values: list[Any] = []
        query = {"from": self.start, "to": self.start + 2 * HOUR}
        while query["from"] is not None:
            page = self.equal_page(self.history_path(point, **query))
            values += [value for _, value in page["readings"]]
            query["from"] = page["next"]
        return values

    def equal_page(self, path: str) -> Any:
        page = self.module.get(path)
        # As text, since Python takes True for 1.
        until(lambda: repr(self.remote(path)), repr((200, page)), f"{path} of {self.name}", PATIENCE)
        return page

    def equal_buckets(self, point: str) -> None:
        for step in STEPS:
            path = self.history_path(point, to=min(self.start + 2 * HOUR, self.module.now()), step=step)
            wanted, got = self.module.get(path)["buckets"], self.gateway.call("GET", path, key=self.module.key)
            expect(wanted, f"{path} of {self.name} is empty")
            equal([it[0] for it in got["buckets"]], [it[0] for it in wanted], f"the times in {path} of {self.name}")
            for ours, theirs in zip(wanted, got["buckets"], strict=True):
                is_close = all(math.isclose(a, b, abs_tol=1e-9) for a, b in zip(ours, theirs, strict=True))
                expect(is_close, f"{path} of {self.name}: expected {ours}, got {theirs}")

    def obeys(self) -> None:
        """Checks that a command at the provider switches the plug once, and is confirmed."""
        wanted, path = not self.module.value("plug", RELAY), f"/api/commands/c{next(command_numbers)}"
        self.gateway.call("PUT", path, {"device": "plug", "point": RELAY, "value": wanted}, 201, self.module.key)
        self.plug.obey(b"ON" if wanted else b"OFF")
        until(lambda: self.remote(path)[1].get("state"), "confirmed", f"the command of {self.name}", PATIENCE)
        equal(self.plug.commands(0.1), [], "further commands")

    def recovers(self) -> None:
        """Awaits that a new value and the history reach the provider, and commands the plug."""
        power = next(command_numbers) + 0.75
        self.plug.report(power)
        self.shows(power)
        self.equal_history(POWER)
        self.obeys()


@contextlib.contextmanager
def flowing(homes: list[Home]) -> Iterator[None]:
    """Sends ten readings of NOTE a second to each home. At the end, the provider must have them all."""
    clients, done = [home.module.connect() for home in homes], threading.Event()
    for client in clients:
        client.publish(*note(), retain=True)

    def send() -> list[str]:
        sent = []
        for number in itertools.count():
            sent.append(f"note {number}")
            for client in clients:
                client.publish("plug/note", sent[-1])
            if done.wait(0.1):
                break
        return sent

    with ThreadPoolExecutor() as pool:
        sender = pool.submit(send)
        try:
            yield
        finally:
            done.set()
    for home in homes:
        equal(home.equal_history(NOTE), sender.result(), f"the notes of {home.name}")


def note() -> tuple[str, object]:
    topic, _ = sensor("plug", "note")
    return topic, {"device": {"identifiers": ["plug"], "name": "plug"}, "name": "note", "state_topic": "plug/note"}


def names(server: Module, path: str, key: str, part: str) -> None:
    """Awaits the status 503 with an error that names a part."""

    def get() -> object:
        status, content = server.request("GET", path, key=key)
        return part if status == 503 and part in content["detail"] else (status, content)

    until(get, part, f"the error of {path} at {server.name}", PATIENCE)


def regions(scene: Scene) -> None:
    """in both regions, histories equal the module's, commands are confirmed, and homes are deleted"""
    provider = Provider(scene)
    homes = provider.homes()
    for home in homes:
        client = home.plug.client
        client.publish(*note(), retain=True)
        for text in TEXTS:
            client.publish("plug/note", text)
        equal(home.equal_history(NOTE), TEXTS, f"the texts of {home.name}")
        numbers = [*NUMBERS, *(number / 8 for number in range(PAGE))]
        client.publish_all(("plug/state", {"power": number}) for number in numbers)
        equal(home.equal_history(POWER), [0.25, *numbers], f"the numbers of {home.name}")
        home.obeys()
        home.obeys()
        equal(home.equal_history(RELAY), [False, True, False], f"the bools of {home.name}")
        home.equal_buckets(POWER)
        home.equal_buckets(RELAY)
    expect("home=second" in provider.influx.series(), "InfluxDB lacks the home of its region")
    expect("home=first" not in provider.influx.series(), "InfluxDB has the home of another region")
    for home in homes:
        home.recovers()
        provider.gateway.call("DELETE", f"/api/homes/{home.name}", status=204)
        equal(home.remote("/api/devices")[0], 401, f"the status for the key of {home.name}")
    equal(provider.gateway.get("/api/homes"), [], "the homes")
    expect("home=second" not in provider.influx.series(), "InfluxDB keeps a deleted home")
    rows = run("psql", provider.postgres.url, "-Atc", "SELECT count(*) FROM home_readings")
    equal(rows, "0\n", "the readings in PostgreSQL")
    for replica in provider.replicas.values():
        replica.process.stop()


def killed_roles(scene: Scene) -> None:
    """errors name a killed role, and no reading is missing after its restart"""
    provider = Provider(scene)
    homes = provider.homes()
    paths = {"registry": "/api/rules", "commander": "/api/devices", "telemetry": homes[0].history_path()}
    with flowing(homes):
        for role, replica in provider.replicas.items():
            replica.process.kill()
            if role in paths:
                names(provider.gateway, paths[role], homes[0].module.key, f"the {role} role")
            if role == "collector":
                refuses_commands(homes[0], "the collector is not running")
            time.sleep(2)
            replica.start()
            for home in homes:
                for path in paths.values():
                    works(home, path)
                home.recovers()


def refuses_commands(home: Home, reason: str) -> None:
    # NATS must notice the closed connection first.
    time.sleep(1)
    status, problem = home.remote("/api/commands/refused", "PUT", {"device": "plug", "point": RELAY, "value": True})
    expect(status == 503 and reason in problem["detail"], f"the response to a command: {status} {problem}")
    equal(home.remote("/api/commands/refused")[0], 404, "the status of a refused command")


def works(home: Home, path: str) -> None:
    until(lambda: (it := home.remote(path))[0] == 200 or it, True, f"{path} of {home.name}", PATIENCE)


def killed_engines(scene: Scene) -> None:
    """errors name a killed engine, no reading is missing after its restart, and an emptied cache refills"""
    provider = Provider(scene)
    first, second = homes = provider.homes()
    outages: list[tuple[Engine, Module, str, str]] = [
        (provider.influx, provider.gateway, second.history_path(), "the region eu (InfluxDB)"),
        (provider.valkey, provider.gateway, "/api/devices", "Valkey"),
        (provider.nats, provider.gateway, "/health", "NATS"),
        (provider.postgres, provider.gateway, "/api/rules", "the database"),
    ]
    with flowing(homes):
        for engine, server, path, part in outages:
            engine.kill()
            names(server, path, second.module.key, part)
            if engine is provider.influx:
                first.recovers()
                second.obeys()
            time.sleep(2)
            engine.start()
            for replica in provider.replicas.values():
                is_healthy(replica)
            for home in homes:
                home.recovers()
        for home in homes:
            home.plug.report(-1)
            home.shows(-1)
        provider.valkey.flush()
        for home in homes:
            home.shows(-1)
            home.obeys()


def is_healthy(replica: Replica) -> None:
    until(lambda: replica.request("GET", "/health")[0], 200, f"the health of {replica.name}", PATIENCE)


def load(scene: Scene) -> None:
    """`load` finds no loss in either region, and deletes its homes"""
    gateway = Provider(scene).gateway
    for region in ("default", "eu"):
        flags = f"--homes 3 --points 10 --rate 100 --seconds 3 --region {region} --json".split()
        report = json.loads(run(scene.program, "load", gateway.urls["http"], "--key", gateway.key, *flags))
        expect(report["verified"] > 0 and report["commands"] > 0, f"the report of {region}: {report}")
        equal(gateway.get("/api/homes"), [], "the homes")


def replicas(scene: Scene) -> None:
    """no request fails after one of two replicas is killed"""
    provider = Provider(scene)
    home = Home(provider, "first", "default")
    paths = {"registry": "/api/rules", "commander": "/api/devices", "telemetry": home.history_path()}
    home.recovers()
    for role, path in paths.items():
        provider.add(role, f"{role}-2")
        provider.await_replicas(role, 2)
        provider.replicas[role].process.kill()
        for _ in range(10):
            provider.gateway.call("GET", path, key=home.module.key)
    home.recovers()


def revoked(scene: Scene) -> None:
    """a revoked key ends its REST and gRPC streams within two seconds, at the gateway and at the module"""
    provider = Provider(scene)
    home = Home(provider, "first", "default")
    key = provider.gateway.call("POST", "/api/keys", {"name": "tenant", "role": "member"}, 201, home.module.key)["key"]
    until(lambda: home.module.request("GET", "/api/session", key=key)[0], 200, "the key at the module", PATIENCE)
    servers = [provider.gateway, home.module]
    events = [scene.enter_context(contextlib.closing(it.send("GET", "/api/stream", key=key))) for it in servers]
    responses = [connection.getresponse() for connection in events]
    watches = [Caller(server, key).stream("Watch") for server in servers]
    for watch in watches:
        equal(receive(watch, PATIENCE)["id"], "plug", "the first device of a stream")
    provider.gateway.call("DELETE", "/api/keys/tenant", status=204, key=home.module.key)
    start = time.monotonic()
    for response in responses:
        expect(b"event: device" in response.read(), "a stream has no device")
    # grpcurl exits with 64 plus the code UNAUTHENTICATED.
    equal([watch.child.wait(PATIENCE) for watch in watches], [80, 80], "the exit codes of grpcurl")
    expect((elapsed := time.monotonic() - start) < 2, f"the streams ended after {elapsed:.1f} s")


def retention(scene: Scene) -> None:
    """--keep deletes old readings in both stores, and modules do not send them again"""
    provider = Provider(scene)
    homes = provider.homes()
    for home in homes:
        equal(home.equal_history(POWER), [0.25], f"the history of {home.name}")
    telemetry = provider.replicas["telemetry"]
    telemetry.process.stop()
    provider.flags += ["--keep", "1s"]
    telemetry.start()

    def values(home: Home) -> object:
        status, page = home.remote(home.history_path())
        return [value for _, value in page["readings"]] if status == 200 else page

    for home in homes:
        until(partial(values, home), [], f"the old history of {home.name}", PATIENCE)
    telemetry.process.stop()
    del provider.flags[-2:]
    telemetry.start()
    for home in homes:
        home.plug.report(1.5)
        until(partial(values, home), [1.5], f"the new history of {home.name}", PATIENCE)


def clock_ahead(scene: Scene) -> None:
    """when all readings look too old, the first pass of --keep deletes only a day of them"""
    postgres, influx = Postgres(scene), Influx(scene)
    provider = Single(scene, "--database", postgres.url, "--series", f"eu={influx.url}")
    homes = [Home(provider, "a", "eu"), Home(provider, "b", "eu"), Home(provider, "c", "default")]
    now = homes[0].module.now()

    def oldest(home: Home) -> int | None:
        page = provider.call("GET", home.history_path(to=now), key=home.module.key)
        return min((at for at, _ in page["readings"]), default=None)

    for home, days in zip(homes, [5, 10, 10], strict=True):
        home.start = now - days * DAY
        add_past(home.module, range(home.start, now - DAY, HOUR))
        until(partial(oldest, home), home.start, f"the past of {home.name}", PATIENCE)
    provider.process.stop()
    provider.command_line += ["--keep", "1h"]
    provider.start()
    for home in homes[1:]:
        until(partial(oldest, home), home.start + DAY, f"the oldest reading of {home.name}", 2 * PATIENCE)
    equal(oldest(homes[0]), homes[0].start, "the oldest reading of the younger home")


def other_bus(scene: Scene) -> None:
    """a collector on another NATS than the other roles names the cause"""
    provider = Provider(scene)
    collector = provider.replicas["collector"]
    collector.process.stop()
    provider.flags[provider.flags.index("--nats") + 1] = OtherNats(scene).url
    collector.start()
    Module(scene, "--provider", add_home(provider.gateway, "first")["token"])
    until(lambda: "or has another --nats" in collector.process.log.read_text(), True, "the warning", PATIENCE)


def restores(scene: Scene) -> None:
    """PostgreSQL takes the history of a restored module again, and a refused start leaves it empty"""
    postgres = Postgres(scene)
    provider = Single(scene, "--database", postgres.url)
    home, backup = Home(provider, "first", "default"), scene.folder / "backup"
    # More than one batch: only the later ones continue the cursor.
    home.plug.client.publish_all(("plug/state", {"power": number}) for number in range(2 * PAGE))
    home.equal_history(POWER)
    home.module.process.stop()
    run(scene.program, "backup", backup, "--data", home.module.data)
    shutil.rmtree(home.module.data)
    run(scene.program, "restore", backup, "--data", home.module.data)
    home.module.start()
    home.plug = Plug(home.module)
    home.recovers()

    provider.process.stop()
    run("psql", postgres.url, "-qc", "DROP SCHEMA public CASCADE; CREATE SCHEMA public")
    refused = scene.spawn("refused", *provider.command_line)
    equal(refused.child.wait(PATIENCE), 1, "the exit code on an empty database")
    expect("the database is empty" in refused.log.read_text(), "the error does not name the cause")
    equal(run("psql", postgres.url, "-Atc", "SELECT to_regclass('home_versions')"), "\n", "a table")


def broker(scene: Scene) -> None:
    """modules reach two collectors through mosquitto, and one of them suffices"""
    provider = Provider(scene, Mosquitto(scene))
    provider.add("collector", "collector-2")
    homes = provider.homes()
    with flowing(homes):
        for home in homes:
            home.recovers()
        provider.replicas["collector"].process.kill()
        for home in homes:
            home.recovers()


if __name__ == "__main__":
    failures = [killed_roles, killed_engines, clock_ahead, other_bus]
    main(regions, *failures, load, replicas, revoked, retention, restores, broker)
