#!/usr/bin/env python3
"""Kills processes during an update from web 1.0 to 2.0, and compares its report with the daemons that run.

Each case has a demo of its own with three hosts. A gate in the hooks holds a step at the state of its record.
"""
# programs: hearsay
# minutes: 3

import argparse
import fcntl
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import Any

from lib.demo import EXAMPLE, Demo
from lib.harness import Failure, Process, expect, prepare_process, proc_files, run, wait_for

HOSTS = ["h1", "h2", "h3"]
VICTIMS = ["server", "agent", "runner", "step"]
STATES = ["prepared", "installing", "installed", "restoring", "restored"]
# Seconds after which a case counts as stuck.
PATIENCE = 120

# The first hook of a task that finds `STATE.armed` for the record of 2.0 waits for as long as `STATE.held` exists.
# With `STATE.fails`, each hook fails in that state.
GATE = """#!/bin/sh
cd "$HEARSAY_ROOT" || exit
state=$(grep -hs '"version":"2.0"' ../state/*.json | sed -n 's/.*"phase":"\\([a-z]*\\)".*/\\1/p')
[ ! -e "$state.fails" ] || exit 1
[ -n "${HEARSAY_TASK:-}" ] && mv "$state.armed" "$state.held" 2>/dev/null || exit 0
while [ -e "$state.held" ]; do sleep 0.2; done
"""


def pack(folder: Path, name: str, version: str, bad_host: str = "") -> None:
    """Packs the example with gates. In the hooks that change something, they come when no daemon runs."""
    shutil.copytree(EXAMPLE, source := folder / name)
    (gate := source / "web/gate").write_text(GATE)
    gate.chmod(0o755)
    additions = [
        ("install_update.sh", "./webctl stop\n", 'echo "$HEARSAY_VERSION" >>"$HEARSAY_ROOT/installs"\n./gate\n'),
        ("rollback.sh", "./webctl stop\n", "./gate\n"),
        ("health_check.sh", "set -eu\n", "./gate\n"),
    ]
    for hook, line, addition in additions:
        text = (file := source / "web" / hook).read_text()
        expect(line in text, f"the example's {hook} has no line {line!r}")
        file.write_text(text.replace(line, line + addition))
    run(source / "pack.sh", version, folder / f"{name}.tar.gz", bad_host)


def processes(demo: Path) -> Iterator[tuple[int, list[str], list[str]]]:
    """Yields the id, arguments and environment of each living process that may belong to a demo."""
    for pid, arguments in proc_files("cmdline"):
        if str(demo) in arguments or "\0step\0" in arguments or arguments.endswith("/gate\0"):
            with suppress(OSError):
                variables = Path(f"/proc/{pid}/environ").read_text(errors="replace")
                yield pid, arguments.split("\0")[:-1], variables.split("\0")


class Case(ExitStack):
    """A demo, and the command that follows its update."""

    def __init__(self, demo: Demo) -> None:
        super().__init__()
        self.demo, self.folder, self.root = demo, demo.folder, demo.root

    def words(self, version: str, archive: str) -> list[str]:
        file = str(self.folder.parent / f"{archive}.tar.gz")
        return ["update", f"web={version}", "--archive", file, "--on", "all", "--ready", "3s", "--soak", "0s"]

    def begin(self, archive: str) -> None:
        """Starts the update to 2.0, which takes one host after the other."""
        words = [self.demo.program, *self.words("2.0", archive), "--parallel", 1]
        self.follower = self.enter_context(Process(self.folder / "output", *words, env=self.demo.variables))

    def update(self) -> Any:
        """Returns the update to 2.0, which is job 2. Polling with the command line would cost too much time."""
        return self.demo.api("GET", "updates/2")

    def states(self) -> list[str]:
        return [host["state"] for host in self.update()["hosts"]]

    def record(self, host: str) -> str | None:
        records = (json.loads(file.read_text()) for file in self.root(host).parent.glob("state/*.json"))
        return next((record["phase"] for record in records if record["release"]["version"] == "2.0"), None)

    def find(self, kind: str, host: str) -> list[int]:
        data = self.folder / "demo" / host

        def matches(words: list[str], variables: list[str]) -> bool:
            has_task = any(variable.startswith(f"HEARSAY_TASK={data}/") for variable in variables)
            return {
                "server": words[1:3] == ["server", f"--data={data.parent}/server"],
                "agent": words[1:3] == ["agent", f"--data={data}"],
                "runner": words[1:2] == ["runner"] and words[-1].startswith(f"{data}/"),
                "step": words[1:2] == ["step"] and has_task and words[2] != "prepare",
                "hook": has_task and words[-1].endswith((".sh", "/gate")),
                "daemon": words[-1] == str(self.root(host)) and words[-2].endswith("/web"),
            }[kind]

        return [pid for pid, words, variables in processes(self.folder) if matches(words, variables)]

    def kill(self, host: str, *kinds: str) -> None:
        found = {kind: self.find(kind, host) for kind in kinds}
        expect(all(found.values()), f"not all that should be killed runs on {host}: {found}")
        for pid in (pid for pids in found.values() for pid in pids):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        wait_for(lambda: not any(set(found[kind]) & set(self.find(kind, host)) for kind in kinds), "their end")

    def version(self, host: str) -> str:
        """Asks the one daemon of a host for its version."""
        daemons = self.find("daemon", host)
        expect(len(daemons) == 1, f"{host} has {len(daemons)} daemons")
        root = self.root(host)
        response = run(EXAMPLE / "web/webctl", "get", env={"HEARSAY_ROOT": str(root)})
        expect(response.startswith("200 web "), f"{host} responds: {response}")
        version = response.split()[2]
        expect((root / "current/VERSION").read_text().strip() == version, f"`current` of {host} is not {version}")
        return version

    def hold(self, stack: ExitStack, host: str, state: str, archive: str) -> None:
        """Starts the update, and holds a step of a host at a state until the stack closes."""
        root = self.root(host)
        if state == "prepared":
            # No hook runs in this state, but an install waits for the agent's lock.
            fcntl.lockf(stack.enter_context((root.parents[1] / ".lock").open("a")), fcntl.LOCK_EX)
            self.begin(archive)
            wait_for(lambda: self.find("step", host) and self.record(host), "an install that waits")
        else:
            (root / f"{state}.armed").touch()
            stack.callback((root / f"{state}.held").unlink, missing_ok=True)
            self.begin(archive)
            wait_for((root / f"{state}.held").exists, f"a hook in the state {state}")
        expect(self.record(host) == state, f"the record of {host} is {self.record(host)}")

    def judge(self, *allowed: str) -> str:
        """Waits for the end of the update, and compares its report with the hosts."""
        wait_for(lambda: self.update()["state"] not in ("RUNNING", "ROLLING_BACK"), "the end of the update")
        update = self.update()
        state = str(update["state"])
        expect(state in allowed, f"the update is {state}, not {' or '.join(allowed)}")
        wanted = "2.0" if state == "SUCCESSFUL" else "1.0"
        for host, reported in zip(HOSTS, self.states(), strict=True):
            expect((self.root(host) / "installs").read_text().count("2.0") <= 1, f"{host} installed twice")
            if reported == "inconsistent":
                expect(state == "INCONSISTENT", f"{host} is inconsistent, but the update is {state}")
                expect(len(self.find("daemon", host)) <= 1, f"{host} has several daemons")
            else:
                expect(self.version(host) == wanted, f"the update is {state}, but {host} does not run {wanted}")
        code = self.follower.child.wait(PATIENCE)
        expect(code == (state != "SUCCESSFUL"), f"the update is {state}, but its command exited with {code}")
        return state


def crash(victim: str, state: str, case: Case) -> str:
    # The broken release fails on h3, which has restored itself before the server asks it to.
    is_broken = state in ("restoring", "restored")
    host = "h3" if state == "restored" else "h2"
    with ExitStack() as held:
        case.hold(held, host, state, "broken" if is_broken else "new")
        case.kill(host, *(["agent", "runner", "step", "hook"] if victim == "host" else [victim]))
        if victim in ("server", "agent"):
            # The step ends while nobody listens, and the crash must not change the outcome.
            held.close()
            wait_for(lambda: not case.find("step", host), "the end of the step")
            case.demo.up()
            return case.judge("ROLLED_BACK" if is_broken else "SUCCESSFUL")
        if state == "prepared":
            wait_for(lambda: not case.find("step", host), "the end of the step")
            held.close()
        case.demo.up()
        outcome = case.judge("ROLLED_BACK")
        # The gate is still shut. A hook that has survived would start its daemon when it opens.
        if state in ("installing", "restoring"):
            expect(not case.find("hook", host), "the hook of the killed step still runs")
        return outcome


def away(case: Case) -> str:
    """h2 has the new version, and is absent when h3 fails. Its debt outlasts the server."""
    with ExitStack() as held:
        case.hold(held, "h3", "installing", "broken")
        case.kill("h2", "agent")
    wait_for(lambda: case.states() == ["restored", "owed", "restored"], "the restore of the others")
    expect(case.update()["state"] == "ROLLING_BACK", "the update has ended although h2 owes")
    expect([case.version(host) for host in HOSTS] == ["1.0", "2.0", "1.0"], "only h2 should run 2.0")
    case.kill("h2", "server")
    case.demo.up()
    return case.judge("ROLLED_BACK")


def hopeless(case: Case) -> str:
    """The step of h2 is killed, and its rollback.sh always fails."""
    (case.root("h2") / "restoring.fails").touch()
    with ExitStack() as held:
        case.hold(held, "h2", "installing", "new")
        case.kill("h2", "step")
        outcome = case.judge("INCONSISTENT")
    expect(case.states() == ["restored", "inconsistent", "untouched"], "only h2 should be inconsistent")
    return outcome


CASES: dict[str, Callable[[Case], str]] = {
    "hopeless": hopeless,
    "away": away,
    **{f"{who}-{state}": partial(crash, who, state) for who in VICTIMS for state in STATES},
    **{f"host-{state}": partial(crash, "host", state) for state in ("installing", "restoring")},
}


def attempt(program: Path, work: Path, name: str) -> bool:
    case, begin = Case(Demo(program, work / name, len(HOSTS))), time.monotonic()
    try:
        with case.demo, case:
            case.demo.run(*case.words("1.0", "old"), "--parallel", "3")
            try:
                outcome = CASES[name](case)
            except (Failure, OSError, subprocess.TimeoutExpired) as failure:
                output = (case.folder / "output").read_text()[-3000:]
                records = [case.record(host) for host in HOSTS]
                raise Failure(f"{failure}\nrecords: {records}\n{output}") from failure
        expect(not any(case.find("daemon", host) for host in HOSTS), "`demo down` has left a daemon")
    except Failure as failure:
        print(f"FAILED {name}: {failure}", flush=True)
        return False
    print(f"{name:<18} {outcome:<12} {time.monotonic() - begin:3.0f} s", flush=True)
    return True


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="the program hearsay")
    parser.add_argument("--only", action="append", choices=CASES, metavar="CASE", help=f"one of: {', '.join(CASES)}")
    parser.add_argument("--parallel", type=int, default=4, metavar="N", help="cases at once (default: 4)")
    arguments = parser.parse_args()
    if not shutil.which(program := arguments.program.resolve()) or arguments.parallel < 1:
        parser.error(f"{program} must be a program, and --parallel at least 1")
    prepare_process()
    with tempfile.TemporaryDirectory() as folder, ThreadPoolExecutor(arguments.parallel) as pool:
        work = Path(folder).resolve()
        pack(work, "old", "1.0")
        pack(work, "new", "2.0")
        pack(work, "broken", "2.0", "h3")
        results = list(pool.map(partial(attempt, program, work), dict.fromkeys(arguments.only or CASES)))
    if not all(results):
        sys.exit(f"FAILED: {results.count(False)} of {len(results)} cases")
    print(f"all {len(results)} cases ended as reported, with one daemon on each consistent host")


if __name__ == "__main__":
    main()
