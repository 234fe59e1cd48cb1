#!/usr/bin/env python3
"""Checks the notices about a module that is offline, with two collectors on PostgreSQL that are killed meanwhile."""
# programs: hearsay-home
# needs: deb:initdb=postgresql deb:nats-server deb:influxd=influxdb conda:valkey-server deb:mosquitto isolated
# minutes: 4

import time
from urllib.parse import urlsplit

from home.automations import Receiver
from home.scene import Mosquitto
from lib.harness import Scene, equal, main, until
from provider.roles import Home, Provider

OFFLINE_AFTER = 40
# A collector looks for silent modules every five seconds.
ROUNDS = 12


class NotifyingProvider(Provider):
    """A provider with two collectors, which may send notices to one server on loopback."""

    def __init__(self, scene: Scene, allowed: Receiver) -> None:
        self.notice_flags = ["--offline-notices", f"--offline-after={OFFLINE_AFTER}s"]
        self.notice_flags += [f"--notice-allow={urlsplit(allowed.url).netloc}"]
        super().__init__(scene, Mosquitto(scene))
        self.add("collector", "collector-2")

    def add(self, role: str, name: str) -> None:
        # The other roles learn of the notices from the database.
        common = self.flags
        self.flags = [*common, *self.notice_flags] if role == "collector" else common
        super().add(role, name)
        self.flags = common

    def restart_collectors(self, downtime: float) -> None:
        names = ["collector", "collector-2"]
        for name in names:
            self.replicas[name].process.kill()
        time.sleep(downtime)
        for name in names:
            self.add("collector", name)


def notices(scene: Scene) -> None:
    """an outage of the provider is not told, one of the module is told once, and a private address gets nothing"""
    phone, private = Receiver(scene), Receiver(scene)
    provider = NotifyingProvider(scene, phone)
    home = Home(provider, "first", "default")
    for name, receiver in {"phone": phone, "private": private}.items():
        channel = {"webhook": receiver.url, "offline": True, "alerts": []}
        equal(home.remote(f"/api/channels/{name}", "PUT", channel)[0], 201, f"the status of the channel {name}")

    def kinds() -> list[str]:
        return [notice["kind"] for notice in phone.notifications]

    provider.restart_collectors(OFFLINE_AFTER + 5)
    time.sleep(OFFLINE_AFTER + ROUNDS)
    equal(kinds(), [], "the notices after an outage of the provider")

    home.module.process.kill()
    until(kinds, ["offline"], "the notices after the module's end", OFFLINE_AFTER + 2 * ROUNDS)
    until(lambda: home.remote("/api/status/offline")[1]["channels"]["phone"]["queued"], 0, "the waiting notices")
    provider.restart_collectors(0)
    time.sleep(ROUNDS)

    home.module.start()
    until(kinds, ["offline", "online"], "the notices after the module's return", 3 * ROUNDS)
    time.sleep(ROUNDS)
    equal(kinds(), ["offline", "online"], "the notices in the end")
    print("  ", *(notice["text"] for notice in phone.notifications))

    statuses = home.remote("/api/status/offline")[1]["channels"]
    equal({name: it["refused"] for name, it in statuses.items()}, {"phone": False, "private": True}, "the refusals")
    equal(private.notifications, [], "the notices at the private address")


if __name__ == "__main__":
    main(notices)
