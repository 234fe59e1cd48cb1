#!/usr/bin/env python3
"""Measures what other homes cost a home at a provider: one that floods, and ten times as many.

The neighbour is a real module. Quiet periods and floods alternate, and there are no quotas.
"""
# programs: hearsay-home
# needs: deb:initdb=postgresql pip:jsonschema,msgpack isolated
# minutes: 12

import contextlib
import itertools
import multiprocessing
import statistics
import time
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from home.scene import DAY, HOUR, POWER, RELAY, Module, Plug, add_past, command_numbers, query
from lib.harness import Scene, equal, expect, main, run, until
from provider.engines import DurablePostgres
from provider.roles import Home, Single
from provider.uploader import Uploader, pack

ROUNDS, SAMPLES, PAUSE = 4, 250, 0.01
BATCH, POINTS, CHARTS, CHART_READINGS = 5000, 100, 12, 1_300_000
Times = dict[str, list[float]]


def chart_path(device: str, point: str, end: int, length: int, step: int) -> str:
    return f"/api/history?device={device}&point={point}&from={end - length}&to={end}&step={step}"


def chart(provider: Module, path: str, key: str) -> float:
    start = time.perf_counter()
    expect(provider.call("GET", path, key=key)["buckets"], f"{path} is empty")
    return time.perf_counter() - start


def compare(what: str, before: list[float], after: list[float]) -> None:
    cuts = [statistics.quantiles(times, n=100) for times in (before, after)]
    pairs = ((name, cuts[0][index] * 1000, cuts[1][index] * 1000) for name, index in (("median", 49), ("p99", 98)))
    print(f"  {what}:", "; ".join(f"{name} {a:.1f} and {b:.1f} ms, ratio {b / a:.2f}" for name, a, b in pairs))


def sample(home: Home, path: str, times: Times) -> None:
    """Times a command up to its response and up to its arrival at the device, and then a chart."""
    number = next(command_numbers)
    order, start = {"device": "plug", "point": RELAY, "value": number % 2 == 0}, time.perf_counter()
    home.gateway.call("PUT", f"/api/commands/c{number}", order, 201, home.module.key)
    times["command accepted"].append(time.perf_counter() - start)
    message = next(home.plug.listener.messages(10))
    times["command at the device"].append(time.perf_counter() - start)
    home.plug.client.publish("plug/relay", message.payload)
    time.sleep(PAUSE)
    times["day chart"].append(chart(home.gateway, path, home.module.key))
    time.sleep(PAUSE)


class Flood:
    """A home that uploads without a pause, and always has twelve charts of 1.3 million readings open."""

    def __init__(self, provider: Single, end: int) -> None:
        self.provider, self.home, self.start = provider, Uploader(provider, "noisy"), (end - DAY) // 256
        for first in range(0, CHART_READINGS, BATCH):
            readings = (("d", "dense", end - DAY + 60 * it, it + 0.5) for it in range(first, first + BATCH))
            self.home.send(pack(readings), BATCH)
        self.path = chart_path("d", "dense", end, DAY, 300_000)
        self.batch = pack(("d", f"p{it % POINTS}", self.start * 256 + it // POINTS, it + 0.5) for it in range(BATCH))
        self.done, self.position = multiprocessing.Event(), multiprocessing.Value("q", self.home.position)
        self.charts, self.seconds = multiprocessing.Value("q", 0), 0.0

    def draw(self) -> None:
        while not self.done.is_set():
            chart(self.provider, self.path, self.home.key)
            self.charts.value += not self.done.is_set()

    def work(self) -> None:
        self.home.position = self.position.value
        with ThreadPoolExecutor(CHARTS) as pool:
            drawers = [pool.submit(self.draw) for _ in range(CHARTS)]
            while not self.done.is_set():
                # Replacing the upper bytes of all times costs far less than packing a batch.
                later = self.start + self.home.position // BATCH
                self.home.send(self.batch.replace(self.start.to_bytes(7), later.to_bytes(7)), BATCH)
                self.position.value = self.home.position
        for drawer in drawers:
            drawer.result()

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """It has a process of its own, since threads would delay the measurement."""
        self.done.clear()
        process, start = multiprocessing.get_context("fork").Process(target=self.work), time.monotonic()
        process.start()
        try:
            yield
        finally:
            self.done.set()
            self.seconds += time.monotonic() - start
            process.join()
        equal(process.exitcode, 0, "the exit code of the flood")


def flood(scene: Scene, *flags: str) -> None:
    provider = Single(scene, *flags)
    home = Home(provider, "quiet", "default")
    end = home.start // HOUR * HOUR
    add_past(home.module, range(end - DAY, end, 10_000))
    home.plug, path = Plug(home.module), chart_path("plug", POWER, end, DAY, 300_000)
    until(lambda: len(home.remote(path)[1]["buckets"]), 288, "buckets of the neighbour", 60)
    noisy = Flood(provider, end)
    quiet: Times = defaultdict(list)
    beside: Times = defaultdict(list)
    for _ in range(ROUNDS):
        for times, condition in ((quiet, contextlib.nullcontext()), (beside, noisy.running())):
            with condition:
                for _ in range(SAMPLES):
                    sample(home, path, times)
    rate, charts = (noisy.position.value - CHART_READINGS) / noisy.seconds, noisy.charts.value / noisy.seconds
    print(f"quiet, and beside {rate:.0f} readings and {charts:.1f} charts a second:")
    for what, times_of_it in quiet.items():
        compare(what, times_of_it, beside[what])


def filled(scene: Scene, homes: int, end: int, url: str) -> tuple[Single, list[str]]:
    """Returns a provider and the keys of its homes. Each has a month of five points, a reading per 5 minutes."""
    provider = Single(scene, *(["--database", url] if url else []), name=f"provider-{homes}")
    uploaders = [Uploader(provider, f"h{number}") for number in range(homes)]
    for day in range(end - 30 * DAY, end, DAY):
        times = itertools.product(range(day, day + DAY, 300_000), range(5))
        readings = pack(("d", f"p{point}", at, at % 997 + 0.5) for at, point in times)
        for uploader in uploaders:
            uploader.send(readings, 5 * 288)
    # The first summaries are made a minute after a start.
    provider.process.stop()
    provider.start()
    return provider, [it.key for it in uploaders]


def month(scene: Scene, few: str = "", many: str = "") -> None:
    end = int(time.time() * 1000) // DAY * DAY - DAY
    providers = [filled(scene, 10, end, few), filled(scene, 100, end, many)]

    def summarised(provider: Single, url: str) -> int:
        select = f"SELECT count(*) FROM home_progress WHERE until > {end - HOUR}"
        return int(run("psql", url, "-Atc", select) if url else query(provider.data / "provider.db", select))

    until(lambda: [summarised(providers[0][0], few), summarised(providers[1][0], many)], [50, 500], "summaries", 600)
    times: list[list[float]] = [[], []]
    for number in range(ROUNDS * SAMPLES):
        for (provider, keys), its in zip(providers, times, strict=True):
            path = chart_path("d", f"p{number // len(keys) % 5}", end, 30 * DAY, HOUR)
            its.append(chart(provider, path, keys[number % len(keys)]))
    compare("a month's chart among 10 and 100 homes", *times)


def flood_sqlite(scene: Scene) -> None:
    flood(scene)


def flood_postgres(scene: Scene) -> None:
    flood(scene, "--database", DurablePostgres(scene).url)


def month_sqlite(scene: Scene) -> None:
    month(scene)


def month_postgres(scene: Scene) -> None:
    month(scene, DurablePostgres(scene).url, DurablePostgres(scene).url)


if __name__ == "__main__":
    main(flood_sqlite, flood_postgres, month_sqlite, month_postgres)
