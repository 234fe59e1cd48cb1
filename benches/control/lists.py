#!/usr/bin/env -S python3 -B
"""Times the search for jobs and the pages of schedules, on a large server and on one with a tenth of its data.

Both use SQLite, and answer each request in turn over one open connection.
"""
# programs: hearsay
# minutes: 10

import http.client
import json
import os
import signal
import time
import tomllib
from concurrent.futures import ThreadPoolExecutor
from statistics import median, quantiles
from typing import Any

from measure import megabytes, table

from lib.demo import Demo
from lib.harness import Scene, equal, expect, main

# The numbers of schedules and of jobs.
SIZES = [(100, 10_000), (1_000, 100_000)]
RUNS_PER_SCHEDULE = 3
REPETITIONS = 200
SUBMITTERS = 16

# Each request with the number of rows that it must return. None stands for a response that is no list.
REQUESTS = {
    "search: a common word": ("jobs?limit=50&search=deploy", 50),
    "search: one old job": ("jobs?limit=50&search=ticket-000007", 1),
    "search: no match": ("jobs?limit=50&search=nothing", 0),
    "jobs of a schedule": ("jobs?limit=50&schedule=backup-0007", RUNS_PER_SCHEDULE),
    "schedules: a page of 50": ("schedules?limit=50&obstacles=true", 50),
    "schedules: a search": ("schedules?limit=50&obstacles=true&search=0007", 1),
    "one schedule": ("schedules/backup-0007", None),
    "the runs of a schedule": ("schedules/backup-0007/runs", RUNS_PER_SCHEDULE),
}


class Connection:
    """One kept connection to a demo's API, so that a time has little but the server's own work."""

    def __init__(self, demo: Demo) -> None:
        self.http = http.client.HTTPConnection("127.0.0.1", demo.port())
        self.headers = {"Authorization": f"Bearer {tomllib.loads(demo.login.read_text())['token']}"}

    def send(self, method: str, path: str, body: object = None) -> tuple[float, Any]:
        """Returns the milliseconds of a request that must succeed, and its response."""
        data = None if body is None else json.dumps(body).encode()
        begin = time.perf_counter()
        self.http.request(method, f"/api/{path}", data, self.headers)
        response = self.http.getresponse()
        text = response.read()
        milliseconds = (time.perf_counter() - begin) * 1000

        expect(response.status < 300, f"{method} {path}: {response.status} {text[:300]!r}")
        return milliseconds, json.loads(text)


def job(name: str) -> dict[str, object]:
    """Returns a job that ends at once, because its host is stopped and it does not wait."""
    return {"name": name, "stage": [{"on": "h1", "wait": "0s", "exec": {"command": ["true"]}}]}


def fill(demo: Demo, schedules: int, jobs: int) -> None:
    """Adds the schedules with their runs, and then ordinary jobs that all have different names."""
    os.kill(demo.pid("h1"), signal.SIGKILL)
    connection = Connection(demo)
    names = [f"backup-{number:04}" for number in range(schedules)]
    for name in names:
        connection.send("POST", "schedules", {"name": name, "cron": "@yearly", "zone": "UTC", "job": job(name)})
    for name in names * RUNS_PER_SCHEDULE:
        connection.send("POST", f"schedules/{name}/run")

    def submit(first: int) -> None:
        own = Connection(demo)
        for number in range(first, jobs - schedules * RUNS_PER_SCHEDULE, SUBMITTERS):
            own.send("POST", "jobs", job(f"deploy the shop for ticket-{number:06}"))

    with ThreadPoolExecutor(SUBMITTERS) as pool:
        list(pool.map(submit, range(SUBMITTERS)))
    equal(demo.api("GET", "jobs?limit=1")[0]["id"], jobs, "the number of the last job")


def measure(connections: list[Connection], title: str) -> list[str]:
    """Returns the table's row for one request, which the two servers answer in turn."""
    path, rows = REQUESTS[title]
    times: list[list[float]] = [[] for _ in connections]
    for _ in range(REPETITIONS):
        for own_times, connection in zip(times, connections, strict=True):
            milliseconds, response = connection.send("GET", path)
            expect(rows is None or len(response) == rows, f"{path} has {len(response)} rows")
            own_times.append(milliseconds)

    cells = [f"{median(own):.2f} ({quantiles(own, n=100)[98]:.2f})" for own in times]
    return [title, *cells, f"{median(times[1]) / median(times[0]):.2f}"]


def lists(scene: Scene) -> None:
    """the median and the 99th percentile of each request, and what the first search and a new label cost"""
    demos = [scene.enter_context(Demo(scene.program, scene.folder / str(jobs), 1)) for _, jobs in SIZES]
    for demo, (schedules, jobs) in zip(demos, SIZES, strict=True):
        fill(demo, schedules, jobs)

    connections = [Connection(demo) for demo in demos]
    memory_before = [megabytes(demo.pid("server")) for demo in demos]
    first_search = [connection.send("GET", "jobs?search=nothing")[0] for connection in connections]
    growth = [megabytes(demo.pid("server")) - before for demo, before in zip(demos, memory_before, strict=True)]

    sizes = [f"{schedules:,} schedules, {jobs:,} jobs" for schedules, jobs in SIZES]
    table(["median (99th percentile), ms", *sizes, "ratio"], [measure(connections, title) for title in REQUESTS])

    label = [connection.send("PATCH", "hosts/h1", {"labels": {"a": "b"}})[0] for connection in connections]
    once = {"the first search, ms": first_search, "memory that it adds, MB": growth, "a change of labels, ms": label}
    table(["once", *sizes], [[title, *(f"{value:.1f}" for value in values)] for title, values in once.items()])


main(lists)
