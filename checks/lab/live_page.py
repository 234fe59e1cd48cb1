#!/usr/bin/env python3
"""Checks in Chromium that a crashed node's column is first alive, and turns dead while the experiment runs.

Runs `experiments/run.sh PLAN --page`, or with --programs the built programs themselves. Needs Debian's packages
chromium and chromium-driver. With --shift it measures instead whether watching slows an experiment down.
"""

import argparse
import base64
import contextlib
import json
import re
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, TypeVar

T = TypeVar("T")

SIZE = 6
VICTIM = "n004"
QUESTION = "Is <b>this</b> shown as text?"
PLAN = f"""name = "page"
question = "{QUESTION}"
[cluster]
sizes = [{SIZE}]
[events]
count = 24
quiet = "1s"
[[setting]]
name = "crash"
[[setting.fault]]
crash = {{}}
nodes = {{ named = ["{VICTIM}"] }}
at = "6s"
"""

# Returns the phase, and the classes of the victim's column with the truth first.
LOOK = """
const [head, ...rows] = document.getElementById("beliefs").rows;
const column = [...(head?.cells ?? [])].findIndex((cell) => cell.textContent === arguments[0]);
const text = (id) => document.getElementById(id).textContent;
const cells = column < 0 ? [] : rows.map((row) => row.cells[column].className);
return {phase: text("phase"), question: text("question"), column: cells};
"""


class Failure(Exception):
    """The page or the experiment did not do what it should."""


class Program:
    """A running program whose output goes to a file."""

    def __init__(self, command: list[str], log: Path) -> None:
        self.log = log
        with log.open("wb") as out:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=out, stderr=subprocess.STDOUT)

    def output(self) -> str:
        return self.log.read_text(errors="replace")

    def wait_for(self, what: str, probe: Callable[[], T | None], seconds: float) -> T:
        """Returns the first value of `probe`. Fails if the program ends before, or the time is over."""
        deadline = time.monotonic() + seconds
        while True:
            ended = self.process.poll() is not None
            if value := probe():
                return value
            if ended or time.monotonic() > deadline:
                why = f"it ended with {self.process.returncode}" if ended else f"{seconds:.0f} s are over"
                raise Failure(f"waited for {what}, but {why}. The output of {self.log.stem}:\n{self.output()}")
            time.sleep(0.2)

    def printed(self, pattern: str, seconds: float) -> str:
        return self.wait_for(f"the output {pattern}", lambda: re.search(pattern, self.output()), seconds)[1]

    def stop(self) -> None:
        self.process.terminate()
        try:
            self.process.wait(60)
        except subprocess.TimeoutExpired:
            self.process.kill()
            raise


class Browser:
    """A session of chromedriver."""

    def __init__(self, port: str, profile: Path) -> None:
        self.url = f"http://127.0.0.1:{port}/session"
        flags = ["--headless", "--no-sandbox", "--disable-gpu", "--disable-background-networking"]
        flags += ["--disable-component-update", "--window-size=1280,900", f"--user-data-dir={profile}"]
        wanted = {"goog:chromeOptions": {"args": flags}, "goog:loggingPrefs": {"browser": "SEVERE"}}
        self.url += "/" + self.order("POST", "", {"capabilities": {"alwaysMatch": wanted}})["sessionId"]

    def order(self, method: str, path: str, body: object = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, {"Content-Type": "application/json"}, method=method)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=120) as answer:
            return json.load(answer)["value"]

    def look(self) -> Any:
        return self.order("POST", "/execute/sync", {"script": LOOK, "args": [VICTIM]})


@contextlib.contextmanager
def running(command: list[str], log: Path) -> Iterator[Program]:
    program = Program(command, log)
    try:
        yield program
    finally:
        program.stop()


def watch(browser: Browser, experiment: Program, screenshot: Path | None) -> None:
    """Follows the victim's column through the run."""

    def shows(what: str, wanted: Callable[[list[str]], bool], seconds: float) -> None:
        def probe() -> bool:
            seen = browser.look()
            if seen["phase"] in ("Finished", "Broken off"):
                raise Failure(f"the run ended before the page showed {what}: {seen}\n{experiment.output()}")
            return seen["phase"].startswith("Spreading") and wanted(seen["column"])

        experiment.wait_for(what, probe, seconds)
        print(f"the page shows {what}", flush=True)

    shows(f"{VICTIM} alive in every row", lambda column: column == ["alive"] * (1 + SIZE), 600)
    shows("the crash, and wrong beliefs", lambda column: column[0] == "dead" and "wrong" in " ".join(column), 60)
    if screenshot:
        screenshot.write_bytes(base64.b64decode(browser.order("GET", "/screenshot")))
    shows(f"{VICTIM} dead in every row", lambda column: column == ["dead"] * SIZE, 60)
    if (question := browser.look()["question"]) != QUESTION:
        raise Failure(f"the plan's question became {question!r}")
    if errors := browser.order("POST", "/se/log", {"type": "browser"}):
        raise Failure(f"the browser reports errors: {errors}")


def open_browser(work: Path, stack: contextlib.ExitStack) -> Browser:
    driver = stack.enter_context(running(["chromedriver", "--port=0"], work / "chromedriver.log"))
    browser = Browser(driver.printed(r"started successfully on port (\d+)", 60), work / "profile")
    stack.callback(browser.order, "DELETE", "")
    return browser


def shift(arguments: argparse.Namespace, work: Path, stack: contextlib.ExitStack) -> None:
    """Repeats a result while a browser watches. Fails if the whole interval of the time ratio is above 1."""
    browser, unwatched, results = open_browser(work, stack), arguments.shift, work / "results"
    flags = [str(unwatched / "plan.toml"), "--backend", arguments.backend, "--out", str(results), *arguments.options]
    experiment = stack.enter_context(running([str(arguments.run_sh), *flags, "--page"], work / "run.sh.log"))
    browser.order("POST", "/url", {"url": experiment.printed(r"(http://127\.0\.0\.1:\d+/)", 1800)})
    experiment.wait_for("events on the page", lambda: browser.look()["phase"].startswith("Spreading"), 600)
    if code := experiment.process.wait():
        raise Failure(f"run.sh ended with {code}:\n{experiment.output()}")
    analysis = Path(experiment.printed(r"To see the page again: (.*)gossip-page", 1)) / "gossip-analysis"
    if subprocess.call([analysis, "compare", unwatched, results / "latest", "--fail-if-slower", "0%"]):
        raise Failure("watched clusters are slower, or cannot be compared")


def check(arguments: argparse.Namespace, work: Path, stack: contextlib.ExitStack) -> None:
    plan, results = work / "page.toml", work / "results"
    plan.write_text(PLAN)
    results.mkdir()
    browser = open_browser(work, stack)
    flags = [str(plan), "--backend", arguments.backend, "--out", str(results), *arguments.options]
    if arguments.programs:
        page = stack.enter_context(running([str(arguments.programs / "gossip-page"), str(results)], work / "page.log"))
        master = [str(arguments.programs / "gossip-master"), "run", *flags]
        experiment = stack.enter_context(running(master, work / "gossip-master.log"))
    else:
        page = experiment = stack.enter_context(running([str(arguments.run_sh), *flags, "--page"], work / "run.sh.log"))
    # run.sh builds the programs first.
    browser.order("POST", "/url", {"url": page.printed(r"(http://127\.0\.0\.1:\d+/)", 1800)})
    watch(browser, experiment, arguments.screenshot)

    log, report = results / "latest" / "records.jsonl", results / "latest" / "report.html"
    experiment.wait_for("a complete run", lambda: '"what":"run_ended","complete":true' in log.read_text(), 120)
    if not arguments.programs:
        experiment.wait_for("the report", report.exists, 300)
    elif code := experiment.process.wait(120):
        raise Failure(f"gossip-master ended with {code}:\n{experiment.output()}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--backend", default="docker", choices=["docker", "netns", "local"])
    parser.add_argument("--run-sh", type=Path, default=Path(__file__).resolve().parents[2] / "experiments/run.sh")
    parser.add_argument("--programs", type=Path, help="folder with gossip-master, hearsay-node and gossip-page")
    parser.add_argument("--screenshot", type=Path, help="PNG file for the page just after the crash")
    parser.add_argument("--shift", type=Path, metavar="RESULT", help="an unwatched result with three clusters or more")
    parser.add_argument("options", nargs="*", help="after --: more options of gossip-master run")
    arguments = parser.parse_args()
    if not shutil.which("chromedriver"):
        sys.exit("browser.py: chromedriver is missing. On Debian: apt-get install chromium chromium-driver")
    try:
        with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as work, contextlib.ExitStack() as stack:
            (shift if arguments.shift else check)(arguments, Path(work), stack)
    except (Failure, OSError, subprocess.TimeoutExpired) as failure:
        sys.exit(f"browser.py: {failure}")


if __name__ == "__main__":
    main()
