"""Runs a gossip protocol in Hearsay's laboratory, in virtual time or on real nodes.

Copy this file beside your program, derive a class from Node, and pass that class to run(). The manual is
docs/lab/programs.md.
"""

import json
import sys
from collections.abc import Callable, Sequence
from random import Random
from typing import Any

_encode = json.JSONEncoder(separators=(",", ":"), allow_nan=False).encode
_decode = json.JSONDecoder().raw_decode

# The lines that the node which is handling an input has produced so far.
_output: list[str] = []


class Node:
    """One node of a protocol. Its attributes are set before on_start() is called.

    In virtual time one process hosts all nodes, so keep a node's state in its own attributes, never in the class or in
    global variables. Use `now` instead of the system's clock, and `random` instead of the module of that name.
    """

    id: str
    """The name of this node, such as "n0"."""

    node_ids: Sequence[str]
    """The names of all nodes, including this one."""

    neighbours: Sequence[str]
    """The node's neighbours in the plan's topology. Without a topology, these are all other nodes."""

    random: Random
    """A generator whose seed comes from the plan."""

    now: float
    """The node's clock, in seconds. Only differences between its values have a meaning."""

    _timers: dict[int, Callable[[], object]]
    _timers_set: int

    def on_start(self) -> None:
        """Sets up the node's state. A node that restarts after a crash is a new object."""

    def on_broadcast(self, value: int, payload_bytes: int) -> None:
        """Starts an event: this node is to spread `value`, which stands for a payload of that size."""
        raise NotImplementedError("define on_broadcast(self, value, payload_bytes)")

    def on_message(self, src: str, body: Any) -> None:
        """Handles a message from the node `src`."""
        raise NotImplementedError("define on_message(self, src, body)")

    def send(self, dest: str, body: Any, size: int | None = None) -> None:
        """Sends any JSON value to any node. With `size`, the message counts for that many bytes."""
        declared_size = "" if size is None else f',"size":{_encode(size)}'
        _output.append(f'{{"src":"{self.id}","dest":"{dest}"{declared_size},"body":{_encode(body)}}}\n')

    def deliver(self, value: int) -> None:
        """Tells the laboratory that this node has an event. Only the first call for each value counts."""
        self.send("lab", {"type": "received", "message": value})

    def set_timer(self, seconds: float, callback: Callable[[], object]) -> int:
        """Calls `callback` once after `seconds`. Returns a number for cancel_timer()."""
        self._timers_set += 1
        self._timers[self._timers_set] = callback
        self.send("lab", {"type": "set_timer", "id": self._timers_set, "after_ns": round(seconds * 1e9)})
        return self._timers_set

    def cancel_timer(self, timer: int) -> None:
        """Keeps a timer from calling its function. Does nothing if the timer has expired."""
        self._timers.pop(timer, None)


class _OtherNodes(Sequence[str]):
    """All nodes but one. A list for each of N nodes would take N² entries."""

    def __init__(self, node_ids: Sequence[str], own_index: int) -> None:
        self._node_ids = node_ids
        self._own_index = own_index

    def __len__(self) -> int:
        return len(self._node_ids) - 1

    def __getitem__(self, index: Any) -> Any:
        positions = range(len(self._node_ids) - 1)[index]
        if isinstance(positions, range):
            return [self[position] for position in positions]
        return self._node_ids[positions + (positions >= self._own_index)]


def run(new_node: Callable[[], Node]) -> None:
    """Hosts the nodes that the laboratory starts, until the experiment ends. `new_node` is usually your class."""
    # Standard output carries the protocol, so print() is sent to the log.
    laboratory = sys.stdout.buffer
    sys.stdout = sys.stderr

    init = json.loads(sys.stdin.buffer.readline())
    node_ids = tuple(init["body"]["node_ids"])
    response = {"type": "init_ok", "in_reply_to": init["body"]["msg_id"], "clock": "lab"}
    laboratory.write(f"{_encode({'src': init['dest'], 'dest': init['src'], 'body': response})}\n".encode())
    laboratory.flush()

    nodes: dict[str, Node] = {}
    for line in sys.stdin.buffer:
        message, _ = _decode(line.decode())
        name = message["dest"]

        if message["src"] == "lab" and message["body"]["type"] == "start":
            nodes[name] = _create_node(new_node, name, node_ids, message["body"])
        _handle(nodes[name], message)

        _output.append(f'{{"src":"{name}","dest":"lab","body":{{"type":"done"}}}}\n')
        laboratory.write("".join(_output).encode())
        laboratory.flush()
        _output.clear()


def _create_node(new_node: Callable[[], Node], name: str, node_ids: Sequence[str], start: dict[str, Any]) -> Node:
    node = new_node()
    node.id = name
    node.node_ids = node_ids
    node.random = Random(start["seed"])
    node._timers = {}
    node._timers_set = 0

    neighbours = start["neighbours"]
    node.neighbours = _OtherNodes(node_ids, int(name[1:])) if neighbours is None else neighbours
    return node


def _handle(node: Node, message: dict[str, Any]) -> None:
    node.now = message["now_ns"] / 1e9
    body = message["body"]

    if message["src"] != "lab":
        node.on_message(message["src"], body)
    elif body["type"] == "start":
        node.on_start()
    elif body["type"] == "broadcast":
        node.on_broadcast(body["message"], body["payload_bytes"])
    elif body["type"] == "timer" and (callback := node._timers.pop(body["id"], None)):
        callback()
