#!/usr/bin/env -S python3 -B
"""Measures a module with 200 rules and 50 guards or computed points, and a year's chart beside a day's.

The load is that of beside_assistant.py. Computed points store readings too, and these count in the rates.

The peer is release 0.1.4 (76bf4200) with the same rules, but with neither guards nor computed points.
HEARSAY_RELEASED names that release's program, which is otherwise built from git. A missed goal is no error.
"""
# programs: hearsay-home
# minutes: 6

import contextlib
import itertools
import os
import shutil
import sqlite3
import statistics
import threading
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from beside_assistant import (  # type: ignore[import-not-found]
    DEVICES,
    FIELDS,
    RATE,
    System,
    describe,
    row,
    system_of,
    values,
    verdict,
)

from home.mqtt_client import publication
from home.scene import DAY, HOUR, RELAY, Module, add_past, plug, sensor
from lib.harness import Scene, equal, expect, main, run, until

RELEASE = "76bf4200"
RULES, GUARDS, COMPUTED_POINTS, PLUGS, RUNS = 200, 50, 50, 50, 5
# Each has over 50,000 readings in all runs together, so that it includes the work on summaries.
LOADS = {f"{RATE} messages a second": (7 * RATE, RATE), "full speed": (50_000, None)}
MINUTE, YEAR, REQUESTS = 60_000, 365 * DAY, 300


def released(scene: Scene) -> Path:
    if named := os.environ.get("HEARSAY_RELEASED"):
        return Path(named).resolve()
    repository = Path(__file__).resolve().parents[2]
    target, archive, source = repository / "target" / RELEASE, scene.folder / "source.tar", scene.folder / "source"
    program = target / "release/hearsay-home"
    if not program.exists():
        run("git", "-C", repository, "archive", "-o", archive, RELEASE)
        shutil.unpack_archive(archive, source)
        build = "cargo build --release --locked -p hearsay-home --target-dir".split()
        run("env", "-C", source, *build, target, seconds=None)
    return program


def rule(number: int) -> dict[str, object]:
    """Returns one of eight kinds of rules. A meter's power rises to 2,000 W within 541 reports, and starts again."""
    power, voltage, current = ({"device": DEVICES[number % len(DEVICES)], "point": f"sensor.{it}"} for it in FIELDS)
    relay = {"device": f"plug{number % PLUGS}", "point": RELAY}
    on, off, high = relay | {"value": True}, relay | {"value": False}, power | {"above": 10 * number}
    kinds: list[dict[str, object]] = [
        {"when": high, "then": off},
        {"when": high | {"for": 2000}, "then": on},
        {"when": voltage | {"above": 230, "for": MINUTE}, "then": off},
        {"when": high, "if": [voltage | {"below": 230}, {"after": "06:00", "before": "22:00"}], "then": off},
        {"when": current | {"above": number / 20}, "then": on, "keep": True},
        {"when": {"after": "sunset", "before": "sunrise"}, "if": [high], "then": on, "keep": True},
        {"when": {"at": f"{number % 24:02}:{number % 60:02}"}, "if": [high], "then": on},
        {"when": current | {"below": number / 20}, "then": relay | {"toggle": True}},
    ]
    return kinds[number % len(kinds)]


def guard(number: int) -> dict[str, object]:
    """Returns one of four kinds of guards, for a plug that rules turn on and off."""
    power, voltage, _ = ({"device": DEVICES[number % len(DEVICES)], "point": f"sensor.{it}"} for it in FIELDS)
    kinds: list[dict[str, object]] = [
        {"while": [power | {"above": 1800}, power | {"lost": True}, {"alarm": "smoke"}]},
        {"while": [voltage | {"above": 230, "for": MINUTE}], "longest": HOUR},
        {"longest": 5000, "shortest_pause": 2000},
        {"while": [{"after": "01:00", "before": "02:00"}, power | {"below": 100}]},
    ]
    return {"device": f"plug{number % PLUGS}", "point": RELAY, "safe": False} | kinds[number % len(kinds)]


def computed_point(number: int) -> dict[str, object]:
    """Returns one of five kinds of computed points. Together they have each meter as an input at least once."""
    meters = [DEVICES[(2 * number + offset) % len(DEVICES)] for offset in range(4)]
    powers, voltages, currents = ([{"device": it, "point": f"sensor.{field}"} for it in meters] for field in FIELDS)
    kinds: list[dict[str, object]] = [
        {"compute": "difference", "inputs": voltages[:2]},
        {"compute": "sum", "inputs": powers},
        {"compute": "mean", "inputs": currents[:2]},
        {"compute": "energy", "inputs": powers[:1]},
        {"template": "{{ (a * b) | round(1) }}", "inputs": [voltages[0], currents[1]]},
    ]
    return kinds[number % len(kinds)]


def add_plugs(module: Module) -> None:
    """Describes plugs, which obey in the background."""
    listener, reporter = module.connect(), module.connect()
    listener.subscribe("+/set")
    for number in range(PLUGS):
        reporter.publish_all([*plug(f"plug{number}"), (f"plug{number}/relay", "OFF")], retain=True)

    def obey() -> None:
        with contextlib.suppress(OSError, ValueError):
            for message in listener.messages(3600):
                reporter.socket.sendall(publication(message.topic.replace("/set", "/relay"), message.payload))

    threading.Thread(target=obey, daemon=True).start()


def start(scene: Scene, name: str) -> tuple[Module, System]:
    module = Module(scene, name=name)
    system = system_of(module)
    describe(system.clients[0])
    add_plugs(module)
    module.call("PUT", "/api/place", {"zone": "Europe/Berlin", "latitude": 52.5, "longitude": 13.4})
    for number in range(RULES):
        module.call("PUT", f"/api/rules/rule-{number}", rule(number), 201)

    # The plugs' reports count as the cost of rules, not as readings. Those of computed points are counted separately.
    system.counting = f"SELECT coalesce(max(n), 0) - ({count_readings(RELAY, 'value')}) FROM readings"
    return module, system


def count_readings(*points: str) -> str:
    """Returns the query for the number of readings of all points with these ids."""
    ids = ", ".join(f"'{point}'" for point in points)
    return f"SELECT count(*) FROM readings WHERE point IN (SELECT id FROM points WHERE point IN ({ids}))"


def spread(figures: Sequence[float]) -> str:
    return f"{statistics.harmonic_mean(figures):,.0f} ({min(figures):,.0f} to {max(figures):,.0f})"


def rate_row(label: str, new: Sequence[float], old: Sequence[float]) -> None:
    ratio = statistics.harmonic_mean(new) / statistics.harmonic_mean(old)
    row(label, spread(new), spread(old), f"{ratio:.2f}", verdict("0.9", ratio >= 0.9))


def guards(scene: Scene) -> None:
    """readings per CPU second and idle memory, with guards"""
    module = compare(scene, "guards", {f"guards/guard-{it}": guard(it) for it in range(GUARDS)})
    expect(module.query("SELECT count(*) FROM commands WHERE issuer LIKE 'guard:%'"), "no guard has acted")


def computed_points(scene: Scene) -> None:
    """readings per CPU second and idle memory, with computed points"""
    compare(scene, "computed points", {f"virtual/point-{it}": computed_point(it) for it in range(COMPUTED_POINTS)})


def compare(scene: Scene, kind: str, additions: Mapping[str, object]) -> Module:
    """Measures today's module with the additions, by their paths in the API, beside the release's without them."""
    module, ours = start(scene, "today")
    for path, addition in additions.items():
        module.call("PUT", f"/api/{path}", addition, 201)
    scene.program = released(scene)
    _, theirs = start(scene, RELEASE)

    row("", f"today, with {len(additions)} {kind}", RELEASE, "ratio", "goal")
    row(*"-----")
    memory = [system.idle_memory() for system in (ours, theirs)]
    row("idle memory, MiB resident", *(f"{it:.1f}" for it in memory), "", verdict("under 26", memory[0] < 26))

    for label, (count, rate) in LOADS.items():
        commands_before = module.query("SELECT count(*) FROM commands")
        computed_before = module.query(count_readings("value"))
        # The modules take turns, so that other work on the machine slows both alike.
        runs = [system.ingest(count, rate) for _ in range(RUNS) for system in (ours, theirs)]
        equal([it.stored for it in runs], [it.offered for it in runs], "the stored readings")

        new, old = ([it.per_cpu_second for it in runs[side::2]] for side in (0, 1))
        computed = module.query(count_readings("value")) - computed_before
        share = computed / sum(it.stored for it in runs[::2])
        rate_row(f"readings per CPU second, {label}", [it * (1 + share) for it in new], old)
        if computed:
            rate_row("the same, without the readings of computed points", new, old)
        row("commands of rules meanwhile", f"{module.query('SELECT count(*) FROM commands') - commands_before:,}")

    expect(module.query("SELECT count(*) FROM commands WHERE state = 'confirmed'"), "no rule has acted")
    return module


def charts(scene: Scene) -> None:
    """charts of 30 points with a year of history: a reading a minute for 90 days, and one in 15 minutes before"""
    module, devices = Module(scene, "--keep=2y"), DEVICES[:10]
    client, now = module.connect(), module.now()
    client.publish_all((sensor(device, field) for device in devices for field in FIELDS), retain=True)
    client.publish_all((f"{device}/state", values(0)) for device in devices)
    add_past(module, range(now - YEAR - DAY, now - 90 * DAY, 15 * MINUTE))
    add_past(module, range(now - 90 * DAY, now, MINUTE))
    until(lambda: module.query("SELECT max(n) - (SELECT n FROM summarised) FROM readings"), 0, "the backlog", 300)
    # By default, only these readings would be left.
    with contextlib.closing(sqlite3.connect(module.data / "home.db", timeout=30)) as database, database:
        database.execute("DELETE FROM readings WHERE at < ?", [now - 90 * DAY])
    hour = now // HOUR * HOUR
    queries = {
        "a day, in steps of 10 minutes": (now - DAY, 10 * MINUTE),
        "a year, in days from a whole hour": (hour - YEAR, DAY),
        "a year, in days from half past": (hour - YEAR - HOUR // 2, DAY),
    }
    times: dict[str, list[float]] = {label: [] for label in queries}
    for device, field in itertools.islice(itertools.cycle(itertools.product(devices, FIELDS)), REQUESTS):
        for label, (first, step) in queries.items():
            path = f"/api/history?device={device}&point=sensor.{field}&from={first}&to={now}&step={step}"
            began = time.perf_counter()
            buckets = module.get(path)["buckets"]
            times[label].append((time.perf_counter() - began) * 1000)
            expect(len(buckets) >= (now - first) // step, f"{label} has {len(buckets)} buckets")
    figures = {label: (statistics.median(it), sorted(it)[len(it) * 99 // 100]) for label, it in times.items()}
    day = next(iter(figures.values()))
    row("chart", "median", "p99", "ratios to a day", "goal")
    row(*"-----")
    for label, (median, tail) in figures.items():
        ratios = median / day[0], tail / day[1]
        judged = ["{:.2f}, {:.2f}".format(*ratios), verdict("at most 3", max(ratios) <= 3)] if "year" in label else []
        row(label, f"{median:.2f} ms", f"{tail:.2f} ms", *judged)


if __name__ == "__main__":
    main(guards, computed_points, charts)
