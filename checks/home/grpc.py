#!/usr/bin/env -S python3 -B
"""Uses the gRPC API with grpcurl, which knows only home.proto."""
# programs: hearsay-home
# needs: conda:grpcurl apt:openssl isolated
# minutes: 1

import json
import ssl
from pathlib import Path
from typing import Any

from home.scene import HOUR, POWER, RELAY, Module, Plug, make_certificate
from lib.harness import Process, Scene, equal, expect, main, run, until

PROTO = Path(__file__).resolve().parents[2] / "home/proto"
# grpcurl exits with 64 plus the status code.
INVALID_ARGUMENT, NOT_FOUND, ALREADY_EXISTS, PERMISSION_DENIED, RESOURCE_EXHAUSTED, UNAUTHENTICATED = (
    64 + code for code in (3, 5, 6, 7, 8, 16)
)


class Caller:
    """grpcurl with a key. An empty key sends no header."""

    def __init__(self, module: Module, key: str, transport: str = "-plaintext") -> None:
        self.module = module
        self.flags = [transport, "-emit-defaults", *(["-H", f"authorization: Bearer {key}"] if key else [])]

    def command_line(self, method: str, request: object) -> list[object]:
        target = [f"127.0.0.1:{self.module.port('grpc')}", f"hearsay.home.v1.Home/{method}"]
        proto = ["-import-path", PROTO, "-proto", "home.proto"]
        return ["grpcurl", *self.flags, *proto, "-max-time", 60, "-d", json.dumps(request or {}), *target]

    def call(self, method: str, request: object = None) -> Any:
        return json.loads(run(*self.command_line(method, request)))

    def fails(self, code: int, method: str, request: object = None) -> str:
        return run(*self.command_line(method, request), code=code)

    def stream(self, method: str, request: object = None) -> Process:
        return self.module.scene.spawn("grpcurl", *self.command_line(method, request))


def receive(stream: Process, seconds: float = 10) -> Any:
    """Returns the next message, or None after silence or the end."""
    text = ""
    while line := stream.line(seconds):
        text += line
        if line == "}\n":
            return json.loads(text)
    return None


def order(name: str, device: str = "plug", **fields: object) -> dict[str, object]:
    return {"id": name, "device": device, "point": RELAY, "value": {"bool": True}, **fields}


def use_all_methods(module: Module, caller: Caller) -> None:
    plug = Plug(module)
    plug.report(10)
    listed = caller.call("Devices")
    expect(listed["connected"] and abs(int(listed["now"]) - module.now()) < 10_000, f"the list is wrong: {listed}")
    (device,) = listed["devices"]
    power, relay = device["points"][POWER], device["points"][RELAY]
    equal((power["type"], power["value"], power["unit"]), ("number", {"number": 10}, "W"), "the power")
    equal((relay["value"], relay["writable"], relay["available"]), ({"bool": False}, True, True), "the relay")

    watch = caller.stream("Watch")
    equal(receive(watch), device, "the first message of Watch")
    plug.report(30)
    equal(receive(watch)["points"][POWER]["value"], {"number": 30}, "the change in Watch")

    command = caller.stream("Set", order("first"))
    equal(receive(command)["state"], "sent", "the first state")
    plug.obey(b"ON")
    last = receive(command)
    equal((last["id"], last["state"], last["by"]), ("first", "confirmed", "owner"), "the last state")
    equal(command.child.wait(10), 0, "the exit code after Set")
    equal(caller.call("Set", order("first")), last, "a repeat")
    equal(plug.commands(), [], "messages after the repeat")

    point = {"device": "plug", "point": POWER}
    readings = caller.call("History", point)["readings"]
    equal([reading["value"]["number"] for reading in readings], [10, 30], "the readings")
    start = readings[0]["at"]
    end = int(readings[1]["at"]) + 1
    buckets = caller.call("History", {**point, "from": start, "to": end, "step": HOUR})["buckets"]
    length = end - int(start)
    equal(buckets, [{"at": start, "min": 10, "mean": (10 * (length - 1) + 30) / length, "max": 30}], "the buckets")

    module.call("DELETE", "/api/devices/plug", status=204)
    until(lambda: receive(watch)["points"], {}, "the points of the removed device")


def plain(scene: Scene) -> None:
    """Devices, Watch, Set and History"""
    module = Module(scene)
    use_all_methods(module, Caller(module, module.key))


def tls(scene: Scene) -> None:
    """the same with --certificate; a client without TLS, or one that trusts another authority, gets nothing"""
    authority, certificate, key = make_certificate(scene, "module")
    module = Module(scene, "--certificate", certificate, "--certificate-key", key)
    module.trust = ssl.create_default_context(cafile=authority)
    use_all_methods(module, Caller(module, module.key, f"-cacert={authority}"))
    other = make_certificate(scene, "other")[0]
    expect("certificate" in Caller(module, module.key, f"-cacert={other}").fails(1, "Devices"), "another authority")
    without_tls = Caller(module, module.key)
    without_tls.flags += ["-connect-timeout", "2"]
    without_tls.fails(1, "Devices")


def statuses(scene: Scene) -> None:
    """each error has the status code that home.proto names"""
    module = Module(scene)
    plug, owner, point = Plug(module), Caller(module, module.key), {"device": "plug", "point": POWER}
    for key in ("", "wrong"):
        for method, request in (("Devices", {}), ("Watch", {}), ("Set", order("a")), ("History", point)):
            Caller(module, key).fails(UNAUTHENTICATED, method, request)
    for wrong in (
        order("Not an id"),
        order(""),
        order("a", value=None),
        order("a", value={"text": "ON"}),
        order("a", value={"number": "NaN"}),
        order("a", point=POWER, value={"number": 1}),
        order("a", expires_at=module.now() + HOUR),
        order("a", expires_at=2**63 - 1),
    ):
        owner.fails(INVALID_ARGUMENT, "Set", wrong)
    for span in ({"step": 0}, {"step": -1}, {"step": 1}, {"from": -(2**63), "to": 2**63 - 1, "step": HOUR}):
        owner.fails(INVALID_ARGUMENT, "History", point | span)
    for unknown in ({"device": "none"}, {"point": "none"}):
        owner.fails(NOT_FOUND, "Set", order("a") | unknown)
        owner.fails(NOT_FOUND, "History", point | unknown)
    for name, past in (("late", module.now() - 1), ("ancient", -(2**63))):
        equal(owner.call("Set", order(name, expires_at=past))["state"], "expired", "a command from the past")
    owner.fails(ALREADY_EXISTS, "Set", order("late", value={"bool": False}))
    equal(plug.commands(), [], "messages after these errors")

    unanswered = owner.stream("Set", order("unanswered", expires_at=module.now() + 3000))
    equal([receive(unanswered)["state"] for _ in range(2)], ["sent", "unconfirmed"], "states without an answer")
    for _ in range(100):
        module.switch("plug", True, expires_at=module.now() + 59_000)
    owner.fails(RESOURCE_EXHAUSTED, "Set", order("a"))


def guests(scene: Scene) -> None:
    """a guest reaches only the listed devices and no history, until the key is revoked"""
    module = Module(scene)
    lamp, safe = Plug(module, "lamp"), Plug(module, "safe")
    guest = Caller(module, module.add_key("visitor", "guest", devices=["lamp"]))
    equal([device["id"] for device in guest.call("Devices")["devices"]], ["lamp"], "the guest's devices")

    watch = guest.stream("Watch")
    equal(receive(watch)["id"], "lamp", "the first device in Watch")
    safe.report(1)
    module.call("PATCH", "/api/devices/safe", {"room": "cellar"})
    Plug(module, "new")
    module.call("DELETE", "/api/devices/new", status=204)
    lamp.report(2)
    equal(receive(watch)["id"], "lamp", "the next device in Watch")
    equal(receive(watch, 1), None, "a further message in Watch")

    hidden, unknown = (guest.fails(NOT_FOUND, "Set", order("a", device)) for device in ("safe", "none"))
    equal(hidden, unknown.replace("none", "safe"), "the error for a hidden device, beside that for an unknown one")
    owners = module.switch("safe", True)["id"]
    safe.obey(b"ON")
    guest.fails(NOT_FOUND, "Set", order(owners, "safe"))
    expect("safe" not in guest.fails(ALREADY_EXISTS, "Set", order(owners, "lamp")), "the error names a hidden device")
    equal(safe.commands(), [], "the guest's commands for a hidden device")
    command = guest.stream("Set", order("mine", "lamp"))
    lamp.obey(b"ON")
    equal(receive(command)["by"], "visitor", "the issuer")
    equal(command.child.wait(10), 0, "the exit code after Set")
    equal(module.state({"id": "mine"}), "confirmed", "the guest's command")

    for device in ("lamp", "safe", "none"):
        guest.fails(PERMISSION_DENIED, "History", {"device": device, "point": POWER})
    member = Caller(module, module.add_key("lodger", "member"))
    equal(len(member.call("History", {"device": "safe", "point": POWER})["readings"]), 1, "a member's readings")

    module.call("DELETE", "/api/keys/visitor", status=204)
    equal(watch.child.wait(10), UNAUTHENTICATED, "the exit code of Watch after the revocation")
    guest.fails(UNAUTHENTICATED, "Devices")


if __name__ == "__main__":
    main(plain, tls, statuses, guests)
