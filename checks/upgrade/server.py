#!/usr/bin/env -S python3 -B
"""Servers, hosts and command lines of the previous release work with today's, and an older host is told what to do."""
# programs: hearsay releases
# needs: deb:initdb=postgresql isolated
# minutes: 2

import json
import os
import signal
from collections.abc import Callable
from pathlib import Path
from typing import Any

from lib.demo import Demo
from lib.harness import Scene, equal, expect, proc_files, run, until
from provider.engines import Postgres
from upgrade.programs import PREVIOUS, Programs, main

HOSTS = ["h1", "h2"]
HOOKS = {
    "install_update.sh": 'echo "$HEARSAY_VERSION" >"$HEARSAY_ROOT/release"',
    "rollback.sh": 'echo "$HEARSAY_PREVIOUS_VERSION" >"$HEARSAY_ROOT/release"',
    "health_check.sh": "true",
}
SECRET_JOB = """
[[stage]]
on = "all"
exec.script = 'echo "$WORD ${#WORD}"'
exec.secret_env.WORD = "a-stored-secret"
"""


def replace(demo: Demo, program: Path, *names: str, meanwhile: Callable[[], None] = lambda: None) -> None:
    """Restarts the server or agents with a program, which also becomes the command line."""
    pids = [demo.pid(name) for name in names]
    for pid in pids:
        os.kill(pid, signal.SIGTERM)
    until(lambda: [pid for pid, line in proc_files("cmdline") if pid in pids and line], [], "the stopped processes")
    meanwhile()

    demo.program = program
    demo.up()
    until(lambda: all(host["connected"] for host in demo.api("GET", "hosts")), True, "all sessions", 60)


def last_job(demo: Demo) -> int:
    return int(demo.api("GET", "jobs?limit=1")[0]["id"])


def logs(demo: Demo, job: int) -> list[str]:
    return [demo.run("job", "log", job, "--host", host) for host in HOSTS]


def install(demo: Demo, version: str) -> None:
    hooks, archive = demo.folder / "hooks", demo.folder / "web.tar"
    hooks.mkdir(exist_ok=True)
    for name, line in HOOKS.items():
        (hooks / name).write_text(f"#!/bin/sh\n# {version}\n{line}\n")
        (hooks / name).chmod(0o755)
    run("tar", "-cf", archive, "-C", hooks, ".")
    # Agents of the previous release get a further archive only with --force.
    demo.run("update", f"web={version}", "--archive", archive, "--soak", "0s", "--on", "all", "--force")


def installed(demo: Demo) -> list[str]:
    return [(demo.root(host) / "release").read_text().strip() for host in HOSTS]


def works(demo: Demo, programs: Programs) -> None:
    """Each command line gives each kind of work to both hosts."""
    source, items = demo.folder / "source", demo.folder / "items"
    items.write_text("1\n2\n3\n4\n")
    for demo.program in (programs.previous, programs.today):
        expect("h2  größe" in demo.run("exec", "--on", "all", "--", "echo", "größe"), "the followed output")
        run(demo.program, "exec", "--on", "all", "--", "sh", "-c", "exit 7", env=demo.variables, code=1)
        job = json.loads(demo.run("--json", "job", "show", last_job(demo)))
        expect(7 in [task["exit_code"] for task in job["stages"][0]["tasks"]], f"the exit code in {job}")

        for host in HOSTS:
            source.write_text(f"after job {last_job(demo)}\n")
            demo.run("put", source, demo.folder / "copy", "--on", host)
            equal((demo.folder / "copy").read_text(), source.read_text(), f"the file of {host}")

        demo.run("schedule", "run", "secret")
        equal(logs(demo, last_job(demo)), ["*** 15\n"] * 2, "the masked secret and its length")

        output = demo.run("batch", "run", "--each", items, "--on", "all", "--", "echo", "{}")
        equal(sorted(output.split()), ["1", "2", "3", "4"], "the output of a batch")

        before, version = installed(demo), f"{last_job(demo)}.0"
        install(demo, version)
        equal(installed(demo), [version] * 2, "the versions after an update")
        demo.run("update", "rollback", last_job(demo))
        equal(installed(demo), before, "the versions after its rollback")


def start(scene: Scene, programs: Programs, *flags: str) -> Demo:
    """Starts the previous release with two hosts, and gives it an account, a schedule and two updates."""
    demo = scene.enter_context(Demo(programs.previous, scene.folder, 2, *flags))
    demo.api("POST", "accounts", {"name": "olga", "password": "test-password-1"})
    demo.run("host", "label", "h1", "role=front")
    (scene.folder / "secret.toml").write_text(SECRET_JOB)
    demo.run("schedule", "add", "secret", "--job", scene.folder / "secret.toml")
    install(demo, "0.1")
    install(demo, "0.2")
    return demo


def records(demo: Demo, programs: Programs, jobs: int) -> list[object]:
    """Returns what an upgrade must keep."""
    commands: list[list[object]] = [["account", "ls"], ["update", "ls"]]
    for job in range(1, jobs + 1):
        commands += [["job", "show", job], ["history", "--job", job]]
    hosts = [(host["name"], host["cluster"], host["labels"]) for host in demo.api("GET", "hosts")]
    shown = [run(programs.previous, "--json", *command, env=demo.variables) for command in commands]
    parsed = [[json.loads(line) for line in text.splitlines()] for text in shown]
    return [hosts, *parsed, *(logs(demo, job) for job in range(1, jobs + 1))]


def without_new_fields(new: Any, old: Any) -> Any:
    """Returns JSON of today's server without the fields that the previous server's lacks, since an API may grow."""
    if isinstance(new, dict) and isinstance(old, dict):
        return {key: without_new_fields(new[key], old[key]) for key in new if key in old}
    if isinstance(new, list) and isinstance(old, list) and len(new) == len(old):
        return list(map(without_new_fields, new, old))
    return new


def server_first(scene: Scene, programs: Programs, demo: Demo, restore_database: Callable[[], None]) -> None:
    update = last_job(demo)
    before = records(demo, programs, update)

    # A task runs on each host while the server and h1 are upgraded, and the previous command line follows it.
    hold = scene.folder / "hold"
    hold.touch()
    script = f"echo before; while [ -e {hold} ]; do sleep 0.1; done; echo after"
    command = [programs.previous, "exec", "--on", "all", "--", "sh", "-c", script]
    follower = scene.background("follower", *command, env=demo.variables)
    until(lambda: follower.log.read_text().count("before"), 2, "the first lines of the tasks")
    replace(demo, programs.today, "server")
    replace(demo, programs.today, "h1")
    hold.unlink()
    equal(follower.child.wait(60), 0, "the exit code of the follower")
    equal(logs(demo, update + 1), ["before\nafter\n"] * 2, "the logs of the tasks")

    for got, wanted in zip(records(demo, programs, update), before, strict=True):
        equal(without_new_fields(got, wanted), wanted, "a record of the previous server")
    demo.run("update", "rollback", update)
    equal(installed(demo), ["0.1"] * 2, "the versions after the rollback of the previous server's update")
    works(demo, programs)

    replace(demo, programs.previous, "server", "h1", meanwhile=restore_database)
    works(demo, programs)


def sqlite(scene: Scene, programs: Programs) -> None:
    """Today's server continues from the previous one's data, with hosts of both versions, and can be rolled back."""
    demo = start(scene, programs)
    data = demo.folder / "demo/server"

    def restore_copy() -> None:
        for name in ("hearsay.db-wal", "hearsay.db-shm"):
            (data / name).unlink(missing_ok=True)
        (copy,) = data.glob("hearsay.db.[0-9]*")
        copy.rename(data / "hearsay.db")

    server_first(scene, programs, demo, restore_copy)


def postgresql(scene: Scene, programs: Programs) -> None:
    """The same holds with PostgreSQL."""
    url, dump = Postgres(scene).url, scene.folder / "dump.sql"
    demo = start(scene, programs, "--database", url)
    run("pg_dump", "--file", dump, url)

    def restore_dump() -> None:
        empty = "DROP SCHEMA public CASCADE; CREATE SCHEMA public"
        run("psql", "--set", "ON_ERROR_STOP=1", "--command", empty, "--file", dump, url)

    server_first(scene, programs, demo, restore_dump)


def hosts_first(scene: Scene, programs: Programs) -> None:
    """Today's hosts work for a server of the previous release."""
    demo = start(scene, programs)
    replace(demo, programs.today, "h1", "h2")
    works(demo, programs)


def enrolment(scene: Scene, programs: Programs) -> None:
    """A host of either version enrols with a server of the other."""
    for server, host in ((programs.previous, programs.today), (programs.today, programs.previous)):
        with Demo(server, scene.folder / "enrolment", 1) as demo:
            demo.program, demo.hosts = host, 2
            demo.up()
            expect("h2  h2" in demo.run("exec", "--on", "h2", "--shell", "echo $HEARSAY_HOST"), "the new host's output")


def refused_host(scene: Scene, programs: Programs) -> None:
    """Work for an older host is refused with a remedy, and runs after the host's upgrade to the previous release."""
    demo = scene.enter_context(Demo(programs.refused, scene.folder, 2))
    replace(demo, programs.today, "server", "h1")

    marker = scene.folder / "ran"
    work = ["exec", "--on", "h2", "--", "touch", marker]
    refusal = run(programs.today, *work, env=demo.variables, code=1)
    for part in (f"the agent of h2 is older than {PREVIOUS}", f"install Hearsay {PREVIOUS} there"):
        expect(part in refusal, f"the refusal lacks {part!r}: {refusal}")
    expect(not marker.exists(), "the refused command has run")
    demo.run("exec", "--on", "h1", "--", "true")

    replace(demo, programs.previous, "h2")
    demo.run(*work)
    expect(marker.exists(), "the command has not run")


if __name__ == "__main__":
    main("hearsay", sqlite, postgresql, hosts_first, enrolment, refused_host)
