"""A node that floods each value to its neighbours. With --repeat it sends the value again until they confirm."""

import json
import sys
import threading
import time
from typing import Any

me, neighbours, values = "", list[str](), set[int]()
unconfirmed, lock = set[tuple[str, int]](), threading.Lock()

def send(dest: str, **body: Any) -> None:
    print(json.dumps({"src": me, "dest": dest, "body": body}), flush=True)

def repeat() -> None:
    while True:
        time.sleep(0.1)
        with lock:
            for dest, value in unconfirmed:
                send(dest, type="broadcast", message=value, msg_id=value)

if "--repeat" in sys.argv:
    threading.Thread(target=repeat, daemon=True).start()
for line in sys.stdin:
    src, body = (message := json.loads(line))["src"], message["body"]
    with lock:
        if body["type"] == "init":
            me = body["node_id"]
        elif body["type"] == "topology":
            neighbours = body["topology"][me]
        elif body["type"] == "broadcast_ok":
            unconfirmed.discard((src, body["in_reply_to"]))
        elif body["type"] == "broadcast" and (value := body["message"]) not in values:
            values.add(value)
            for dest in set(neighbours) - {src}:
                send(dest, type="broadcast", message=value, **({"msg_id": value} if "--repeat" in sys.argv else {}))
                unconfirmed.add((dest, value))
        if "msg_id" in body:
            more = {"messages": list(values)} if body["type"] == "read" else {}
            send(src, type=body["type"] + "_ok", in_reply_to=body["msg_id"], **more)
