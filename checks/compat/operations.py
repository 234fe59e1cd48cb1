#!/usr/bin/env python3
"""Checks today's quotas, health and moves with a module and a collector of a4a1164."""
# programs: releases
# needs: deb:initdb=postgresql deb:nats-server deb:influxd=influxdb conda:valkey-server isolated
# minutes: 1

from home.scene import Plug, add_past
from lib.harness import Scene, expect, main, until
from provider.roles import Home, Provider, Single, is_healthy


def old_module(scene: Scene) -> None:
    """a quota and a suspension lose none of its readings"""
    old, scene.program = (scene.program / version / "hearsay-home" for version in ("a4a1164", "new"))
    provider = Single(scene, "--quota-rate=100")
    scene.program = old
    home = Home(provider, "first", "default")
    provider.call("POST", "/api/homes/first/suspend", status=204)
    add_past(home.module, range(home.start, home.start + 1500))
    home.plug = Plug(home.module)
    home.module.process.logged("(suspended)")
    provider.call("POST", "/api/homes/first/resume", status=204)
    home.recovers()
    provider.reported("quota_rate")


def old_collector(scene: Scene) -> None:
    """it serves commands, and a move waits for its upgrade"""
    old, new = (scene.program / version / "hearsay-home" for version in ("a4a1164", "new"))
    scene.program = new
    provider = Provider(scene)
    home, collector = Home(provider, "first", "default"), provider.replicas["collector"]
    move = ("POST", "/api/homes/first/move", {"region": "eu"})
    collector.process.stop()
    scene.program = old
    collector.start()
    home.recovers()
    is_healthy(provider.gateway)
    expect("upgrade" in provider.gateway.call(*move, 409)["detail"], "the reason")
    collector.process.stop()
    scene.program = new
    collector.start()
    until(lambda: provider.gateway.request(*move)[0], 204, "the move")
    home.recovers()


if __name__ == "__main__":
    main(old_module, old_collector)
