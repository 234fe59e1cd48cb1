"""Plumtree, after Leitão, Pereira and Rodrigues, "Epidemic Broadcast Trees" (SRDS 2007), section 3.

A node pushes each event to its eager neighbours, and only announces it to its lazy ones. A neighbour that sends a
duplicate is made lazy, so the eager links become a spanning tree. A node that misses an announced event asks for it,
which makes that link eager again and repairs the tree.

The overlay is the plan's topology. The paper's membership service, and its optimisation of the tree, are left out.
"""

from typing import Any

from hearsay_lab import Node, run

# The seconds that a node waits for an announced event before it asks for it, and before it asks the next announcer.
FIRST_TIMEOUT = 0.5
RETRY_TIMEOUT = 0.1

# The paper measures after the tree has formed. The first node forms it by spreading this value, which is no event.
WARM_UP = -1


class Plumtree(Node):
    def on_start(self) -> None:
        self.lazy: set[str] = set()
        self.payload_bytes_by_value: dict[int, int] = {}
        self.announcers_by_missing_value: dict[int, list[str]] = {}

        if self.id == self.node_ids[0]:
            self.on_broadcast(WARM_UP, 1)

    def on_broadcast(self, value: int, payload_bytes: int) -> None:
        self.accept(self.id, value, payload_bytes)

    def on_message(self, src: str, body: Any) -> None:
        match body["type"]:
            case "gossip":
                self.on_gossip(src, body["value"], body["bytes"])
            case "prune":
                self.lazy.add(src)
            case "ihave":
                self.on_announcement(src, body["value"])
            case "graft":
                self.lazy.discard(src)
                if body["value"] in self.payload_bytes_by_value:
                    self.push(src, body["value"])

    def on_gossip(self, src: str, value: int, payload_bytes: int) -> None:
        if value in self.payload_bytes_by_value:
            self.lazy.add(src)
            self.send(src, {"type": "prune"})
        else:
            self.lazy.discard(src)
            self.accept(src, value, payload_bytes)

    def accept(self, src: str, value: int, payload_bytes: int) -> None:
        """Delivers a new event, and passes it on to all neighbours but its sender."""
        self.payload_bytes_by_value[value] = payload_bytes
        self.announcers_by_missing_value.pop(value, None)
        if value != WARM_UP:
            self.deliver(value)

        for neighbour in self.neighbours:
            if neighbour == src:
                continue
            if neighbour in self.lazy:
                self.send(neighbour, {"type": "ihave", "value": value})
            else:
                self.push(neighbour, value)

    def push(self, neighbour: str, value: int) -> None:
        payload_bytes = self.payload_bytes_by_value[value]
        self.send(neighbour, {"type": "gossip", "value": value, "bytes": payload_bytes}, size=payload_bytes)

    def on_announcement(self, src: str, value: int) -> None:
        if value in self.payload_bytes_by_value:
            return

        if value not in self.announcers_by_missing_value:
            self.announcers_by_missing_value[value] = []
            self.set_timer(FIRST_TIMEOUT, lambda: self.ask_for(value))
        self.announcers_by_missing_value[value].append(src)

    def ask_for(self, value: int) -> None:
        """Asks the next announcer for an event that is still missing."""
        announcers = self.announcers_by_missing_value.get(value)
        if not announcers:
            self.announcers_by_missing_value.pop(value, None)
            return

        announcer = announcers.pop(0)
        self.lazy.discard(announcer)
        self.send(announcer, {"type": "graft", "value": value})
        self.set_timer(RETRY_TIMEOUT, lambda: self.ask_for(value))


run(Plumtree)
