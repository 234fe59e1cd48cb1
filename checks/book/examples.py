#!/usr/bin/env -S python3 -B
"""The commands of the book run in their order, and print what it shows."""
# Usage: examples.py PROGRAMS [--show] [PAGE...]
# programs: tests
# needs: namespaces apt:curl apt:jq apt:openssl apt:mosquitto_sub=mosquitto-clients
# needs: apt:pg_ctlcluster=postgresql apt:redis-server apt:redis-cli=redis-tools deb:serf
# reads: README.md docs/*.md docs/control/*.md docs/home/*.md docs/lab/*.md docs/library/*.md
# reads: package:hearsay-cli package:hearsay-home package:hearsay-lab package:gossip-sim package:master
# reads: examples experiments packaging
# minutes: 15

import argparse
import sys
import tempfile
import textwrap
import time
from collections import Counter
from pathlib import Path

# The writer of a page runs this file without `.ci/long`.
sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from book import output, page, shell
from book.page import Commands, Mark, SavedFile
from lib.harness import Failure, prepare_process

REPOSITORY = Path(__file__).resolve().parents[2]
LINKED_FOLDERS = ("examples", "experiments", "packaging")
# The commands of the pages for developers build and test the repository, and are left out.
PAGES = ("README.md", "docs/*.md", "docs/lab/*.md", "docs/library/*.md", "docs/control/*.md", "docs/home/*.md")
RETRY_SECONDS = 60


def judge(commands: Commands, outcome: shell.Outcome) -> str | None:
    """Returns what is wrong with an outcome."""
    if outcome.has_failed != (Mark.FAILS in commands.marks):
        return "a command has failed" if outcome.has_failed else "no command has failed"
    if commands.output is not None and not output.matches(commands.output, outcome.output, commands.marks):
        return "the output differs from the page's"
    return None


def run_block(bash: shell.Shell, commands: Commands) -> shell.Outcome:
    deadline = time.monotonic() + (RETRY_SECONDS if Mark.RETRY in commands.marks else 0)
    while judge(commands, outcome := bash.run(commands.text)) and time.monotonic() < deadline:
        time.sleep(0.5)
    return outcome


def run_page(path: Path, programs: Path, is_shown: bool) -> Counter[str]:
    """Counts the blocks by their result."""
    results: Counter[str] = Counter()
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        scratch = Path(folder)
        home = scratch / "home"
        home.mkdir()
        # Some servers run as an unprivileged user.
        scratch.chmod(0o755)
        for name in LINKED_FOLDERS:
            (home / name).symlink_to(REPOSITORY / name)

        with shell.start(programs, home, scratch) as bash:
            for step in page.read(path):
                if isinstance(step, SavedFile):
                    bash.save(step.name, step.text)
                elif step.exemption:
                    results["not run" if step.exemption.startswith("not run") else "run by other checks"] += 1
                else:
                    outcome = run_block(bash, step)
                    fault = judge(step, outcome)
                    results["failed" if fault else "passed"] += 1
                    if fault or is_shown:
                        print(f"{'FAILED: ' if fault else ''}{path}:{step.line}: {fault or 'ok'}")
                        print(textwrap.indent(step.text, "$ ") + outcome.output, flush=True)
    return results


def describe(results: Counter[str]) -> str:
    return ", ".join(f"{count} {result}" for result, count in sorted(results.items()))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the folder of the programs, such as target/debug")
    parser.add_argument("pages", type=Path, nargs="*", help="by default, all")
    parser.add_argument("--show", action="store_true", help="print the output of every block")
    arguments = parser.parse_intermixed_args()
    prepare_process()

    in_all: Counter[str] = Counter()
    for path in arguments.pages or [path for pattern in PAGES for path in sorted(REPOSITORY.glob(pattern))]:
        start = time.monotonic()
        try:
            results = run_page(path, arguments.programs.resolve(), arguments.show)
        except Failure as failure:
            print(f"FAILED: {path}: {failure}")
            results = Counter(failed=1)
        if results:
            print(f"{path}: {describe(results)} ({time.monotonic() - start:.0f} s)", flush=True)
        in_all += results

    print(f"blocks: {describe(in_all)}")
    sys.exit(1 if in_all["failed"] else 0)


main()
