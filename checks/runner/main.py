"""Runs the slow checks, and those with outside servers. A failed check does not stop the others.

Exits with 1 if a check has failed. With HEARSAY_CI_STRICT=1 a skipped check fails. See checks/README.md.
"""

import argparse
import os
import signal
import sys
import threading
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path

from runner import catalogue, labels, process
from runner.catalogue import Check, UsageError
from runner.inputs import Inputs
from runner.process import Interruption, Outcome
from runner.results import Record, Result, Store, describe_changes, table, why_due

LIBRARY = Path(__file__).resolve().parents[1] / "lib"


def judge(name: str, outcome: Outcome, is_strict: bool) -> Result:
    def said(word: str) -> list[str]:
        """Rust's test harness may have begun the line."""
        return list(dict.fromkeys(line.partition(word)[2] for line in outcome.lines if word in line))

    if outcome.code != 0:
        reason = said("FAILED: ")[-1:] or [f"exit code {outcome.code}"]
        return Result(name, "failed", outcome.seconds, reason[0][:100])
    # A command substitution or a background job can fail without ending its script.
    if failures := [line.removeprefix("FAILED: ") for line in outcome.lines if line.startswith("FAILED: ")]:
        return Result(name, "failed", outcome.seconds, failures[0][:100])
    if outcome.leftovers:
        return Result(name, "failed", outcome.seconds, f"left behind: {', '.join(outcome.leftovers)}"[:100])
    if skips := said("SKIPPED: "):
        return Result(name, "failed" if is_strict else "skipped", outcome.seconds, "; ".join(skips))
    return Result(name, "passed", outcome.seconds)


def store_of(repository: Path) -> Store:
    return Store(repository / os.environ.get("CARGO_TARGET_DIR", "target") / "checks")


class Run:
    def __init__(
        self, options: argparse.Namespace, checks: Sequence[Check], arguments: Sequence[str], programs_folder: Path
    ) -> None:
        self.repository: Path = options.repository
        self.arguments, self.programs_folder = arguments, programs_folder
        self.programs: dict[str, Path | None] = dict(options.program)
        # Only a whole check of this tree's own programs counts for --resume.
        self.is_recorded = not arguments and not options.program
        self.store = store_of(self.repository)
        # A program is built once for all checks, so their inputs are those from before the first build.
        inputs = Inputs(self.repository)
        self.inputs = {check.name: inputs.of(check) for check in checks if self.is_recorded}
        self.interruption = Interruption()
        self.builds: list[Result] = []
        self.jobs: int = options.jobs
        self.building = threading.Lock()

    def execute(self, name: str, command: Sequence[str | Path]) -> Result:
        print(f"\n##### {name}", flush=True)
        outcome = process.run(command, self.store.path(name, "log"), self.interruption, self.jobs == 1)
        for leftover in outcome.leftovers:
            print(f"removed: {leftover}")
        if self.interruption.signal:
            return Result(name, "not run", outcome.seconds, "interrupted")
        result = judge(name, outcome, os.environ.get("HEARSAY_CI_STRICT") == "1")
        if self.jobs > 1:
            print(f"{name} {result.status} {result.detail}".rstrip(), flush=True)
        return result

    def build(self, program: str) -> None:
        with self.building:
            if program not in self.programs and not self.interruption.signal:
                path = self.programs_folder / program
                self.builds.append(self.execute(f"programs/{program}", [LIBRARY / "build", program, path]))
                self.programs[program] = path if self.builds[-1].status == "passed" else None

    def check(self, check: Check) -> Result:
        for program in check.programs:
            if program not in self.programs:
                self.build(program)
        if self.interruption.signal:
            return Result(check.name, "not run")
        paths = [path for program in check.programs if (path := self.programs[program])]
        if len(paths) < len(check.programs):
            return Result(check.name, "not run", detail="its program was not built")
        if self.is_recorded:
            # This stays if the runner is killed.
            self.store.save(Record(Result(check.name, "not run", detail="interrupted"), {}))
        result = self.execute(check.name, [LIBRARY / "start", *check.needs, "--", check.path, *paths, *self.arguments])
        if self.arguments:
            return replace(result, detail=result.detail or f"with the arguments {' '.join(self.arguments)}")
        return self.record(check, result) if self.is_recorded else result

    def record(self, check: Check, result: Result) -> Result:
        inputs = self.inputs[check.name]
        if result.status == "passed" and (changes := self.changes_since_start(check)):
            # It is unknown which version the check has seen, so the pass holds for neither.
            detail = f"{changes} during the run"
            self.store.save(Record(Result(check.name, "not run", detail=detail), {}))
            return replace(result, detail=detail)
        self.store.save(Record(result, inputs))
        return result

    def changes_since_start(self, check: Check) -> str:
        try:
            return describe_changes(self.inputs[check.name], Inputs(self.repository).of(check))
        except UsageError:
            return "what it reads changed"

    def resume(self, check: Check) -> Result:
        record = self.store.load(check.name) if self.is_recorded else None
        if record and not why_due(record, lambda: self.inputs[check.name]):
            return replace(record.result, detail="in an earlier run")
        return self.check(check)


def show(repository: Path, checks: Sequence[Check]) -> None:
    store = store_of(repository)
    inputs = Inputs(repository)
    width = max(len(check.name) for check in checks)
    indent = " " * (width + 10)
    due: list[Check] = []

    for check in checks:
        print(f"{check.name:{width}} {check.minutes:3} min  {check.summary}")
        if check.programs or check.needs:
            print(f"{indent}needs: {' '.join(check.programs + check.needs)}")
        if reason := why_due(store.load(check.name), partial(inputs.of, check)):
            due.append(check)
        print(f"{indent}due: {reason}" if reason else f"{indent}passed")
    print(f"\n{len(due)} of {len(checks)} due, {sum(check.minutes for check in due)} min")


def show_inputs(repository: Path, checks: Sequence[Check]) -> None:
    inputs = Inputs(repository)
    for check in checks:
        print("\n".join(f"{check.name}: {name}" for name in sorted(inputs.of(check))))


def given_program(text: str) -> tuple[str, Path]:
    name, _, path = text.partition("=")
    if not path or not os.access(path, os.X_OK):
        raise argparse.ArgumentTypeError(f"'{text}' is not NAME=PATH with an executable at PATH")
    return name, Path(path).resolve()


def parse(words: Sequence[str]) -> argparse.Namespace:
    usage = (
        "%(prog)s [--list | --inputs | --resume] [--jobs N] [--program NAME=PATH] [AREA | AREA/CHECK]... "
        "[-- ARGUMENT...]"
    )
    parser = argparse.ArgumentParser(".ci/long", usage, __doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="AREA | AREA/CHECK", help="default: all areas")
    parser.add_argument("--list", action="store_true", help="print the checks with their needs, and why each is due")
    parser.add_argument("--inputs", action="store_true", help="print all that the result of each check depends on")
    parser.add_argument("--resume", action="store_true", help="run only the checks that are due")
    parser.add_argument("--jobs", type=int, default=1, metavar="N", help="run N at a time, with output only in logs")
    parser.add_argument(
        "--program", action="append", default=[], type=given_program, metavar="NAME=PATH", help="use a built program"
    )
    parser.add_argument("--repository", type=Path, default=LIBRARY.parents[1], help=argparse.SUPPRESS)
    return parser.parse_intermixed_args(words)


def main(words: list[str]) -> int:
    end = words.index("--") if "--" in words else len(words)
    options = parse(words[:end])
    checks = catalogue.select(options.repository, options.names)
    known = catalogue.programs(options.repository)
    if unknown := dict(options.program).keys() - known:
        raise UsageError(f"no check uses the program '{min(unknown)}', only: {' '.join(sorted(known))}")
    if options.jobs < 1 or (options.jobs > 1 and any(check.area.startswith("benches/") for check in checks)):
        raise UsageError("--jobs must be at least 1, and benchmarks need the machine for themselves")
    if options.list:
        show(options.repository, checks)
        return 0
    if options.inputs:
        show_inputs(options.repository, checks)
        return 0
    for leftover in labels.clean_abandoned():
        print(f"removed what a killed run left behind: {leftover}")
    programs = labels.create()
    try:
        run = Run(options, checks, words[end + 1 :], programs.folder)
        with ThreadPoolExecutor(options.jobs) as pool:
            each = run.resume if options.resume else run.check
            results = list(pool.map(each, checks) if options.jobs > 1 else map(each, checks))
    finally:
        programs.clean()
    results = run.builds + results
    print(f"\n{table(results)}")
    print(f"logs: {run.store.folder}")
    if run.interruption.signal:
        return 128 + run.interruption.signal
    return int(any(result.status in ("failed", "not run") for result in results))


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except UsageError as error:
        print(f".ci/long: {error}", file=sys.stderr)
        sys.exit(2)
    except BrokenPipeError:
        os._exit(128 + signal.SIGPIPE)
