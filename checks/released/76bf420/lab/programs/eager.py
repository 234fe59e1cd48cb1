"""Forwards each new event once: to all neighbours, or with --fanout to that many random ones."""

import argparse
from typing import Any

from hearsay_lab import Node, run

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--fanout", type=int)
FANOUT = parser.parse_args().fanout


class Eager(Node):
    def on_start(self) -> None:
        self.seen: set[int] = set()

    def on_broadcast(self, value: int, payload_bytes: int) -> None:
        self.on_message(self.id, {"type": "gossip", "value": value, "bytes": payload_bytes})

    def on_message(self, src: str, body: Any) -> None:
        if body["value"] in self.seen:
            return
        self.seen.add(body["value"])
        self.deliver(body["value"])

        if FANOUT is None:
            receivers = [neighbour for neighbour in self.neighbours if neighbour != src]
        else:
            receivers = self.random.sample(self.neighbours, min(FANOUT, len(self.neighbours)))

        for receiver in receivers:
            self.send(receiver, body, size=body["bytes"])


run(Eager)
