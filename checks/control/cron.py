#!/usr/bin/env -S python3 -B
"""The due times of schedules agree with cronsim, which imitates Debian's cron, and the API satisfies schemathesis."""
# programs: hearsay
# needs: pip:cronsim,schemathesis,tzdata
# minutes: 2

import itertools
import os
import random
import signal
import tomllib
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from typing import Any
from zoneinfo import ZoneInfo

from cronsim import CronSim, CronSimError  # type: ignore[import-not-found]

from lib.demo import Demo
from lib.harness import Failure, Scene, equal, expect, main, run

ZONES = ["UTC", "Europe/Berlin", "America/New_York", "Australia/Sydney", "Asia/Kathmandu"]
MONTHS = "jan feb mar apr may jun jul aug sep oct nov dec".split()
WEEKDAYS = "sun mon tue wed thu fri sat".split()

# cronsim lacks the words, so it gets what crontab(5) says that they mean.
WORDS = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
}
USUAL = ["0 0 13 * fri", "0 0 */2 * fri", "0 0 1-7 * */2", "0 0 * * 0", "0 0 * * 7", "0 0 * * 5-7", "0 0 29 2 *"]
USUAL += ["30 2 * * MON-FRI", "*/15 8-17 * * *", "0 4 * * tue#2", "0 23 L * *", *WORDS]
JOB = {"stage": [{"on": "all", "exec": {"command": ["true"]}}]}

SETTINGS = """
[parameters]
"path.name" = "KIND"

[[operations]]
include-method = "DELETE"
parameters = { "path.name" = "spare" }
"""


def field(draw: random.Random, low: int, high: int, names: list[str]) -> str:
    def value(number: int) -> str:
        return names[number - low] if number - low < len(names) and draw.random() < 0.4 else str(number)

    first, last = sorted(draw.sample(range(low, high + 1), 2))
    step, span = draw.randint(2, high // 2), f"{value(first)}-{value(last)}"
    return draw.choice(["*", "*", f"*/{step}", value(last), span, f"{span}/{step}", f"{value(last)},{value(first)}"])


def drawn(count: int) -> Iterator[tuple[str, str]]:
    draw = random.Random(1)
    for _ in range(count):
        limits = [(0, 59, []), (0, 23, []), (1, 31, []), (1, 12, MONTHS), (0, 7, WEEKDAYS)]
        yield " ".join(field(draw, *limit) for limit in limits), draw.choice(ZONES)


def around_changes() -> Iterator[tuple[str, str]]:
    """Yields expressions whose next times lie around the coming changes of the clocks."""
    today = datetime.now(UTC)
    for zone in ZONES:
        hours = [(today + timedelta(hours=hour)).astimezone(ZoneInfo(zone)) for hour in range(24 * 365)]
        for day in (late for early, late in itertools.pairwise(hours) if early.utcoffset() != late.utcoffset()):
            for time in ["30 2", "30 1", "0 2", "0 3", "0,30 1-3", "15 0-4/2", "*/30 1-3", "30 *", "0 */2"]:
                yield f"{time} {day.day} {day.month} *", zone


def ours(demo: Demo, cron: str, zone: str) -> list[int] | None:
    try:
        saved = demo.api("POST", "schedules?dry_run=true", {"name": "a", "cron": cron, "zone": zone, "job": JOB})
    except Failure as failure:
        expect("is never due" in str(failure), str(failure))
        return None
    return [due["at"] // 1000 for due in saved["next"]]


def theirs(cron: str, zone: str, start: datetime) -> list[int] | None:
    try:
        times: Any = CronSim(WORDS.get(cron, cron), start.astimezone(ZoneInfo(zone)))
    except CronSimError:
        return None
    # cronsim repeats the end of a gap for each fixed time in it. Here a due time starts once.
    distinct = (second for second, _ in itertools.groupby(int(time.timestamp()) for time in times))
    return list(itertools.islice(distinct, 10))


def cronsim(scene: Scene) -> None:
    """usual and random expressions, and those around daylight saving changes, have the same next ten times"""
    demo = scene.enter_context(Demo(scene.program, scene.folder, 1))
    changes = list(around_changes())
    equal(len(changes), 3 * 2 * 9, "expressions around changes")
    cases, refused = [*itertools.product(USUAL, ZONES), *changes, *drawn(1000)], 0
    for cron, zone in cases:
        before, found, after = datetime.now(UTC), ours(demo, cron, zone), datetime.now(UTC)
        expected = theirs(cron, zone, before)
        # cronsim refuses a day that the months lack, even if the weekday makes the expression due.
        refused += expected is None
        if expected is not None and found != expected:
            equal(found, theirs(cron, zone, after), f"{cron} in {zone}")
    expect(refused < 20, f"cronsim refused {refused} expressions")
    print(f"compared {len(cases) - refused} expressions")


def schemathesis(scene: Scene) -> None:
    """the routes of schedules respond as their description says"""
    demo = scene.enter_context(Demo(scene.program, scene.folder, 1))
    token = tomllib.loads(demo.login.read_text())["token"]
    works = {"job": JOB, "patch": {"on": "all"}}
    # Nobody runs the commands that schemathesis makes up.
    os.kill(demo.pid("h1"), signal.SIGKILL)
    for kind, work in works.items():
        for name in (kind, "spare"):
            demo.api("POST", "schedules?replace=true", {"name": name, "cron": "@yearly", "zone": "UTC", kind: work})
        (scene.folder / "schemathesis.toml").write_text(SETTINGS.replace("KIND", kind))
        checks = "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance"
        command = ["schemathesis", "run", f"http://127.0.0.1:{demo.port()}/api/openapi.json", "-c", checks]
        command += ["-H", f"Authorization: Bearer {token}", "--include-path-regex", "^/api/schedules"]
        command += ["--phases", "coverage,fuzzing", "--max-examples", "30"]
        print(run("env", "-C", scene.folder, *command, seconds=900).splitlines()[-1])


main(cronsim, schemathesis)
