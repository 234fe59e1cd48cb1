"""Takes backups while jobs and batches run, loses the server later, and restores it into either kind of database."""

import contextlib
import os
import shutil
import signal
import threading
import time
import tomllib
from collections import Counter
from itertools import count

from lib import databases
from lib.demo import EXAMPLE, Demo
from lib.harness import Failure, Scene, equal, expect, main, run, until

HOSTS = 6
numbers = count(1)


def load(demo: Demo, stop: threading.Event) -> None:
    """Submits jobs with several stages, and batches. Each task appends its own name to the file `ran`."""

    def script(name: str) -> str:
        return f"echo {name} >>{demo.folder}/ran; sleep 0.2; echo {name}"

    while not stop.wait(0.15):
        number = next(numbers)
        stages = [
            {"on": "all", "parallel": 2, "exec": {"script": script(f"job-{number}-{stage}-$HEARSAY_HOST")}}
            for stage in (1, 2)
        ]
        with contextlib.suppress(Failure, OSError):
            demo.api("POST", "jobs", {"stage": stages})
            if number % 10 == 0:
                command = ["sh", "-c", script(f"batch-{number}-$HEARSAY_ITEM")]
                demo.api("POST", "batches", {"on": "all", "count": 200, "command": command})


def open_work(demo: Demo) -> list[object]:
    work = demo.api("GET", "jobs?limit=1000") + demo.api("GET", "batches?limit=1000")
    return [row["id"] for row in work if row["ended_at"] is None]


def move(demo: Demo, source: str | None, target: str | None) -> None:
    data, file = demo.folder / "demo/server", demo.folder / "server.tar.gz"
    stop = threading.Event()
    thread = threading.Thread(target=load, args=(demo, stop))
    thread.start()
    try:
        time.sleep(4)
        written = demo.run("server", "backup", file, "--data", data, *(["--database", source] if source else []))
        time.sleep(2)
        os.kill(demo.pid("server"), signal.SIGKILL)
    finally:
        stop.set()
        thread.join()
    shutil.rmtree(data)
    demo.run("server", "restore", file, "--keep-access", "--data", data, *(["--database", target] if target else []))
    # Without any flag the demo would use those of its last start.
    demo.flags = ("--database", target) if target else ("--inbox-max-age", "10m")
    demo.up()
    until(lambda: [host["connected"] for host in demo.api("GET", "hosts")], [True] * HOSTS, "connected hosts")
    until(lambda: open_work(demo), [], "open work", 180)
    ran = Counter((demo.folder / "ran").read_text().split())
    equal([name for name, times in ran.items() if times > 1], [], "tasks that ran twice")
    expect("CANCELED" in [batch["state"] for batch in demo.api("GET", "batches")], "no batch was open at the backup")
    expect(b"sleep 0.2; echo job-" not in databases.stolen(data, target), "a script is in clear text")
    print(f"  {written.strip()}; {len(ran)} tasks so far", flush=True)


def moves(scene: Scene) -> None:
    """Hosts reconnect, no task runs twice, and an earlier update rolls back."""
    demo = scene.enter_context(Demo(scene.program, scene.folder, HOSTS))
    for version in ("1", "2"):
        run(EXAMPLE / "pack.sh", version, archive := scene.folder / f"{version}.tar.gz")
        demo.run("update", f"web={version}", "--archive", archive, "--on", "all", "--parallel", 0, "--soak", "0s")
    log, token = demo.run("job", "log", 2), tomllib.loads(demo.login.read_text())["token"]
    first, second = databases.create("first"), databases.create("second")
    for source, target in [(None, None), (None, first), (first, second), (second, None)]:
        move(demo, source, target)
        equal(demo.run("job", "log", 2), log, "an earlier log")
    equal(tomllib.loads(demo.login.read_text())["token"], token, "the login")
    demo.run("update", "rollback", 2)
    until(lambda: [row["version"] for row in demo.api("GET", "components")], ["1"] * HOSTS, "versions")
    # The host that needs the artifact again gets it from the restored folder.
    demo.hosts += 1
    demo.up()
    demo.run("update", "sync", "web", "--on", "all")


main(moves)
