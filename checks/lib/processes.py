"""Starts, times and ends the processes of the benchmark."""

import os
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

Words = Sequence[str | Path]


class Failure(Exception):
    """A tool did not do its work, so there is nothing to measure."""


@dataclass
class Tool:
    """One row of a comparison."""

    name: str
    # Runs `true` on all hosts, checks the result, and returns the milliseconds without that check.
    run: Callable[[], float]
    # Process id of its server, if it has one.
    server: int | None = None


def environment(variables: Mapping[str, str] | None = None) -> dict[str, str]:
    """Returns this environment without the user's settings for the tools."""
    own = {name: value for name, value in os.environ.items() if not name.startswith(("HEARSAY_", "ANSIBLE_", "SALT_"))}
    return own | dict(variables or {})


def run(words: Words, variables: Mapping[str, str] | None = None) -> tuple[float, str]:
    """Runs a command that must succeed. Returns its milliseconds and its output."""
    env = environment(variables)
    begin = time.perf_counter()
    ended = subprocess.run(words, env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    milliseconds = (time.perf_counter() - begin) * 1000
    if ended.returncode != 0:
        line = " ".join(map(str, words))
        raise Failure(f"`{line}` ended with {ended.returncode}:\n{ended.stdout[-2000:]}{ended.stderr[-2000:]}")
    return milliseconds, ended.stdout


@contextmanager
def background(
    words: Words, log: Path, variables: Mapping[str, str] | None = None
) -> Iterator[subprocess.Popen[bytes]]:
    """Runs a process beside the benchmark, and ends its process group afterwards."""
    with log.open("ab") as file:
        process = subprocess.Popen(
            words,
            env=environment(variables),
            stdin=subprocess.DEVNULL,
            stdout=file,
            stderr=file,
            start_new_session=True,
        )
    try:
        yield process
    finally:
        if process.returncode is None:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()


def until(what: str, attempt: Callable[[], object], seconds: float = 180) -> None:
    """Repeats something until it no longer fails."""
    end = time.monotonic() + seconds
    while True:
        try:
            attempt()
            return
        except (Failure, OSError) as error:
            if time.monotonic() > end:
                raise Failure(f"no {what} after {seconds} s: {error}") from error
            time.sleep(0.2)


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


def cpu_milliseconds(pid: int) -> float:
    """Returns the CPU time of all threads of a process. The clock's id is that of clock_getcpuclockid(3) on Linux."""
    return time.clock_gettime((~pid << 3) | 2) * 1000


def megabytes(pid: int) -> float:
    """Returns the proportional memory of a process and all below it."""
    rows = [line.split() for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines()]
    own = sum(int(row[1]) for row in rows if row[0] == "Pss:") * 1024 / 1e6
    return own + sum(megabytes(child) for child, stat in proc_files("stat") if parent(stat) == pid)


def peak_megabytes(pid: int) -> float:
    """Returns the highest resident memory that a process has had."""
    rows = (line.split() for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    return next(int(row[1]) for row in rows if row[0] == "VmHWM:") * 1024 / 1e6


def parent(stat: bytes) -> int:
    return int(stat.rpartition(b")")[2].split()[1])


def proc_files(name: str) -> Iterator[tuple[int, bytes]]:
    """Yields each process with one of its files in /proc."""
    for file in Path("/proc").glob(f"[0-9]*/{name}"):
        with suppress(OSError):
            yield int(file.parent.name), file.read_bytes()
