"""Continuous requests and commands of one home, none of which is ever repeated."""

import collections
import contextlib
import http.client
import threading
import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime

from home.scene import POWER, RELAY, Module, Plug, command_numbers
from lib.harness import equal, expect, poll, until

# Several at once, so that a command is under way whenever a process stops.
PLUGS = 4


class Traffic:
    """`remote` is the provider, with the key of the module's home."""

    def __init__(self, remote: Module, module: Module) -> None:
        self.remote, self.plug = remote, Plug(module)
        self.idle = collections.deque([self.plug, *(Plug(module, f"plug-{number}") for number in range(1, PLUGS))])
        self.history_path = f"/api/history?device={self.plug.name}&point={POWER}"
        self.connection = http.client.HTTPSConnection(*remote.address(), timeout=60, context=remote.trust)

    def page(self) -> None:
        expect("<html" in self.remote.get("/"), "the page is not HTML")

    def history(self) -> None:
        expect(self.remote.get(self.history_path)["readings"], "the history is empty")

    def keys(self) -> None:
        name = f"guest-{next(command_numbers)}"
        key = self.remote.add_key(name, "member")
        self.remote.call("GET", self.history_path, key=key)
        self.remote.call("DELETE", f"/api/keys/{name}", status=204)
        self.remote.call("GET", self.history_path, status=401, key=key)

    def devices(self) -> None:
        """Keeps its connection until a response says otherwise."""
        try:
            self.connection.request("GET", "/api/devices", headers={"authorization": f"Bearer {self.remote.key}"})
            response = self.connection.getresponse()
            content = response.read().decode()
        except (OSError, http.client.HTTPException):
            self.connection.close()
            raise
        expect(response.status == 200 and RELAY in content, f"GET /api/devices: {response.status} {content:.300}")

    def commands(self) -> None:
        plug = self.idle.popleft()
        try:
            self.command(plug)
        except Exception:
            # A late delivery must not fail the following commands too.
            plug.commands(10)
            raise
        finally:
            self.idle.append(plug)

    def command(self, plug: Plug) -> None:
        wanted = not plug.module.value(plug.name, RELAY)
        plug.report(next(command_numbers) + 0.5)
        command = self.remote.switch(plug.name, wanted)
        plug.obey(b"ON" if wanted else b"OFF")
        state = poll(lambda: self.remote.state(command), lambda it: it not in ("accepted", "sent"), 30)
        equal(state, "confirmed", f"the state of {command['id']}")
        equal(plug.commands(0.05), [], "further commands")

    def await_history(self) -> None:
        wanted = self.plug.module.history(self.plug.name, POWER)
        until(lambda: self.remote.history(self.plug.name, POWER)[: len(wanted)], wanted, "the provider's history", 90)

    @contextlib.contextmanager
    def flowing(self, *clients: Callable[[], None]) -> Iterator[None]:
        """Runs these clients, or all, each in a loop of its own. Any failure fails the check."""
        clients = clients or (self.page, self.history, self.keys, self.devices, *[self.commands] * PLUGS)
        ended, failures = threading.Event(), []
        times: dict[str, list[float]] = collections.defaultdict(list)

        def repeat(client: Callable[[], None]) -> None:
            took = 0.0
            # A slow machine gets fewer requests, since overload is not the subject.
            while not ended.wait(min(0.1 + took, 5)):
                start, clock = time.monotonic(), datetime.now(UTC).time()
                try:
                    client()
                except Exception as error:
                    failures.append(f"{clock} {client.__name__}, after {time.monotonic() - start:.1f} s: {error!r}")
                times[client.__name__].append(took := time.monotonic() - start)

        threads = [threading.Thread(target=repeat, args=(client,)) for client in clients]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            ended.set()
            for thread in threads:
                thread.join()
            self.connection.close()
        print("  ", ", ".join(f"{name} {len(it)} (at most {max(it):.1f} s)" for name, it in sorted(times.items())))
        expect(not failures, "\n".join([f"{len(failures)} failures:", *failures[:30]]))
        equal(len(times), len(set(clients)), "the clients that ran")
        self.await_history()
