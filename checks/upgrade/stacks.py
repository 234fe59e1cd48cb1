#!/usr/bin/env -S python3 -B
"""Services that the previous release has started keep running through an upgrade, and can be operated."""
# programs: hearsay releases
# needs: isolated apt:redis-cli=redis-tools
# needs: apt:java=default-jre-headless apt:/usr/share/java/zookeeper.jar=zookeeper pip:kazoo==2.10.0
# minutes: 3

from lib.harness import Scene, equal
from services import service as stacks
from services.clients import Redis, Writer, ZooKeeper
from services.service import PASSWORD, Service, starts
from upgrade.programs import Programs, main


def processes(service: Service) -> list[int]:
    service.settle()
    return [service.process(host) for host in service.members("role")]


def running(scene: Scene, programs: Programs) -> None:
    """No member of Redis restarts in the upgrade, and operations work with the agents of either version."""
    service = stacks.redis(scene, program=programs.previous)
    with Writer(Redis(PASSWORD)) as writer:
        for with_agents, primary in ((False, "h2"), (True, "h3")):
            before = processes(service)
            service.upgrade(programs.today, agents=with_agents)
            equal(processes(service), before, "the members' processes after the upgrade")
            service.run("start")
            equal(processes(service), before, "the members' processes after an operation that changes nothing")

            service.run("set", f"conf.maxclients={90 + with_agents}")
            service.run("set", "maxmemory=2gib", state="ROLLED_BACK")
            service.run("promote", primary, says="no write was lost")

        service.run("grow", "--role", "replica=h4")
        service.run("shrink", "--on", "h1")
        service.run("revert", "1")
        service.run("stop")
        service.run("start")
        service.settle()
        writer.take_pause()
        writer.verify([1, 2, 3])


def first_redis(scene: Scene, programs: Programs) -> None:
    """A service with version 1 of the stack gets today's stack, and then another primary, with its keys and users."""
    service = stacks.redis(scene, "--stack", "redis=1", program=programs.previous)
    service.redis("h1")("ACL", "SETUSER", "app", "on", ">secret", "+@all")
    with Writer(Redis(PASSWORD)) as writer:
        service.upgrade(programs.today)
        service.run("promote", "h2", state="", says="hearsay service set cache --stack redis")
        equal(starts(service.run("set", "--stack", "redis")), ["h2", "h3", "h1"], "the order of the change")
        service.run("promote", "h2", says="no write was lost")
        equal(service.redis("h2", "app", "secret")("ACL", "WHOAMI"), "app", "the user")
        service.run("revert", "1")
        service.settle()
        writer.take_pause()
        writer.verify([0, 1, 2])


def first_zookeeper(scene: Scene, programs: Programs) -> None:
    """A service with version 1 of the stack gets today's stack, and can then replace a server."""
    service = stacks.zookeeper(scene, "--stack", "zookeeper=1", program=programs.previous)
    with Writer(ZooKeeper()) as writer:
        service.upgrade(programs.today)
        service.run("grow", "--role", "server=h4", state="", says="hearsay service set zk --stack zookeeper")
        service.run("set", "--stack", "zookeeper")
        service.run("replace", "h1", "h4")
        service.settle()
        writer.take_pause()
        writer.verify([1, 2, 3])


if __name__ == "__main__":
    main("hearsay", running, first_redis, first_zookeeper)
