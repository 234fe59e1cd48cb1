"""Times, memory and tables for the benchmarks of the control plane."""

import argparse
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from lib.demo import Demo
from lib.harness import Variables, memory, proc_files, run

Words = Sequence[object]


@dataclass
class Tool:
    """One row of a comparison."""

    name: str
    # Runs `true` on all hosts, checks the result, and returns the milliseconds without that check.
    run: Callable[[], float]
    # Process id of its server, if it has one.
    server: int | None = None


def timed(*command: object, env: Variables | None = None) -> tuple[float, str]:
    """Runs a command that must succeed. Returns its milliseconds and its output."""
    begin = time.perf_counter()
    # With a time limit, Python would poll for the exit.
    output = run(*command, env=env, seconds=None)
    return (time.perf_counter() - begin) * 1000, output


def hearsay(demo: Demo, *words: object) -> tuple[float, str]:
    return timed(demo.program, *words, env=demo.variables)


def megabytes(pid: int) -> float:
    """Returns the proportional memory of a process and all below it."""
    children = [child for child, stat in proc_files("stat") if int(stat.rpartition(")")[2].split()[1]) == pid]
    return memory(pid, "Pss", "smaps_rollup") / 1e6 + sum(map(megabytes, children))


def peak_megabytes(pid: int) -> float:
    """Returns the highest resident memory that a process has had."""
    return memory(pid, "VmHWM") / 1e6


def summary(times: Sequence[float], reference: Sequence[float]) -> list[str]:
    middle = median(times)
    return [f"{middle:,.0f} ({min(times):,.0f} to {max(times):,.0f})", f"{middle / median(reference):.1f}"]


def table(titles: list[str], rows: Iterable[list[str]]) -> None:
    lines = ["| " + " | ".join(row) + " |" for row in [titles, *rows]]
    print(lines[0], "|---" + "|---:" * (len(titles) - 1) + "|", *lines[1:], "", sep="\n", flush=True)


def existing(path: str) -> Path:
    if not Path(path).exists():
        raise argparse.ArgumentTypeError(f"there is no {path}")
    return Path(path).resolve()
