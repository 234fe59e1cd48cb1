#!/usr/bin/env python3
"""Checks on real engines that /health fails exactly when commands do, and that a process hands its work over."""
# programs: hearsay-home
# needs: deb:initdb=postgresql deb:nats-server deb:influxd=influxdb conda:valkey-server deb:mosquitto isolated
# minutes: 3

import time
from concurrent.futures import ThreadPoolExecutor

from home.scene import RELAY, Module, Mosquitto, command_numbers
from lib.harness import Scene, equal, expect, free_port, main, run, until
from provider.engines import Postgres
from provider.roles import ROLES, Home, Provider, Single, is_healthy, names


def fails(gateway: Module, home: Home, part: str) -> None:
    """Checks that health and a command name a part, while the gateway stays ready."""
    names(gateway, "/health", "", part)
    order = {"device": "plug", "point": RELAY, "value": True}
    problem = gateway.call("PUT", f"/api/commands/c{next(command_numbers)}", order, 503, home.module.key)
    expect(part in problem["detail"], f"a command does not name {part}: {problem}")
    gateway.get("/ready")


def parts(scene: Scene) -> None:
    """a read-only PostgreSQL, no collector, and a Valkey that became a replica"""
    provider = Provider(scene)
    home, gateway = Home(provider, "first", "default"), provider.gateway

    def set_read_only(value: str) -> None:
        change = f"ALTER SYSTEM SET default_transaction_read_only = {value}"
        run("psql", provider.postgres.url, "-vON_ERROR_STOP=1", "-c", change, "-c", "SELECT pg_reload_conf()")

    def recovers() -> None:
        is_healthy(gateway)
        home.recovers()

    set_read_only("on")
    fails(gateway, home, "PostgreSQL")
    set_read_only("off")
    recovers()
    provider.replicas["collector"].process.stop()
    fails(gateway, home, "the collector")
    provider.replicas["collector"].start()
    recovers()
    run("valkey-cli", "-p", provider.valkey.port, "REPLICAOF", "127.0.0.1", free_port())
    # The module's last sign of life serves for this long.
    time.sleep(31)
    fails(gateway, home, "Valkey")
    run("valkey-cli", "-p", provider.valkey.port, "REPLICAOF", "NO", "ONE")
    recovers()


def stray(scene: Scene) -> None:
    """a second process without NATS says so; a restart is no second process; a lost module is logged once"""
    url = Postgres(scene).url
    first, second = (Single(scene, "--database", url, name=name) for name in ("one", "two"))
    home = Home(first, "first", "default")
    fails(second, home, "--nats")
    second.reported("other_bus")
    first.process.kill()
    first.start()
    first.get("/health")
    home.recovers()

    def logged(words: str) -> int:
        return sum(it.process.log.read_text().count(words) for it in (first, second))

    home.module.process.stop()
    until(lambda: logged("lost the module of the home first"), 1, "lines about the loss", 90)
    fields = first.get("/api/homes")[0]
    expect(not fields["connected"] and fields["last_contact"] and fields["rate"] == 0, f"the lost home: {fields}")
    second.get("/health")
    home.module.start()
    until(lambda: logged("the home first is back"), 1, "lines about the return", 60)
    equal(logged("lost the module"), 1, "lines about the loss")


def handover(scene: Scene) -> None:
    """each role behind the gateway is replaced, with mosquitto as the broker, and no request fails"""
    provider = Provider(scene, Mosquitto(scene))
    home = Home(provider, "first", "default")

    def replace_all() -> None:
        for role in ROLES[1:]:
            provider.add(role, f"{role}-2")
            provider.await_replicas(role, 2)
            old = provider.replicas[role].process
            old.stop()
            expect("did not finish" not in old.log.read_text(), f"the {role} did not drain")

    with ThreadPoolExecutor(1) as pool:
        replacing = pool.submit(replace_all)
        while not replacing.done():
            home.obeys()
            key = {"name": f"k{next(command_numbers)}", "role": "member"}
            statuses = [home.remote("/api/keys", "POST", key)[0], home.remote(f"/api/keys/{key['name']}", "DELETE")[0]]
            equal([*statuses, home.remote(home.history_path())[0]], [201, 204, 200], "the statuses")
        replacing.result()
    home.recovers()


if __name__ == "__main__":
    main(parts, stray, handover)
