#!/usr/bin/env -S python3 -B
"""A schedule with secrets outlives its author, a restart and a restore, on SQLite and PostgreSQL."""
# programs: hearsay
# needs: deb:initdb=postgresql
# minutes: 2

import os
import shutil
import signal
import sys
import tarfile
import time
from datetime import UTC, datetime
from pathlib import Path

from lib import databases
from lib.demo import Demo
from lib.harness import Scene, call, equal, expect, main, proc_files, until

# No file of the server, no dump and no backup may have these.
SECRETS = ["first-named-value", "second-named-value", "saved-parameter", "requested-parameter"]

PERIOD_SECONDS = 3


class Story:
    """A demo with the schedule `nightly` of the account `author`. Each run appends its secrets to a file."""

    def __init__(self, scene: Scene, url: str | None) -> None:
        self.url = url
        self.database_flags = ["--database", url] if url else []
        self.demo = scene.enter_context(Demo(scene.program, scene.folder, 1, *self.database_flags))
        self.data = scene.folder / "demo/server"
        self.lines = scene.folder / "lines"
        self.lines.touch()

        self.demo.api("PUT", "secrets/db", {"value": SECRETS[0], "clusters": ["*"]})
        self.tokens = {name: self.add_operator(name) for name in ("author", "heir")}

        command = {"shell": f'echo "$A $B" | tee -a {self.lines}', "secrets": {"A": "db"}, "secret_env": {"B": "{{b}}"}}
        # Like a patch, this job needs its host at once, also just after the server has started.
        job = {"parameters": {"b": {"secret": True}}, "stage": [{"on": "h1", "wait": "0s", "exec": command}]}
        times = {"cron": f"*/{PERIOD_SECONDS} * * * * *", "zone": "UTC", "catch_up": "1h"}
        schedule = {"name": "nightly", "job": job, "values": {"b": SECRETS[2]}, **times}
        self.send_as("author", "POST", "schedules", schedule)

    def add_operator(self, name: str) -> str:
        self.demo.api("POST", "accounts", {"name": name, "roles": {"*": "operator"}})
        return str(self.demo.api("POST", "tokens", {"account": name, "valid": "1h"})["token"])

    def send_as(self, account: str, method: str, path: str, body: object) -> None:
        call(method, f"http://127.0.0.1:{self.demo.port()}/api/{path}", body, self.tokens[account])

    def runs(self) -> list[str]:
        return self.lines.read_text().splitlines()

    def until_idle(self) -> None:
        until(lambda: all(job["ended_at"] for job in self.demo.api("GET", "jobs")), True, "the end of all jobs")

    def expect_event(self, text: str) -> None:
        def is_there() -> bool:
            return any(text in event["detail"] for event in self.demo.api("GET", "schedules/nightly")["events"])

        until(is_there, True, f"an event {text!r}", 60)

    def run_once_in(self, seconds: int) -> float:
        """Makes the schedule due only once in this year, and returns that time."""
        due = int(time.time()) + seconds
        cron = datetime.fromtimestamp(due, UTC).strftime("%-S %-M %-H %-d %-m *")
        self.demo.run("schedule", "edit", "nightly", "--cron", cron)
        self.until_idle()
        return due

    def kill_server(self) -> None:
        pid = self.demo.pid("server")
        os.kill(pid, signal.SIGKILL)
        until(lambda: dict(proc_files("cmdline")).get(pid, ""), "", "the end of the server")


def take_over(story: Story) -> None:
    """The author is removed, and a due time passes. The heir takes over and changes the password."""
    until(lambda: len(story.runs()) > 0, True, "a run")
    story.demo.run("account", "rm", "author")
    story.expect_event("the owner author was removed")

    story.send_as("heir", "PATCH", "schedules/nightly", {"owner": "heir"})
    story.demo.api("PUT", "secrets/db", {"value": SECRETS[1]})
    until(lambda: story.runs()[-1], f"{SECRETS[1]} {SECRETS[2]}", "a run with the new password")
    story.demo.run("schedule", "edit", "nightly", "--no-cron")
    story.until_idle()

    # The key of a timed run ends with its due time.
    due_times = sorted(int(job["request_key"].rpartition("-")[2]) for job in story.demo.api("GET", "jobs"))
    equal(due_times, list(range(due_times[0], due_times[-1] + 1, PERIOD_SECONDS)), "the due times that have run")
    equal(len(story.runs()), len(due_times), "the number of runs on the host")

    output = story.demo.run("schedule", "run", "nightly", "--param", f"b={SECRETS[3]}")
    expect("*** ***" in output and story.runs()[-1] == f"{SECRETS[1]} {SECRETS[3]}", output)


def miss_a_run(story: Story) -> None:
    """The server is down at the due time, and starts the run late."""
    story.demo.run("schedule", "edit", "nightly", "--cron", "@yearly", "--zone", "UTC", "--catch-up", "1h")
    due = story.run_once_in(3)
    count = len(story.runs())

    story.kill_server()
    time.sleep(due + 3 - time.time())
    story.demo.up()
    story.expect_event("late, for the due time")
    until(lambda: len(story.runs()), count + 1, "the number of runs")


def restore(story: Story) -> Path:
    """A backup from before a run is restored after it. The run is not caught up on. Returns the backup."""
    story.run_once_in(8)
    count = len(story.runs())
    backup = story.demo.folder / "backup.tar.gz"
    story.demo.run("server", "backup", backup, "--data", story.data, *story.database_flags)
    until(lambda: len(story.runs()), count + 1, "the number of runs")
    story.until_idle()

    story.kill_server()
    shutil.rmtree(story.data)
    if story.url:
        story.url = databases.create("restored")
        story.database_flags = ["--database", story.url]
        story.demo.flags = tuple(story.database_flags)
    story.demo.run("server", "restore", backup, "--keep-access", "--data", story.data, *story.database_flags)
    story.demo.up()

    story.expect_event("missed the run of")
    until(lambda: story.demo.api("GET", "hosts/h1")["connected"], True, "the host's session")
    equal(len(story.runs()), count + 1, "the number of runs after the restore")
    story.demo.run("schedule", "run", "nightly")
    equal(story.runs()[-1], f"{SECRETS[1]} {SECRETS[2]}", "the secrets after the restore")
    return backup


def expect_no_secret(story: Story, backup: Path) -> None:
    contents = {str(file): file.read_bytes() for file in story.data.rglob("*") if file.is_file()}
    contents["the database"] = databases.stolen(story.data, story.url)
    with tarfile.open(backup) as archive:
        contents |= {f"backup:{it.name}": file.read() for it in archive if (file := archive.extractfile(it))}

    expect(b"nightly" in contents["the database"], "the search would find nothing")
    equal([name for name, content in contents.items() if any(it.encode() in content for it in SECRETS)], [], "leaks")


def tell(story: Story) -> None:
    take_over(story)
    miss_a_run(story)
    expect_no_secret(story, restore(story))


def sqlite(scene: Scene) -> None:
    """no due time is lost or run twice, and no file has a secret"""
    tell(Story(scene, None))


def postgresql(scene: Scene) -> None:
    """the same on PostgreSQL, with its dump"""
    tell(Story(scene, databases.create("takeover")))


# The server of PostgreSQL is always one of this run, never one from the caller's environment.
if sys.argv[-1] != "inside":
    os.execv(postgres := str(Path(__file__).resolve().parents[1] / "lib/postgres"), [postgres, *sys.argv, "inside"])
sys.argv.pop()
main(sqlite, postgresql)
