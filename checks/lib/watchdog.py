#!/usr/bin/env python3
"""Runs Rust tests, and ends them if they hang: checks/lib/watchdog.py COMMAND...

Tests hang if none of them has ended for HEARSAY_TEST_TIMEOUT seconds. Their names come from the test harness, which
reports each test that has run for a minute. Otherwise the command keeps its output, its exit code and its signals.
"""

import os
import re
import resource
import select
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

TIMEOUT_SMALL = 300
TIMEOUT_FULL = 3600
# The exit code of failed Rust tests.
FAILED = 101
FORWARDED_SIGNALS = (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM)

BEGUN = re.compile(r"running \d+ tests?$")
SLOW = re.compile(r"test (.+) has been running for over \d+ seconds$")
# With one thread, the harness prints this before the test runs. With more, it prints it with the result.
NAMED = re.compile(r"test (.+?) \.\.\. ")
# With --quiet, the harness prints one character for each test.
DOTS = re.compile(r"[.iF]+( \d+/\d+)?$")


class Progress:
    """Follows the output of the test harness."""

    def __init__(self) -> None:
        # When tests last began or one ended. There is none while no tests run.
        self.last_step: float | None = None
        self.slow_tests: list[str] = []
        self.line = ""

    def read(self, output: bytes, now: float) -> None:
        *lines, self.line = (self.line + output.decode(errors="replace")).split("\n")
        for line in lines:
            if BEGUN.match(line):
                self.last_step = now
                self.slow_tests = []
            elif line.startswith("test result: "):
                self.last_step = None
            elif slow := SLOW.search(line):
                self.slow_tests.append(slow[1])
            elif named := NAMED.search(line):
                self.slow_tests = [test for test in self.slow_tests if test != named[1]]
                self.step(now)
            elif DOTS.match(line):
                self.step(now)
        if DOTS.match(self.line):
            self.step(now)

    def step(self, now: float) -> None:
        if self.last_step is not None:
            self.last_step = now

    def running_tests(self) -> list[str]:
        return self.slow_tests or NAMED.findall(self.line)


def kill_with_descendants(pid: int) -> None:
    with suppress(ProcessLookupError):
        # A stopped process starts no further children.
        os.kill(pid, signal.SIGSTOP)
        for stat in Path("/proc").glob("[0-9]*/stat"):
            with suppress(OSError):
                if int(stat.read_bytes().rpartition(b")")[2].split()[1]) == pid:
                    kill_with_descendants(int(stat.parent.name))
        os.kill(pid, signal.SIGKILL)


def start(command: list[str]) -> subprocess.Popen[bytes]:
    # Python may add LC_CTYPE to its own environment. A test that runs Cargo must not inherit this runner.
    variables = (entry.partition(b"=") for entry in Path("/proc/self/environ").read_bytes().split(b"\0") if entry)
    environment = {name: value for name, _, value in variables if not re.fullmatch(rb"CARGO_TARGET_\w+_RUNNER", name)}
    process = subprocess.Popen(command, stdout=subprocess.PIPE, env=environment, close_fds=False)

    for number in FORWARDED_SIGNALS:
        signal.signal(number, lambda received, _: process.send_signal(received))
    return process


def copy_output(process: subprocess.Popen[bytes], progress: Progress, timeout: float) -> bool:
    """Returns True when the command has ended, and False if it hangs."""
    assert process.stdout
    pipe = process.stdout.fileno()
    while True:
        # A daemon that a test has left behind may keep the pipe open.
        has_ended = process.poll() is not None
        if select.select([pipe], [], [], 0 if has_ended else 0.2)[0]:
            # This is more than a pipe holds.
            output = os.read(pipe, 1 << 20)
            if not output:
                return True
            sys.stdout.buffer.write(output)
            sys.stdout.buffer.flush()
            progress.read(output, time.monotonic())
        if has_ended:
            return True
        if progress.last_step is not None and time.monotonic() - progress.last_step > timeout:
            return False


def exit_like(code: int) -> None:
    """A negative code is the signal that has ended the command."""
    if code < 0:
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        if -code != signal.SIGKILL:
            signal.signal(-code, signal.SIG_DFL)
        os.kill(os.getpid(), -code)
    sys.exit(code)


def main(command: list[str]) -> None:
    usual_timeout = TIMEOUT_FULL if os.environ.get("HEARSAY_TEST_SIZE") == "full" else TIMEOUT_SMALL
    timeout = float(os.environ.get("HEARSAY_TEST_TIMEOUT") or usual_timeout)
    progress = Progress()
    process = start(command)

    try:
        has_ended = copy_output(process, progress, timeout)
    except BrokenPipeError:
        kill_with_descendants(process.pid)
        exit_like(-signal.SIGPIPE)
        return
    if has_ended:
        exit_like(process.wait())

    kill_with_descendants(process.pid)
    process.wait()
    tests = ", ".join(progress.running_tests()) or f"a test of {command[0]}"
    print(f"\nFAILED: {tests} hung: no test has ended for {timeout:g} s (HEARSAY_TEST_TIMEOUT)", file=sys.stderr)
    sys.exit(FAILED)


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    main(sys.argv[1:])
