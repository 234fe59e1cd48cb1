#!/usr/bin/env -S python3 -B
"""Measures the module beside Home Assistant with mosquitto, and says which goals it meets. A missed goal is no error.

Both get the same messages: 100 devices, each on its own connection, report three changing numbers in JSON with QoS 0.
Readings are counted in SQLite. Home Assistant runs only MQTT and its recorder; mosquitto counts on its side.
"""

import argparse
import contextlib
import itertools
import json
import multiprocessing
import os
import re
import statistics
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from home.mqtt_client import Client, publication
from home.scene import DAY, RELAY, Module, Mosquitto, Plug, add_past, connect, query, sensor
from lib.harness import Process, Scene, equal, expect, prepare_process, run, until

DEVICES = [f"meter{number}" for number in range(100)]
FIELDS = ("power", "voltage", "current")
RATE = 500
CHART_STEP, REPORT_INTERVAL = 300_000, 60_000
# Two medians of the same request differ by a few percent.
CHART_TOLERANCE = 1.1

# `hass` always adds its web UI, automations and some fifty more integrations. This starts it without them.
LAUNCHER = """
import sys
from homeassistant import bootstrap, runner
bootstrap.DEFAULT_INTEGRATIONS.clear()
bootstrap.CRITICAL_INTEGRATIONS.clear()
sys.exit(runner.run(runner.RuntimeConfig(config_dir=sys.argv[1], skip_pip=True)))
"""


@dataclass
class Ingestion:
    offered: int
    stored: int
    cpu_seconds: float
    seconds: float
    grown_bytes: int

    @property
    def per_cpu_second(self) -> float:
        return self.stored / self.cpu_seconds

    @property
    def bytes_each(self) -> float:
        return self.grown_bytes / self.stored


@dataclass
class System:
    """One side of the comparison."""

    processes: list[Process]
    clients: list[Client]
    database: Path
    # SQL for the number of readings, and the seconds without a new one after which all have been committed.
    counting: str
    settling: float
    round: int = 0

    def readings(self) -> int:
        return int(query(self.database, self.counting))

    def size(self) -> int:
        until(lambda: query(self.database, "PRAGMA wal_checkpoint(TRUNCATE)"), 0, "the checkpoint is complete")
        return self.database.stat().st_size

    def cpu_seconds(self) -> float:
        return sum(process.cpu_seconds() for process in self.processes)

    def reports(self, count: int) -> list[tuple[Client, bytes]]:
        """Returns the next messages. Each value differs from the device's previous one."""
        first, self.round = self.round, self.round + count // len(DEVICES)
        return [
            (client, publication(f"{device}/state", values(turn + number)))
            for turn in range(first, self.round)
            for number, (device, client) in enumerate(zip(DEVICES, self.clients, strict=True))
        ]

    def ingest(self, count: int, rate: int | None) -> Ingestion:
        reports, offered = self.reports(count), count * len(FIELDS)
        size, before = self.size(), self.readings()
        start, cpu_start = time.monotonic(), self.cpu_seconds()
        offer(reports, rate)
        stored, end, cpu_end = -1, time.monotonic(), cpu_start
        while stored < offered and time.monotonic() < end + self.settling:
            time.sleep(0.2)
            if (now_stored := self.readings() - before) != stored:
                stored, end, cpu_end = now_stored, time.monotonic(), self.cpu_seconds()
        expect(stored, "no reading was stored")
        return Ingestion(offered, stored, cpu_end - cpu_start, end - start, self.size() - size)

    def idle_memory(self) -> float:
        """Describes the devices, lets each report once, and returns the resident MiB after ten quiet seconds."""
        describe(self.clients[0])
        time.sleep(self.settling)
        self.ingest(len(DEVICES), RATE)
        time.sleep(10)
        return sum(process.memory("VmRSS") for process in self.processes)


def describe(client: Client) -> None:
    client.publish_all((sensor(device, field) for device in DEVICES for field in FIELDS), retain=True)


def values(turn: int) -> dict[str, float]:
    return {"power": turn * 37 % 20011 / 10, "voltage": (2200 + turn * 7 % 199) / 10, "current": turn * 13 % 9973 / 1e3}


def offer(reports: Sequence[tuple[Client, bytes]], rate: int | None) -> None:
    """Sends evenly spaced messages, or without a rate as fast as the broker reads them."""
    start = time.monotonic()
    for number, (client, message) in enumerate(reports):
        if rate:
            time.sleep(max(0, start + number / rate - time.monotonic()))
        client.socket.sendall(message)


def start_home_assistant(scene: Scene, python: Path) -> System:
    # Without a bound on the queue, mosquitto drops nothing while Home Assistant is behind.
    broker = Mosquitto(scene, "max_queued_messages 0")
    status = connect(scene, broker.port)
    status.subscribe("homeassistant/status")
    folder = scene.folder / "homeassistant"
    (folder / ".storage").mkdir(parents=True)
    (folder / "configuration.yaml").write_text("recorder:\nhttp:\n  server_host: 127.0.0.1\n")
    entry = {"entry_id": "mqtt", "domain": "mqtt", "title": "MQTT", "source": "user", "version": 2}
    settings = {"data": {"broker": "127.0.0.1", "port": broker.port, "protocol": "5"}}
    entries = {"version": 1, "key": "core.config_entries", "data": {"entries": [entry | settings]}}
    (folder / ".storage/core.config_entries").write_text(json.dumps(entries))
    process = scene.spawn("homeassistant", python, "-c", LAUNCHER, folder)
    expect(next(status.messages(180), None), f"Home Assistant did not start: {process.log.read_text()}")
    clients = [connect(scene, broker.port) for _ in DEVICES]
    counting = "SELECT count(*) FROM states WHERE state GLOB '[0-9]*'"
    # The recorder commits every 5 s.
    return System([process, broker.process], clients, folder / "home-assistant_v2.db", counting, 12)


def system_of(module: Module) -> System:
    clients = [module.connect() for _ in DEVICES]
    return System([module.process], clients, module.data / "home.db", "SELECT count(*) FROM readings", 3)


@contextlib.contextmanager
def background_load(system: System, rate: int | None) -> Iterator[None]:
    """Offers messages from another process, so that they do not delay the one that measures."""
    reports = system.reports(10_000)

    def repeat() -> None:
        while True:
            offer(reports, rate)

    sender = multiprocessing.get_context("fork").Process(target=repeat)
    sender.start()
    try:
        time.sleep(1)
        yield
        expect(sender.is_alive(), "the load has ended early")
    finally:
        sender.kill()
        sender.join()


def latencies(plug: Plug, label: str, seconds: float) -> list[float]:
    """Returns the milliseconds from opening the HTTP connection to the command's arrival at the device."""
    module, end = plug.module, time.monotonic() + seconds
    times: list[float] = []
    while time.monotonic() < end or len(times) < 2:
        wanted = not module.value(plug.name, RELAY)
        body = {"device": plug.name, "point": RELAY, "value": wanted}
        start = time.perf_counter()
        with contextlib.closing(module.send("PUT", f"/api/commands/{label}-{len(times)}", body)) as connection:
            message = next(plug.listener.messages(15), None)
            times.append((time.perf_counter() - start) * 1000)
            equal(connection.getresponse().status, 201, "the status of a command")
        equal(message and message.payload, b"ON" if wanted else b"OFF", "the command")
        plug.client.publish(f"{plug.name}/relay", "ON" if wanted else "OFF")
        time.sleep(0.005)
    return sorted(times)


def chart_times(scene: Scene) -> dict[int, tuple[int, float]]:
    """For 1 and 10 days of history, returns the readings in the database and the median ms of the last day's chart."""
    modules = {days: Module(scene, name=f"days-{days}") for days in (1, 10)}
    now = modules[1].now()
    for days, module in modules.items():
        client = module.connect()
        describe(client)
        client.publish_all((f"{device}/state", values(0)) for device in DEVICES)
        add_past(module, range(now - days * DAY, now, REPORT_INTERVAL))
    times: dict[int, list[float]] = {days: [] for days in modules}
    # The modules take turns, so that other work on the machine slows both alike.
    for device, field, days in itertools.product(DEVICES, FIELDS, modules):
        path = f"/api/history?device={device}&point=sensor.{field}&from={now - DAY}&to={now}&step={CHART_STEP}"
        start = time.perf_counter()
        buckets = modules[days].get(path)["buckets"]
        times[days].append((time.perf_counter() - start) * 1000)
        equal(len(buckets), DAY // CHART_STEP, "buckets of a day")
    count = "SELECT count(*) FROM readings"
    return {days: (module.query(count), statistics.median(times[days])) for days, module in modules.items()}


def row(*cells: str) -> None:
    print("| " + " | ".join([*cells, *[""] * (5 - len(cells))]) + " |", flush=True)


def verdict(goal: str, met: bool) -> str:
    return f"{goal}: {'met' if met else 'MISSED'}"


def compare(what: str, ours: float, theirs: float, goal: int = 0, less_is_better: bool = False) -> None:
    factor, form = (theirs / ours, "1/{}") if less_is_better else (ours / theirs, "{} times")
    figures = (f"{figure:,.0f}" if figure >= 100 else f"{figure:.1f}" for figure in (ours, theirs))
    row(what, *figures, form.format(f"{factor:.1f}"), verdict(form.format(goal), factor >= goal) if goal else "")


def measure(system: System, seconds: int, flood: int) -> tuple[float, Ingestion, Ingestion]:
    return system.idle_memory(), system.ingest(RATE * seconds, RATE), system.ingest(flood, None)


def report_ingestion(ours: tuple[float, Ingestion, Ingestion], theirs: tuple[float, Ingestion, Ingestion]) -> None:
    (memory, paced, flood), (their_memory, their_paced, their_flood) = ours, theirs
    row("", "module", "Home Assistant and mosquitto", "ratio", "goal")
    row(*"-----")
    compare("idle memory, MiB resident", memory, their_memory, 8, less_is_better=True)
    row(f"{RATE} messages a second: readings", *(f"{x.stored:,} of {x.offered:,}" for x in (paced, their_paced)))
    compare("readings per CPU second", paced.per_cpu_second, their_paced.per_cpu_second, 15)
    compare("bytes per reading", paced.bytes_each, their_paced.bytes_each, 3, less_is_better=True)
    row("saturated: readings", *(f"{x.stored:,} of {x.offered:,}" for x in (flood, their_flood)))
    compare("readings per CPU second", flood.per_cpu_second, their_flood.per_cpu_second, 15)
    row("readings per second", f"{flood.stored / flood.seconds:,.0f}")


def report_latencies(module: Module, system: System, seconds: int) -> None:
    plug = Plug(module)
    loads: dict[str, contextlib.AbstractContextManager[None]] = {
        "idle": contextlib.nullcontext(),
        "loaded": background_load(system, RATE),
        "saturated": background_load(system, None),
    }
    for label, load in loads.items():
        with load:
            times = latencies(plug, label, seconds)
        p50, p99 = statistics.median(times), times[len(times) * 99 // 100]
        goal = "" if label == "saturated" else verdict("p99 of 50 ms", p99 <= 50)
        row(f"command, {label}: p50 / p99 of {len(times):,}", f"{p50:.1f} / {p99:.1f} ms", "", "", goal)


def report_charts(scene: Scene) -> None:
    (few, short), (many, long) = chart_times(scene).values()
    row(f"a day's chart, among {few:,} readings", f"{short:.2f} ms")
    goal = verdict(f"at most {CHART_TOLERANCE} times", long <= short * CHART_TOLERANCE)
    row(f"a day's chart, among {many:,} readings", f"{long:.2f} ms", "", f"{long / short:.2f} times", goal)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="hearsay-home")
    parser.add_argument("python", type=Path, help="a Python that has Home Assistant")
    parser.add_argument("--seconds", type=int, default=30, help="the length of the even load")
    arguments = parser.parse_args()
    program, python, seconds = arguments.program.resolve(), arguments.python.absolute(), arguments.seconds
    prepare_process()

    version = run(python, "-c", "from homeassistant.const import __version__; print(__version__)").strip()
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    machine = f"{os.cpu_count()} cores of {model[1] if model else os.uname().machine}"
    print(f"Home Assistant {version}; {machine}; load average {os.getloadavg()[0]:.1f}\n", flush=True)
    with Scene(program) as scene:
        theirs = measure(start_home_assistant(scene, python), seconds, 10_000)
    with Scene(program) as scene:
        module = Module(scene)
        system = system_of(module)
        report_ingestion(measure(system, seconds, 200_000), theirs)
        report_latencies(module, system, max(seconds // 3, 1))
    with Scene(program) as scene:
        report_charts(scene)


if __name__ == "__main__":
    main()
