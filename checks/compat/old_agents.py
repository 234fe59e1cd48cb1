"""Today's server and stacks with a release's agents. HEARSAY_RELEASED names the released program.

Agents change the members of a service since release 0.1.3, so services.sh selects the parts that fit.
"""

import os
from pathlib import Path

from lib.harness import Scene, main
from services.clients import Redis, Writer, ZooKeeper
from services.service import PASSWORD, Service


def mixed(scene: Scene, name: str, port: int) -> Service:
    service = Service(scene, name, port, Path(os.environ["HEARSAY_RELEASED"]))
    service.upgrade(scene.program, agents=False)
    return service


def redis(scene: Scene, can_change_members: bool) -> None:
    service = mixed(scene, "cache", Redis.port)
    service.write_secrets(REDIS_PASSWORD=PASSWORD)
    flags = ["--on", "h1,h2,h3", "--set", f"port={Redis.port}", "--env-file", service.secrets]
    service.run("add", "--stack", "redis", *flags)
    with Writer(Redis(PASSWORD)) as writer:
        service.run("set", "conf.maxclients=99")
        service.run("set", "maxmemory=2gib", state="ROLLED_BACK")
        service.run("grow", "--role", "replica=h4")
        service.run("restart")
        if can_change_members:
            service.run("promote", "h3", says="no write was lost")
        else:
            service.run("promote", "h2", state="", says="is too old for this")
        service.run("stop")
        service.run("start")
        service.upgrade(scene.program)
        service.run("promote", "h2", says="no write was lost")
        service.run("shrink", "--on", "h1")
        service.settle()
        writer.take_pause()
        writer.verify([1, 2, 3])


def zookeeper(scene: Scene, can_change_members: bool) -> None:
    service = mixed(scene, "zk", ZooKeeper.port)
    flags = ["--on", "h1,h2,h3", "--set", f"client_port={ZooKeeper.port}", "--set", "heap=64m"]
    service.run("add", "--stack", "zookeeper", *flags)
    with Writer(ZooKeeper()) as writer:
        service.run("set", "tick_time=1000")
        if can_change_members:
            service.run("replace", "h1", "h4")
            service.upgrade(scene.program)
        else:
            service.run("grow", "--role", "server=h4", state="", says="is too old for this")
            service.upgrade(scene.program)
            service.run("replace", "h1", "h4")
        service.run("restart")
        service.settle()
        writer.take_pause()
        writer.verify([1, 2, 3])


def redis_refused(scene: Scene) -> None:
    """They run all operations that they knew, and a promotion after their upgrade."""
    redis(scene, can_change_members=False)


def redis_accepted(scene: Scene) -> None:
    """They run all operations, and a promotion both before and after their upgrade."""
    redis(scene, can_change_members=True)


def zookeeper_refused(scene: Scene) -> None:
    """They run all operations that they knew, and a replacement after their upgrade."""
    zookeeper(scene, can_change_members=False)


def zookeeper_accepted(scene: Scene) -> None:
    """They run a replacement, and its members restart after their upgrade."""
    zookeeper(scene, can_change_members=True)


main(redis_refused, redis_accepted, zookeeper_refused, zookeeper_accepted)
