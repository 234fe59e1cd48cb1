"""Checks in Chromium that a crashed node's column is first alive, and turns dead while the experiment runs.

Runs `experiments/run.sh PLAN --page`, or with --programs the built programs themselves. Needs Debian's packages
chromium and chromium-driver. It also opens the report of the default plan in the simulator. With --shift it measures
instead whether watching slows an experiment down.
"""

import argparse
import csv
import os
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

from lib.browser import Browser
from lib.harness import Process, Scene, equal, expect, run, run_checks

EXPERIMENTS = Path(__file__).resolve().parents[2] / "experiments"
ADDRESS = r"(http://127\.0\.0\.1:\d+/)"
SIZE = 6
VICTIM = "n004"
# A page that took this for markup would lose its end.
QUESTION = f"How soon do the others learn that {VICTIM} has crashed? Is t<log N?"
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
HAS_PLOT = "return [...document.querySelectorAll('svg')].some(it => /Informed nodes against time/.test(it.outerHTML))"


def start(scene: Scene, program: Path, *arguments: object) -> Process:
    """Starts a program with the user's settings. It gets time to remove its nodes at the end."""
    # With a shared log, a second page would be looked for at the address of the first.
    name = f"{program.name}-{len(list(scene.folder.glob('*.log')))}"
    process = scene.background(name, program, *arguments, env=os.environ)
    scene.callback(process.child.wait, 60)
    scene.callback(process.child.terminate)
    return process


def state(browser: Browser) -> Any:
    return browser.run(LOOK, VICTIM)


def watch(browser: Browser, experiment: Process, screenshot: Path | None) -> None:
    """Follows the victim's column through the run."""

    def shows(what: str, wanted: Callable[[list[str]], bool], seconds: float) -> None:
        def probe() -> bool:
            seen = state(browser)
            expect(seen["phase"] not in ("Finished", "Broken off", "Failed"), f"the run ended before {what}: {seen}")
            return seen["phase"].startswith("Spreading") and wanted(seen["column"])

        experiment.wait_for(probe, what, seconds)
        print(f"the page shows {what}", flush=True)

    shows(f"{VICTIM} alive in every row", lambda column: column == ["alive"] * (1 + SIZE), 600)
    shows("the crash, and wrong beliefs", lambda column: column[0] == "dead" and "wrong" in " ".join(column), 60)
    if screenshot:
        browser.save(screenshot)
    browser.picture("lab-page", 560)
    shows(f"{VICTIM} dead in every row", lambda column: column == ["dead"] * SIZE, 60)
    equal(state(browser)["question"], QUESTION, "the plan's question")
    browser.look("the live page")


def compare_with_report(scene: Scene, browser: Browser, programs: Path, result: Path) -> None:
    """The page of a finished run has the numbers of the report, and leads to each of its tables."""
    run(programs / "gossip-analysis", result)
    last = list(csv.DictReader((result / "times.csv").read_text().splitlines()))[-1]
    address = start(scene, programs / "gossip-page", result).logged(ADDRESS, 10)
    browser.open(address)
    browser.see(f"Event {last['event']} from {last['origin']}: {last['informed']} of {last['expected']} nodes")

    browser.open(browser.run("return document.getElementById('report').href"))
    tables = browser.run("return [...document.querySelectorAll('.file a')].map(link => link.href)")
    expect(len(tables) > 5, f"the report links to too few tables: {tables}")
    for table in tables:
        browser.open(table)
        browser.see((result / table.removeprefix(address)).read_text().splitlines()[0])


def show_failure(scene: Scene, browser: Browser, programs: Path) -> None:
    plan, results = scene.folder / "failing.toml", scene.folder / "failing"
    plan.write_text('name = "failing"\nprogram = ["sh", "-c", "exit 3"]\ncluster.sizes = [2]\n')
    master = start(scene, programs / "gossip-master", "run", plan, "--out", results, "--instance", f"f{os.getpid()}")
    equal(master.child.wait(60), 1, "the exit code of a failed experiment")

    browser.open(start(scene, programs / "gossip-page", results).logged(ADDRESS, 10))
    browser.see("1 of 1 runs failed")
    browser.see("sh -c exit 3")
    browser.look("the page of a failed experiment")


def read_report(scene: Scene, browser: Browser, programs: Path | None) -> None:
    plan, results = EXPERIMENTS / "plans/overview.toml", scene.folder / "simulated"
    if programs:
        run(programs / "gossip-sim", "run", plan, "--out", results, seconds=600)
        run(programs / "gossip-sim", "fanouts", results / "latest", seconds=600)
        run(programs / "gossip-analysis", results / "latest")
    else:
        run(scene.program, plan, "--backend", "sim", "--out", results, seconds=600)
    browser.open((results / "latest/report.html").as_uri())
    browser.see("The median event reached all")
    expect(browser.run(HAS_PLOT), "the report lacks the plot of informed nodes against time")
    browser.look("the report")
    end = browser.run("return document.querySelector('table').getBoundingClientRect().bottom")
    browser.picture("lab-report", round(end) + 12)


def shift(scene: Scene, arguments: argparse.Namespace) -> None:
    """Repeats a result while a browser watches. Fails if the whole interval of the time ratio is above 1."""
    browser, unwatched, results = Browser(scene), arguments.shift, scene.folder / "results"
    flags = [unwatched / "plan.toml", "--backend", arguments.backend, "--out", results, *arguments.options]
    experiment = start(scene, scene.program, *flags, "--page")
    browser.open(experiment.logged(ADDRESS, 1800))
    experiment.wait_for(lambda: state(browser)["phase"].startswith("Spreading"), "events on the page", 600)
    equal(experiment.child.wait(), 0, "the exit code of run.sh")
    analysis = Path(experiment.logged(r"To see the page again: (.*)hearsay-lab page", 1)) / "gossip-analysis"
    code = subprocess.call([analysis, "compare", unwatched, results / "latest", "--fail-if-slower", "0%"])
    expect(code == 0, "watched clusters are slower, or cannot be compared")


def crash(scene: Scene, arguments: argparse.Namespace) -> None:
    plan, results, programs = scene.folder / "page.toml", scene.folder / "results", arguments.programs
    plan.write_text(PLAN)
    results.mkdir()
    browser = Browser(scene)
    flags = [plan, "--backend", arguments.backend, "--out", results, *arguments.options]
    if programs:
        page = start(scene, programs / "gossip-page", results)
        experiment = start(scene, programs / "gossip-master", "run", *flags)
    else:
        page = experiment = start(scene, scene.program, *flags, "--page")
    # run.sh builds the programs first.
    browser.open(page.logged(ADDRESS, 1800))
    watch(browser, experiment, arguments.screenshot)
    # The page would log errors once its server has ended.
    browser.open("about:blank")

    log = results / "latest/records.jsonl"
    experiment.wait_for(lambda: '"what":"run_ended","complete":true' in log.read_text(), "a complete run")
    equal(experiment.child.wait(300), 0, f"the exit code of {experiment.log.stem}")
    expect(programs or (results / "latest/report.html").exists(), "run.sh has written no report")

    folder = programs or Path(experiment.logged(r"To see the page again: (.*)hearsay-lab page", 1))
    compare_with_report(scene, browser, folder, results / "latest")
    show_failure(scene, browser, folder)
    read_report(scene, browser, programs)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--backend", default="docker", choices=["docker", "netns", "local"])
    parser.add_argument("--run-sh", type=Path, default=EXPERIMENTS / "run.sh")
    parser.add_argument("--programs", type=Path, help="folder with the built programs of the laboratory")
    parser.add_argument("--screenshot", type=Path, help="PNG file for the page just after the crash")
    parser.add_argument("--shift", type=Path, metavar="RESULT", help="an unwatched result with three clusters or more")
    parser.add_argument("options", nargs="*", help="after --: more options of gossip-master run")
    arguments = parser.parse_args()

    def page(scene: Scene) -> None:
        """the live page follows a run"""
        (shift if arguments.shift else crash)(scene, arguments)

    run_checks(arguments.run_sh, [page])


if __name__ == "__main__":
    main()
