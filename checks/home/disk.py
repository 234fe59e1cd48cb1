#!/usr/bin/env -S python3 -B
"""Runs the module on a small tmpfs and fills that."""
# programs: hearsay-home
# needs: namespaces isolated
# minutes: 1

import contextlib
import time
from pathlib import Path

from home.mqtt_client import publication
from home.scene import MIB, POWER, Module, Plug, capped, sensor
from lib.harness import Scene, equal, expect, main, run, until

FIELDS = [f"p{number}" for number in range(20)]


def small_disk(scene: Scene, size: int) -> Path:
    disk = scene.folder / "disk"
    disk.mkdir()
    run("mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", disk)
    scene.callback(run, "umount", disk)
    return disk


def add_readings(plug: Plug, values: range) -> None:
    plug.client.publish_all(("meter/state", dict.fromkeys(FIELDS, value)) for value in values)


def database_size(module: Module) -> int:
    return int(module.query("SELECT page_count * page_size FROM pragma_page_count, pragma_page_size"))


def low(scene: Scene) -> None:
    """with under 100 MB free the oldest readings make room for new ones; with more, all stay"""
    disk = small_disk(scene, 150 * MIB)
    with capped(scene, 50, data=disk / "home") as plug:
        module = plug.module
        plug.client.publish_all(sensor("meter", field) for field in FIELDS)
        add_readings(plug, range(5000))
        equal(module.history("meter", "sensor.p0")[0], 0, "the oldest reading while there is room")
        equal(module.exceeded("disk"), 0, "the counter while there is room")

        (disk / "ballast").write_bytes(bytes(60 * MIB))
        before = database_size(module)
        add_readings(plug, range(5000, 20_000))
        grown = database_size(module) - before
        expect(grown < before / 4, f"the database grew from {before} bytes by {grown}")
        kept = module.history("meter", "sensor.p0", to=module.now() + 60_000)
        expect(kept[0] >= 5000, f"the oldest reading is still {kept[0]}")
        last = "SELECT max(readings.value) FROM readings JOIN points ON readings.point = id WHERE device = 'meter'"
        equal(module.query(last), 19_999, "the newest reading")
        module.reported("disk")

        (disk / "ballast").unlink()
        add_readings(plug, range(20_000, 22_000))
        equal(module.history("meter", "sensor.p0")[0], kept[0], "the oldest reading when there is room again")


def fill(disk: Path) -> None:
    with contextlib.suppress(OSError), (disk / "ballast").open("wb", buffering=0) as ballast:
        while True:
            ballast.write(bytes(MIB))


def is_acknowledged(module: Module, power: int) -> bool:
    with contextlib.suppress(TimeoutError, ConnectionError):
        module.connect().publish("plug/state", {"power": power}, timeout=3)
        return True
    return False


def exhaust(module: Module) -> list[int]:
    """Reports until an acknowledgement is missing, which takes the rest of a page. Returns the acknowledged values."""
    first_missing = next((power for power in range(100) if not is_acknowledged(module, power)), None)
    expect(first_missing is not None, "messages are acknowledged on a full disk")
    return list(range(first_missing or 0))


def full(scene: Scene) -> None:
    """a database that cannot write means no acknowledgement, and 503 for commands and /health; then it recovers"""
    disk = small_disk(scene, 20 * MIB)
    with capped(scene, 100, data=disk / "home") as plug:
        module = plug.module
        plug.report(-1)
        fill(disk)
        acknowledged = [-1, *exhaust(module)]
        expect(not is_acknowledged(module, 1000), "a later message was acknowledged")
        module.call("GET", "/health", status=503)
        equal(module.get("/api/session")["writable"], False, "writable")
        for _ in range(3):
            module.switch("plug", True, 503, expires_at=module.now() + 59_000)
        module.call("PATCH", "/api/devices/plug", {"room": "hall"}, 503)
        equal(module.history("plug", POWER), acknowledged, "the readings on a full disk")
        module.reported("database")
        start = module.process.cpu_seconds()
        time.sleep(2)
        expect(module.process.cpu_seconds() - start < 0.5, "the module is busy while it waits for the disk")

        (disk / "ballast").unlink()
        until(lambda: module.request("GET", "/health")[0], 200, "the status of /health")
        equal(plug.commands(), [], "commands that were answered with 503")
        equal(module.get("/api/devices/plug")["room"], None, "the room that was answered with 503")
        equal(module.history("plug", POWER)[: len(acknowledged)], acknowledged, "the readings after the recovery")
        equal(module.query("PRAGMA integrity_check"), "ok", "the integrity")


def virtual_point_when_full(scene: Scene) -> None:
    """a stored virtual point has the value of the last command that was not answered with 503, also after a kill"""
    disk = small_disk(scene, 20 * MIB)
    module = Module(scene, data=disk / "home")
    module.call("PUT", "/api/virtual/count", {"type": "number"}, 201)
    fill(disk)

    def is_refused(value: int) -> bool:
        order = {"device": "virtual:count", "point": "value", "value": value}
        return module.request("PUT", f"/api/commands/c{value}", order)[0] == 503

    first_refused = next(value for value in range(1, 100) if is_refused(value))
    equal(module.value("virtual:count", "value"), first_refused - 1, "the value on a full disk")
    module.process.kill()
    (disk / "ballast").unlink()
    module.start()
    equal(module.value("virtual:count", "value"), first_refused - 1, "the value after a kill")


def full_under_load(scene: Scene) -> None:
    """reports that cannot be saved do not pile up in memory"""
    disk = small_disk(scene, 20 * MIB)
    with capped(scene, 100, data=disk / "home") as plug:
        module = plug.module
        plug.client.publish_all(sensor("meter", field) for field in FIELDS)
        fill(disk)
        exhaust(module)
        flood = module.connect()
        flood.socket.settimeout(3)
        # The broker may also stop reading, or disconnect.
        with contextlib.suppress(TimeoutError, ConnectionError):
            for value in range(200_000):
                flood.socket.sendall(publication("meter/state", dict.fromkeys(FIELDS, value)))
        flood.close()
        module.call("GET", "/health", status=503)
        run("mount", "-o", f"remount,size={500 * MIB}", disk)
        until(lambda: module.request("GET", "/health")[0], 200, "the status of /health", 60)


def killed_when_full(scene: Scene) -> None:
    """a kill on a full disk loses no acknowledged reading"""
    disk = small_disk(scene, 20 * MIB)
    module = Module(scene, data=disk / "home")
    Plug(module).report(-1)
    fill(disk)
    acknowledged = [-1, *exhaust(module)]
    module.process.kill()
    (disk / "ballast").unlink()
    module.start()
    equal(module.history("plug", POWER)[: len(acknowledged)], acknowledged, "the readings")
    Plug(module).works()


if __name__ == "__main__":
    main(low, full, virtual_point_when_full, full_under_load, killed_when_full)
