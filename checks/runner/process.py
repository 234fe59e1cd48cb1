"""Runs a command under a label, and copies its output to the terminal and to a log."""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from runner import labels

# The time that an interrupted check gets for its own clean-up.
CLEAN_UP_TIMEOUT = 30
SIGNALS = (signal.SIGHUP, signal.SIGINT, signal.SIGTERM)


class Interruption:
    """Remembers the signal that ends this run, and whether Ctrl-C has followed it."""

    def __init__(self) -> None:
        self.signal, self.is_urgent = 0, False
        for number in SIGNALS:
            if signal.getsignal(number) != signal.SIG_IGN:
                signal.signal(number, self.receive)

    def receive(self, number: int, _: object) -> None:
        self.is_urgent = self.is_urgent or (bool(self.signal) and number == signal.SIGINT)
        self.signal = number


@dataclass(frozen=True)
class Outcome:
    code: int
    seconds: float
    lines: list[str]
    leftovers: list[str]


def run(command: Sequence[str | Path], log: Path, interruption: Interruption, is_shown: bool) -> Outcome:
    """The output goes to a file, since a process that is left behind would keep a pipe open."""
    label, start = labels.create(), time.monotonic()
    environment = {**os.environ, "CHECK_LABEL": label.name, "TMPDIR": str(label.folder)}
    # Another run of this check keeps writing to its own file.
    log.unlink(missing_ok=True)
    try:
        with log.open("ab") as sink, log.open("rb") as source:
            process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=sink,
                stderr=sink,
                env=environment,
                # A check that prompts on the terminal fails at once, since it has none.
                start_new_session=True,
                preexec_fn=label.mark,
            )
            deadline, output = None, bytearray()
            while True:
                with suppress(subprocess.TimeoutExpired):
                    process.wait(0.2)
                has_ended, new = process.returncode is not None, source.read()
                output += new
                if is_shown:
                    sys.stdout.buffer.write(new)
                    sys.stdout.flush()
                if has_ended:
                    break
                if interruption.signal and deadline is None:
                    deadline = time.monotonic() + CLEAN_UP_TIMEOUT
                    os.killpg(process.pid, signal.SIGTERM)
                    print(f"\nThe check has {CLEAN_UP_TIMEOUT} s to clean up. Ctrl-C kills it now.", flush=True)
                elif deadline is not None and (interruption.is_urgent or time.monotonic() > deadline):
                    os.killpg(process.pid, signal.SIGKILL)
        seconds = time.monotonic() - start
    finally:
        leftovers = label.clean()
    return Outcome(process.returncode, seconds, output.decode(errors="replace").splitlines(), leftovers)
