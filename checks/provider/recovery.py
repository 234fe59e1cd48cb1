"""Steady commands and readings for homes, and the comparison of what the provider says with what devices received."""

import contextlib
import http.client
import itertools
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

from home.scene import Entity, Household
from lib.harness import equal, expect, poll
from provider.roles import Home, flowing, works

RECOVERY_MAX = 10
# Seconds between the commands of a home. They do not wait for each other.
INTERVAL = 0.5
# A command works if the provider shows it as confirmed within this many seconds.
CONFIRM_MAX = 4
# A home has recovered when this many commands in a row work.
STREAK = 10


@dataclass(frozen=True)
class Attempt:
    number: int
    start: float
    end: float
    status: int
    # The last state that was seen, or the error.
    result: str

    def has_worked(self) -> bool:
        return self.result == "confirmed" and self.end - self.start <= CONFIRM_MAX


class Commands:
    """Sets a home's dial to 1, 2, 3 and so on, so that the device can tell the commands apart."""

    def __init__(self, home: Home) -> None:
        self.home, self.household, self.numbers = home, Household(home.module), itertools.count(1)
        self.attempts: list[Future[Attempt]] = []
        self.household.add("dial", Entity("number", "level", 0, {"min": 0, "max": 1_000_000}))
        works(home, "/api/devices/dial")

    def request(self, number: int, method: str = "GET", order: object = None) -> tuple[int, Any]:
        """A connection that a proxy closes leaves the outcome unknown, like the status 502."""
        try:
            return self.home.remote(f"/api/commands/n{number}", method, order)
        except (OSError, http.client.HTTPException) as error:
            return 502, {"detail": repr(error)}

    def send(self, number: int) -> Attempt:
        start, order = time.monotonic(), {"device": "dial", "point": "number.level", "value": number}
        status, content = self.request(number, "PUT", order)
        result = content.get("state") or content["detail"]
        while result in ("accepted", "sent") and time.monotonic() < start + CONFIRM_MAX:
            time.sleep(0.2)
            result = self.state(number)
        return Attempt(number, start, time.monotonic(), status, result)

    def state(self, number: int) -> str:
        status, content = self.request(number)
        return "absent" if status == 404 else str(content.get("state") or content["detail"])

    def finished(self) -> list[Attempt]:
        return [future.result() for future in itertools.takewhile(Future.done, self.attempts)]

    def recovery(self, since: float) -> float:
        """Returns the seconds from a time to the confirmation after which no command has failed."""

        def streak() -> list[Attempt]:
            return list(itertools.takewhile(lambda it: it.start >= since and it.has_worked(), self.finished()[::-1]))

        working = poll(streak, lambda it: len(it) >= STREAK, 60)
        expect(len(working) >= STREAK, f"commands of {self.home.name} still fail after 60 s:\n{self.failures(since)}")
        return min(it.end for it in working) - since

    def failures(self, since: float) -> str:
        failed = [it for it in self.finished() if it.end >= since and not it.has_worked()][-8:]
        return "\n".join(f"{it.start - since:.1f} to {it.end - since:.1f} s: {it.status} {it.result}" for it in failed)

    def received(self) -> Counter[int]:
        return Counter(int(float(payload)) for payload in self.household.got("dial/level"))

    def misreported(self, attempt: Attempt, may_forget: bool) -> str:
        state, has_run = self.state(attempt.number), attempt.number in self.received()
        true = {"confirmed"} if has_run else {"expired", "refused"}
        is_retracted = attempt.result in {"confirmed", "expired", "refused"} - true
        if attempt.status not in (200, 201, 502):
            true = {"absent"} if attempt.status == 503 and not has_run else set()
        elif may_forget or (attempt.status == 502 and not has_run):
            true.add("absent")
        return "" if state in true and not is_retracted else f"{attempt} is now {state}; carried out: {has_run}"

    def verify(self, attempt: Attempt, may_forget: bool) -> None:
        wrong = poll(lambda: self.misreported(attempt, may_forget), lambda it: not it, 30)
        expect(not wrong, f"a command of {self.home.name}: {wrong}")

    def judge(self, may_forget: bool) -> None:
        """Compares all commands with the device, and then repeats those that a client could doubt."""
        attempts = self.finished()
        for attempt in attempts:
            self.verify(attempt, may_forget)
        doubted = [it for it in attempts if may_forget or not it.has_worked()]
        with ThreadPoolExecutor(4) as pool:
            for repeat in pool.map(self.send, [it.number for it in doubted]):
                expect(repeat.status in (200, 201), f"a repeated command of {self.home.name}: {repeat}")
                self.verify(repeat, may_forget=False)
        equal([it for it, count in self.received().items() if count > 1], [], "commands that were carried out twice")
        statuses = dict(sorted(Counter(it.status for it in attempts).items()))
        print(f"   {self.home.name}: commands by status {statuses}, {len(doubted)} repeated, none carried out twice")


class Traffic:
    def __init__(self, homes: list[Home]) -> None:
        self.homes = [Commands(home) for home in homes]
        # A slow recovery fails the check at its end, so that the later faults are measured too.
        self.delays: list[str] = []

    def send(self, done: threading.Event) -> None:
        with ThreadPoolExecutor(200) as pool:
            while not done.wait(INTERVAL):
                for commands in self.homes:
                    commands.attempts.append(pool.submit(commands.send, next(commands.numbers)))

    def recovers(self, event: str, start: float, promotion: float | None = None, limit: float = RECOVERY_MAX) -> None:
        """Measures from the promotion, if the event needs one."""
        since = promotion or start
        seconds = {commands: commands.recovery(since) for commands in self.homes}
        times = ", ".join(f"{value:.1f} s ({commands.home.name})" for commands, value in seconds.items())
        promoted = f"promotion after {since - start:.1f} s, then " if promotion else ""
        print(f"   {event}: {promoted}commands work after {times}")
        self.delays += [f"{event}, {it.home.name}:\n{it.failures(since)}" for it in seconds if seconds[it] > limit]

    def works(self) -> None:
        now = time.monotonic()
        for commands in self.homes:
            commands.recovery(now)


@contextlib.contextmanager
def loaded(homes: list[Home], may_forget: bool = False) -> Iterator[Traffic]:
    """Judges commands, values and histories at the end. With `may_forget`, the database may have lost commands."""
    traffic, done = Traffic(homes), threading.Event()
    with flowing(homes), ThreadPoolExecutor() as pool:
        sender = pool.submit(traffic.send, done)
        try:
            traffic.works()
            yield traffic
        finally:
            done.set()
            for delay in traffic.delays:
                print(f"   too slow: {delay}")
    sender.result()
    for commands in traffic.homes:
        commands.judge(may_forget)
        commands.home.recovers()
    expect(not traffic.delays, "commands recovered too slowly")
