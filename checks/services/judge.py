#!/usr/bin/env -S python3 -B
"""A client writes to Redis and ZooKeeper throughout seeded sequences of operations, and loses nothing.

The server or an agent is killed during every third operation. SEED and OPERATIONS choose another sequence.
"""
# programs: hearsay
# needs: isolated apt:redis-cli=redis-tools apt:java=default-jre-headless pip:kazoo==2.10.0
# needs: apt:/usr/share/java/zookeeper.jar=zookeeper
# minutes: 20

import os
import random
import statistics
import subprocess
import time
from collections import defaultdict

from lib.harness import Scene, equal, main
from services import service as stacks
from services.clients import HOSTS, Redis, Writer, ZooKeeper
from services.service import PASSWORD, Service

SEED = int(os.environ.get("SEED", "1"))
OPERATIONS = int(os.environ.get("OPERATIONS", "55"))

Command = subprocess.Popen[str]


def choose(dice: random.Random, service: Service, store: Redis | ZooKeeper, number: int) -> tuple[str, list[str]]:
    """Returns the name of an operation, and its arguments."""
    roles, is_redis = service.members("role"), isinstance(store, Redis)
    free = [host for n in range(1, HOSTS + 1) if (host := f"h{n}") not in roles]
    spare = [host for host, role in roles.items() if role != "primary"]
    names = ["set", "secret", "restart", "restart one", "replace"] + ["promote"] * 2 * is_redis
    names += ["grow"] * 2 * (len(roles) < 5) + ["shrink"] * 2 * (len(roles) > 3)
    match name := dice.choice(names):
        case "set":
            return name, ["set", f"conf.{'maxclients' if is_redis else 'snapCount'}={1000 + number}"]
        case "secret":
            secret = f"{PASSWORD} {number}"
            service.write_secrets(REDIS_PASSWORD=secret, JAVA_TOOL_OPTIONS="-XX:TieredStopAtLevel=1 -XX:+UseSerialGC")
            if isinstance(store, Redis):
                store.passwords.append(secret)
            return name, ["restart"]
        case "restart one":
            return name, ["restart", "--on", dice.choice(list(roles))]
        case "grow":
            hosts = dice.sample(free, dice.randint(1, 5 - len(roles)))
            return name, ["grow", "--role", f"{'replica' if is_redis else 'server'}={','.join(hosts)}"]
        case "shrink":
            return name, ["shrink", "--on", ",".join(dice.sample(spare, dice.randint(1, len(roles) - 3)))]
        case "replace":
            return name, ["replace", dice.choice(spare), dice.choice(free)]
        case "promote":
            return name, ["promote", dice.choice(spare)]
    return name, [name]


def compare_views(service: Service, store: Redis | ZooKeeper) -> None:
    """The software must see the members and roles that Hearsay shows."""
    offsets = service.members("offset")
    for host, role in service.members("role").items():
        if isinstance(store, Redis):
            own = service.redis(host, store.passwords[-1])("ROLE")[0]
            equal(own, "master" if role == "primary" else "slave", f"the role of {host}")
        else:
            lines = store.ask(offsets[host], "conf").splitlines()
            voters = {int(line[7:].split("=")[0]) for line in lines if line.startswith("server.")}
            equal(voters, set(service.members("id").values()), f"the voters of {host}")


def repeat_if_interrupted(service: Service, command: Command, words: list[str], victim: str) -> Command:
    """Returns the command whose operation must succeed: the given one, or its repetition.

    A task fails as `interrupted` if its agent is killed after it has accepted the task, and before it has started it.
    """
    output = command.communicate(timeout=900)[0]
    if command.returncode == 0 or f"{victim}: interrupted" not in output:
        return command

    print(f"  {output.splitlines()[-1]}; repeating it", flush=True)
    return service.begin(*words)


def judge(service: Service, store: Redis | ZooKeeper) -> None:
    dice, pauses, kills = random.Random(SEED), defaultdict(list), 0
    with Writer(store) as writer:
        writer.take_pause()
        for number in range(OPERATIONS):
            name, words = choose(dice, service, store, number)
            victim, delay = dice.choice(["server"] * 2 + list(service.members("id"))), dice.uniform(0.3, 3)
            start, command = time.monotonic(), service.begin(*words)
            if number % 3 == 2:
                time.sleep(delay)
                service.kill(service.demo.pid(victim))
                service.revive()
                kills += 1
                command = repeat_if_interrupted(service, command, words, victim)
            service.end(command)
            service.settle()
            pauses[name].append(writer.take_pause())
            print(f"  {' '.join(words)}: {time.monotonic() - start:.0f} s, pause {pauses[name][-1]:.2f} s", flush=True)
            writer.verify(list(service.members("offset").values()))
            compare_views(service, store)
        print(f"seed {SEED}: {OPERATIONS} operations, {kills} kills, {len(writer.acknowledged)} writes, none lost")
    for name, all_of in sorted(pauses.items()):
        print(f"  {name}: {len(all_of)} times, pause {statistics.median(all_of):.2f} s, at most {max(all_of):.2f} s")


def redis(scene: Scene) -> None:
    """Redis loses no acknowledged write."""
    judge(stacks.redis(scene), Redis(PASSWORD))


def zookeeper(scene: Scene) -> None:
    """ZooKeeper loses no acknowledged write."""
    judge(stacks.zookeeper(scene), ZooKeeper())


if __name__ == "__main__":
    main(redis, zookeeper)
