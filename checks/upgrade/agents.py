#!/usr/bin/env -S python3 -B
"""A cluster of the previous release is upgraded one agent at a time, while events flow."""
# programs: hearsay releases
# needs: isolated
# minutes: 1

import contextlib
import itertools
import json
import re
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from lib.harness import Failure, Scene, equal, expect, free_port, run, until
from upgrade.programs import Programs, main


class Agent:
    """An agent with a data folder, a reader of its events, and a handler that responds in capitals."""

    def __init__(self, scene: Scene, name: str, program: Path, *flags: object) -> None:
        self.scene, self.name, self.socket = scene, name, scene.folder / f"{name}.sock"
        self.address = f"127.0.0.1:{free_port()}"
        self.flags = ["--name", name, "--bind", self.address, "--data", scene.folder / name, *flags]
        self.start(program)

    def start(self, program: Path) -> None:
        self.program = program
        self.process = self.scene.background(self.name, program, "agent", "--api", self.socket, *self.flags)
        self.process.wait_for(lambda: self.attempt("info"), f"the API of {self.name}")
        # The agent's history ends with its process, but the readers all append to one log.
        reader = ["--json", "watch", "--api", self.socket, "--after", 0, "event"]
        self.reader = self.scene.background(f"{self.name}-events", program, *reader)
        handler = ["on", "--api", self.socket, "query:shout", "--", "tr", "a-z", "A-Z"]
        self.handler = self.scene.background(f"{self.name}-handler", program, *handler)

    def stop(self) -> None:
        self.handler.kill()
        self.process.stop()
        self.reader.child.wait(30)

    def run(self, *words: object, client: Path | None = None) -> str:
        return run(client or self.program, "--api", self.socket, *words, seconds=30).strip()

    def attempt(self, *words: object) -> str | None:
        """Returns nothing if the command fails."""
        with contextlib.suppress(Failure):
            return self.run(*words)
        return None

    def alive(self) -> list[str]:
        members = map(json.loads, self.run("--json", "members").splitlines())
        return sorted(member["name"] for member in members if member["state"] == "alive")

    def received(self, name: str) -> list[str]:
        """Returns the payloads of the events with a name."""
        lines = self.reader.log.read_text(errors="replace").splitlines()
        events = [json.loads(line) for line in lines if line.startswith("{") and line.endswith("}")]
        return [event["payload"] for event in events if event.get("name") == name]


def await_cluster(agents: list[Agent]) -> None:
    for agent in agents:
        until(agent.alive, [it.name for it in agents], f"the members that {agent.name} sees alive")


@contextlib.contextmanager
def flowing(name: str, origins: list[Agent], receivers: list[Agent]) -> Iterator[None]:
    """Sends events with a name from the origins in turn. At the end, each receiver must have each of them once."""
    sent: list[str] = []
    is_done = threading.Event()

    def send() -> None:
        for number, origin in enumerate(itertools.cycle(origins)):
            origin.run("event", name, f"größe {number}")
            sent.append(f"größe {number}")
            if is_done.wait(0.02):
                return

    def await_more() -> None:
        wanted = len(sent) + 10
        until(lambda: len(sent) >= wanted or sender.done(), True, "further events")

    with ThreadPoolExecutor() as pool:
        sender = pool.submit(send)
        try:
            await_more()
            yield
            await_more()
        finally:
            is_done.set()
        sender.result()

    def faults() -> dict[str, list[str]]:
        """Returns the events that an agent lacks or has twice."""
        received = {agent.name: agent.received(name) for agent in receivers}
        return {agent: wrong for agent, got in received.items() if (wrong := [it for it in sent if got.count(it) != 1])}

    until(faults, {}, f"the events {name} that are lost or repeated")


def expect_refusal(request: Callable[[], str]) -> None:
    """A request between the two releases fails as not run, with the remedy."""
    try:
        response = request()
    except Failure as error:
        expect(re.search(r"not (run|delivered).*upgrade", str(error)), f"the refusal is {error}")
    else:
        raise Failure(f"a request between the releases got {response!r}")


def exchange(sender: Agent, receiver: Agent, word: str) -> None:
    """A query, tags and state pass from one agent to another, and so does a request within one release."""
    query = ["query", "shout", word, "--to", receiver.name, "--timeout", "2s"]
    # The handler may not have subscribed yet.
    until(lambda: sender.attempt(*query), f"{receiver.name}  {word.upper()}", f"the query of {sender.name}")
    # Each command line also works with the other's agent.
    request = ["request", receiver.name, "shout", word]
    if sender.program == receiver.program:
        equal(sender.run(*request), word.upper(), f"the response to {sender.name}")
    else:
        expect_refusal(lambda: sender.run(*request, client=receiver.program))

    sender.run("tags", f"word={word}")
    until(lambda: f"word={word}" in receiver.run("members"), True, f"the tag of {sender.name}")

    # Too long for one datagram.
    value = word * 1000
    sender.run("state", "set", "word", value)
    read = ["state", "get", "word", "--member", sender.name]
    until(lambda: receiver.attempt(*read), value, f"the state of {sender.name}")


def upgrade(scene: Scene, programs: Programs, *flags: object) -> None:
    seed = Agent(scene, "n1", programs.previous, *flags)
    agents = [seed, *(Agent(scene, name, programs.previous, "--join", seed.address, *flags) for name in ("n2", "n3"))]
    await_cluster(agents)

    # The second agent is also rolled back once. The seed has only its data folder to find the others.
    first, second, third = agents
    steps = [(first, programs.today), (second, programs.today), (second, programs.previous)]
    steps += [(second, programs.today), (third, programs.today)]
    for number, (agent, program) in enumerate(steps):
        others = [it for it in agents if it is not agent]
        with flowing(f"during-{number}", others, agents):
            agent.stop()
            agent.start(program)
            await_cluster(agents)

        with flowing(f"after-{number}", agents, agents):
            for other in others:
                exchange(agent, other, f"from-{agent.name}-to-{other.name}-{number}")
                exchange(other, agent, f"from-{other.name}-to-{agent.name}-{number}")

        for member in agents:
            counters = json.loads(member.run("--json", "counters"))
            equal([counters["datagrams_malformed"], counters["frames_refused"]], [0, 0], f"{member.name}'s refusals")


def plain(scene: Scene, programs: Programs) -> None:
    """No event is lost, and queries, tags and state pass between the versions. Requests are refused between them."""
    upgrade(scene, programs)


def encrypted(scene: Scene, programs: Programs) -> None:
    """The same holds with a keyring of the previous release."""
    keyring = scene.folder / "keyring"
    keyring.touch(0o600)
    keyring.write_text(run(programs.previous, "keygen"))
    upgrade(scene, programs, "--keyring", keyring)


if __name__ == "__main__":
    main("hearsay", plain, encrypted)
