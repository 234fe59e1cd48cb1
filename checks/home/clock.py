#!/usr/bin/env -S python3 -B
"""Steps the module's wall clock with libfaketime."""
# programs: hearsay-home
# needs: deb:faketime isolated
# minutes: 1

import signal
import time

from home.scene import DAY, HOUR, POWER, RELAY, Module, Plug, add_past
from lib.harness import Scene, equal, expect, libfaketime, main, until
from provider.roles import Single, add_home


def stepping_module(scene: Scene, *flags: object) -> Module:
    file = scene.folder / "offset"
    file.write_text("+0")
    faked = {"LD_PRELOAD": libfaketime(), "FAKETIME_TIMESTAMP_FILE": str(file), "FAKETIME_NO_CACHE": "1"}
    return Module(scene, *flags, env=faked | {"FAKETIME_DONT_FAKE_MONOTONIC": "1"})


def set_clock(module: Module, offset: int) -> None:
    """Puts the module's clock this many milliseconds ahead of the true one."""
    draft = module.scene.folder / "offset.new"
    draft.write_text(f"{offset // 1000:+}")
    draft.replace(draft.with_suffix(""))
    expect(abs(module.now() - time.time() * 1000 - offset) < 5000, "the module's clock did not step")


def backward(scene: Scene) -> None:
    """a step back prolongs no command, and readings go on"""
    module = stepping_module(scene)
    plug = Plug(module)
    plug.report(1)
    command = module.switch("plug", True, expires_at=module.now() + 2000)
    set_clock(module, -HOUR)
    until(lambda: module.state(command), "unconfirmed", "the command", 6)
    equal(plug.commands(), [b"ON"], "published commands")
    body = {field: command[field] for field in ("device", "point", "value")}
    equal(module.call("PUT", f"/api/commands/{command['id']}", body)["state"], "unconfirmed", "a repeat")
    # Its time was taken before the step, so nobody knows how old it is.
    module.switch("plug", True, 400, expires_at=command["expires_at"])
    equal(plug.commands(), [], "further commands")
    plug.works()
    set_clock(module, 0)
    plug.works()
    equal(len(module.history("plug", POWER)), 3, "the number of readings")


def forward(scene: Scene) -> None:
    """a command that was made before a step ahead is not published after it"""
    module = stepping_module(scene)
    plug = Plug(module)
    expires_at = module.now() + 50_000
    set_clock(module, HOUR)
    equal(module.switch("plug", True, expires_at=expires_at)["state"], "expired", "the command")
    equal(plug.commands(), [], "published commands")
    plug.works()


def frozen(scene: Scene) -> None:
    """a request that waits in a frozen module beyond its expiry is not published"""
    module = stepping_module(scene)
    plug = Plug(module)
    body = {"device": "plug", "point": RELAY, "value": True, "expires_at": module.now() + 1000}
    module.process.child.send_signal(signal.SIGSTOP)
    waiting = module.send("PUT", "/api/commands/waiting", body)
    scene.callback(waiting.close)
    time.sleep(1.5)
    module.process.child.send_signal(signal.SIGCONT)
    equal(waiting.getresponse().status, 201, "the status")
    equal(module.state({"id": "waiting"}), "expired", "the command")
    equal(plug.commands(), [], "published commands")


def keep(scene: Scene) -> None:
    """with a clock that is a year ahead, --keep deletes at most a day of readings"""
    module = stepping_module(scene, "--keep", "30d")
    Plug(module).report(1)
    now = module.now()
    times = range(now - 10 * DAY, now, 60_000)
    add_past(module, times)

    def oldest() -> int:
        return int(module.query("SELECT min(at) FROM readings"))

    time.sleep(2)
    equal(oldest(), times[0], "the oldest reading with the right clock")
    set_clock(module, 365 * DAY)
    # A start also deletes, without the wait for the next pass.
    module.process.stop()
    module.start()
    until(lambda: oldest() > times[0], True, "old readings are deleted")
    time.sleep(3)
    expect(oldest() <= times[0] + DAY, f"{(oldest() - times[0]) / DAY:.1f} days are deleted")
    Plug(module).works()


def against_provider(scene: Scene) -> None:
    """a module warns if its clock differs from its provider's, and only then"""
    provider = Single(scene)
    module = stepping_module(scene, "--provider", add_home(provider, "first")["token"])
    until(lambda: provider.get("/api/homes")[0]["connected"], True, "the module is connected")
    warning = "this clock differs from the provider's by"
    expect(warning not in module.process.log.read_text(), "the right clock causes a warning")
    set_clock(module, -HOUR)
    module.process.stop()
    module.start()
    until(lambda: warning in module.process.log.read_text(), True, "the warning")


if __name__ == "__main__":
    main(backward, forward, frozen, keep, against_provider)
