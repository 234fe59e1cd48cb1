#!/usr/bin/env -S python3 -B
"""Schedules of a real server, on SQLite and PostgreSQL, under steps of its clock, kills and a restored database."""
# programs: hearsay
# needs: deb:faketime deb:initdb=postgresql
# minutes: 4

import os
import shutil
import signal
import sys
import time
from datetime import datetime
from pathlib import Path

from lib import databases
from lib.demo import Demo
from lib.harness import Scene, equal, expect, libfaketime, main, proc_files, run, until

MANY = 1000


class Story:
    """A demo whose clock can be set, and whose schedule `nightly` writes a line for each run."""

    def __init__(self, scene: Scene, *flags: str) -> None:
        self.offset, self.lines = scene.folder / "offset", scene.folder / "lines"
        self.lines.touch()
        self.set_clock("2027-03-27T12:00:00")
        self.demo = Demo(scene.program, scene.folder, 1, *flags)
        self.demo.variables |= {"LD_PRELOAD": libfaketime(), "FAKETIME_TIMESTAMP_FILE": str(self.offset)}
        self.demo.variables |= {"FAKETIME_NO_CACHE": "1", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
        scene.enter_context(self.demo)
        self.add("nightly", f"echo >>{self.lines}")

    def add(self, name: str, line: str) -> None:
        job = {"stage": [{"on": "all", "exec": {"shell": line}}]}
        self.demo.api("POST", "schedules", {"name": name, "cron": "30 2 * * *", "zone": "Europe/Berlin", "job": job})

    def set_clock(self, utc: str) -> None:
        draft = self.offset.with_suffix(".new")
        draft.write_text(f"{round(datetime.fromisoformat(f'{utc}Z').timestamp() - time.time()):+}")
        draft.replace(self.offset)

    def expect_runs(self, count: int) -> None:
        until(lambda: len(self.lines.read_text()), count, "the number of runs", 60)

    def expect_skip(self, text: str) -> None:
        def is_there() -> bool:
            return any(text in event["detail"] for event in self.demo.api("GET", "schedules/nightly")["events"])

        until(is_there, True, f"an event {text!r}", 60)

    def kill(self) -> None:
        os.kill(pid := self.demo.pid("server"), signal.SIGKILL)
        until(lambda: dict(proc_files("cmdline")).get(pid, ""), "", "the end of the server")


def steps(story: Story) -> None:
    # Berlin's clocks skip 02:30 on this day. The server notices each step by itself.
    story.set_clock("2027-03-28T00:59:58")
    story.expect_runs(1)
    story.kill()
    story.set_clock("2027-03-28T00:59:50")
    story.demo.up()
    story.expect_skip("skipped the run of 2027-03-28 01:00:00 UTC: the clock went back")
    story.set_clock("2031-01-01T01:30:00")
    story.expect_runs(2)
    story.set_clock("2027-03-29T00:29:58")
    story.expect_runs(3)
    story.expect_skip("missed 1374 runs from 2027-03-29 00:30:00 UTC to 2030-12-31 01:30:00 UTC")
    story.kill()
    story.set_clock("2027-04-01T12:00:00")
    story.demo.up()
    story.expect_skip("missed 3 runs from 2027-03-30 00:30:00 UTC to 2027-04-01 00:30:00 UTC")
    story.expect_runs(3)


def sqlite(scene: Scene) -> None:
    """each due time starts at most once, also when a backup from before it is restored seconds after it"""
    steps(story := Story(scene))
    data, backup = scene.folder / "demo/server", scene.folder / "backup"
    story.kill()
    shutil.copytree(data, backup)
    story.demo.up()
    story.set_clock("2027-04-02T00:29:58")
    story.expect_runs(4)
    story.kill()
    shutil.rmtree(data)
    backup.rename(data)
    story.demo.up()
    story.expect_skip("missed the run of 2027-04-02 00:30:00 UTC")
    story.expect_runs(4)


def postgresql(scene: Scene) -> None:
    """the same steps and kills on PostgreSQL"""
    steps(Story(scene, "--database", databases.create("schedules")))


def crowd(scene: Scene) -> None:
    """the most schedules that a server takes all start when they are due in the same second"""
    story = Story(scene)
    for number in range(1, MANY):
        story.add(f"s{number}", "true")
    # A stopped agent leaves the processors to the server.
    os.kill(story.demo.pid("h1"), signal.SIGKILL)
    job = scene.folder / "job.toml"
    job.write_text("[[stage]]\non = 'all'\nexec.command = ['true']")
    refusal = run(scene.program, "schedule", "add", "more", "--job", job, env=story.demo.variables, code=1)
    expect(f"has {MANY} schedules" in refusal, refusal)
    story.set_clock("2027-03-28T00:59:35")
    # The last name has the last turn.
    last = f"schedules/s{MANY - 1}"
    until(lambda: len(story.demo.api("GET", last)["events"]), 2, "the events of the last schedule", 180)
    rows = story.demo.api("GET", "schedules")
    equal([row["last_skip"] for row in rows if row["last_skip"]], [], "the skips")
    starts = [row["last_run"]["at"] for row in rows]
    print(f"{MANY} runs started within {(max(starts) - min(starts)) / 1000:.1f} s")


# The server of PostgreSQL is always one of this run, never one from the caller's environment.
if sys.argv[-1] != "inside":
    os.execv(postgres := str(Path(__file__).resolve().parents[1] / "lib/postgres"), [postgres, *sys.argv, "inside"])
sys.argv.pop()
main(sqlite, postgresql, crowd)
