#!/usr/bin/env -S python3 -B
"""A service of Debian's Redis in daily use: passwords, users, failures, promotions, and the guide's backup."""
# programs: hearsay
# needs: isolated apt:redis-cli=redis-tools
# minutes: 5

import os
import shutil
import signal
import socket
import subprocess
from pathlib import Path

from lib.harness import Scene, equal, expect, main, run, until
from services import service as stacks
from services.clients import Redis, Refused, Writer
from services.service import PASSWORD, Service, starts


def accepts(service: Service, host: str, *login: str) -> bool:
    try:
        return bool(service.redis(host, *login))
    except Refused:
        return False


def fill(service: Service, prefix: str, replicas: int = 2) -> None:
    primary = service.redis(service.host_of("primary"))
    primary("MSET", *(word for n in range(1000) for word in (f"{prefix}{n}", n)))
    equal(primary("WAIT", replicas, 9000), replicas, "the replicas that have the keys")


def have(service: Service, count: int) -> None:
    service.settle()
    for host in service.members("role"):
        equal(service.redis(host)("DBSIZE"), count, f"the keys of {host}")


def passwords(scene: Scene) -> None:
    """A new password makes no member unhealthy, is rolled back with its change, and ends the old one."""
    service, store = stacks.redis(scene), Redis(PASSWORD)
    with Writer(store) as writer:
        service.write_secrets(REDIS_PASSWORD="second")
        store.passwords.append("second")
        output = service.run("set", "conf.loadmodule=/missing.so", state="ROLLED_BACK", says="/missing.so")
        equal(starts(output), ["h2", "h2"], "the members that a missing module restarts")
        service.settle()
        equal([accepts(service, "h1", it) for it in (PASSWORD, "second")], [True, False], "after the rollback")
        service.run("restart", "--on", "h3")
        equal([accepts(service, "h1", it) for it in (PASSWORD, "second")], [True, True], "during the rotation")
        service.write_secrets(REDIS_PASSWORD="second", REDIS_OLD_PASSWORD=PASSWORD)
        equal(starts(service.run("restart")), ["h2", "h3", "h1"], "the order of a restart")
        expect(accepts(service, "h1"), "REDIS_OLD_PASSWORD is refused")
        service.write_secrets(REDIS_PASSWORD="second")
        service.run("restart")
        equal([accepts(service, host) for host in ("h1", "h2", "h3")], [False] * 3, "the old password")
        writer.take_pause()
        writer.verify([0, 1, 2])
    service.write_secrets()
    service.run("restart", state="FAILED", says="Redis needs a password")
    service.write_secrets(REDIS_PASSWORD=PASSWORD)
    service.kill(service.process("h2"))
    service.run("start")
    service.run("restart")
    equal([accepts(service, "h1", it) for it in (PASSWORD, "second")], [True, False], "the third password")


def missed_password(scene: Scene) -> None:
    """A replica that has missed a new password is unhealthy, and not even --force promotes it."""
    service = stacks.redis(scene)
    service.disconnect("h3")
    service.write_secrets(REDIS_PASSWORD="second")
    service.run("restart", "--skip-absent", "--force")
    service.revive()
    until(lambda: service.members("state")["h3"], "unhealthy", "the replica with the old password", 60)
    service.run("promote", "h3", "--force", state="ROLLED_BACK", says="serves with another password")
    service.run("restart", "--on", "h3")
    service.run("promote", "h3", says="no write was lost")


def kept_down(scene: Scene) -> None:
    """Members that are kept down miss a promotion and a password, and return with both. An emptied primary does not."""
    service = stacks.redis(scene)
    fill(service, "k")
    service.run("stop", "--on", "h1")
    service.run("promote", "h2", "--accept-loss")
    service.run("stop", "--on", "h3")
    service.write_secrets(REDIS_PASSWORD="second")
    equal(starts(service.run("set", "maxmemory=100mb")), ["h2"], "the members that change")
    service.redis("h2", "second")("SET", "later", 1)

    service.run("start", "--on", "h1,h3")
    service.settle()
    for host in ("h1", "h3"):
        equal(service.redis(host, "second")("DBSIZE"), 1001, f"the keys of {host}")
        expect(not accepts(service, host), f"{host} accepts the old password")

    service.run("stop", "--on", "h2")
    shutil.rmtree(service.storage("h2"))
    service.run("start", "--on", "h2", state="FAILED", says="which the empty primary would erase")
    equal(service.redis("h1", "second")("DBSIZE"), 1001, "the keys of a replica")


def refused_writes(scene: Scene) -> None:
    """A primary that refuses writes is unhealthy, and no change makes it refuse them."""
    service = stacks.redis(scene)
    fill(service, "k")
    service.run("set", "maxmemory=1kb", "--ready", "5s", state="ROLLED_BACK", says="it has reached maxmemory")
    service.run("set", "conf.min-replicas-to-write=3", "--ready", "5s", state="ROLLED_BACK", says="refuses writes")
    service.run("set", "conf.min-replicas-to-write=2")
    service.run("restart", "--ready", "3s", state="ROLLED_BACK", says="the primary has only 2 replicas")
    service.run("shrink", "--on", "h3", "--ready", "3s", state="FAILED", says="the primary has only 2 replicas")
    service.run("stop")
    service.run("start")
    service.run("set", "--unset", "conf.min-replicas-to-write", "--force")
    snapshot = service.storage("h1") / "dump.rdb"
    snapshot.unlink(missing_ok=True)
    snapshot.mkdir()
    service.redis("h1")("BGSAVE")
    until(lambda: "cannot save a snapshot" in service.members("detail")["h1"], True, "the failed snapshot", 60)
    expect("h1" in service.demo.run("service", "logs", "cache", "--on", "h1", "-n", "5"), "the log")
    service.run("promote", "h2", says="no write was lost")
    equal(service.redis("h2")("DBSIZE"), 1000, "the keys")


def silent_replica(scene: Scene) -> None:
    """A replica that just fell silent does not count for min-replicas-to-write, though the primary counts it."""
    service = stacks.redis(scene)
    service.run("set", "conf.min-replicas-to-write=1", "conf.min-replicas-max-lag=50")
    service.run("restart", "--on", "h3")

    silent = service.process("h2")
    os.kill(silent, signal.SIGSTOP)
    try:
        service.run("restart", "--on", "h3", "--ready", "1s", state="ROLLED_BACK", says="has only 1 replicas")
    finally:
        os.kill(silent, signal.SIGCONT)


def settings_and_users(scene: Scene) -> None:
    """Other settings pass through, the port can change, users last, and a package chooses the version."""
    service = stacks.redis(scene)
    service.redis("h1")("ACL", "SETUSER", "app", "on", ">secret", "~app:*", "+@all")
    service.redis("h3")("ACL", "SETUSER", "reader", "on", ">secret", "~*", "+@read")
    service.run("set", "conf.maxclients=123", "conf.save=", "port=17379")
    service.port = 17379
    equal(service.redis("h1")("CONFIG", "GET", "maxclients"), ["maxclients", "123"], "the setting")
    service.run("grow", "--role", "replica=h4")
    service.run("promote", "h4")
    equal([accepts(service, host, "app", "secret") for host in ("h1", "h2", "h3", "h4")], [True] * 4, "the user")
    service.redis("h4")("ACL", "DELUSER", "app")
    until(lambda: accepts(service, "h3", "app", "secret"), False, "the deleted user", 30)
    expect(accepts(service, "h3", "reader", "secret"), "the replica has lost its own user")
    programs = scene.folder / "package/redis-7/bin"
    programs.mkdir(parents=True)
    for name, source in (("redis-server", "redis-check-rdb"), ("redis-cli", "redis-cli")):
        shutil.copy(str(shutil.which(source)), programs / name)
    run("tar", "-cf", scene.folder / "redis.tar", "-C", scene.folder / "package", ".")
    service.run("set", "--package", scene.folder / "redis.tar")
    expect("redis-7/bin" in str(Path(f"/proc/{service.process('h4')}/exe").readlink()), "the package does not run")


def has_logged(folder: Path, key: bytes) -> bool:
    """Returns whether the append-only files of Redis's data in `folder` contain a key."""
    return any(key in path.read_bytes() for path in folder.glob("appendonlydir/*"))


def death(scene: Scene) -> None:
    """A promotion after a death names the loss, and the former primary returns as a replica with its data aside."""
    service = stacks.redis(scene)
    fill(service, "k")
    service.run("shrink", "--on", "h1", state="", says="first give its role to a replica")
    service.disconnect("h1")
    service.run("promote", "h2", state="ROLLED_BACK", says="still serves")
    # From now on the replicas cannot log in, so they miss writes.
    for host, prefix in (("h3", "only-h2"), ("h2", "only-h1")):
        service.redis(host)("CONFIG", "SET", "masterauth", "wrong")
        service.redis(host)("CLIENT", "KILL", "TYPE", "master")
        fill(service, prefix, int(host == "h3"))
    # While a sync of the disk lasts, Redis keeps acknowledged writes in memory for up to 2 s, and a kill loses them.
    until(lambda: has_logged(service.storage("h1"), b"only-h1999"), True, "the last write in h1's files")
    service.kill(service.process("h1"))
    for host in ("h2", "h3"):
        service.redis(host)("CONFIG", "SET", "masterauth", PASSWORD)
    service.run("promote", "h3", state="ROLLED_BACK", says="the replica on h2 has")
    guard = [str(scene.program), "step", "guard-member", str(service.storage("h1").parent)]
    run(*guard)
    service.run("promote", "h2", state="ROLLED_BACK", says="writes that h1 acknowledged after offset")
    service.run("promote", "h2", "--accept-loss")
    refused = subprocess.run(guard, capture_output=True, text=True)
    expect("h2 has become a primary" in refused.stdout + refused.stderr, "systemd would restart the former primary")
    fill(service, "new", 1)
    service.revive()
    have(service, 3000)
    equal(service.members("role"), {"h1": "replica", "h2": "primary", "h3": "replica"}, "the roles")
    expect(has_logged(service.storage("h1") / "set-aside-1", b"only-h1999"), "the diverged writes are not set aside")
    service.run("promote", "h2")
    service.run("restart")
    # This time only the process dies.
    service.kill(service.process("h2"))
    service.run("promote", "h1", "--accept-loss", says="may be lost")
    service.run("promote", "h3", says="no write was lost")
    service.run("stop")
    service.run("start")
    have(service, 3000)
    service.run("rm")
    roles = ["--role", "primary=h3", "--role", "replica=h1,h2", "--env-file", service.secrets]
    service.run("add", "--stack", "redis", "--set", f"port={Redis.port}", "--old-data", "keep", *roles)
    have(service, 3000)


def hung_primary(scene: Scene) -> None:
    """A primary that hangs is not taken for dead, and one whose agent is away is stopped when that returns."""
    service = stacks.redis(scene)
    fill(service, "k")
    hung = service.process("h1")
    os.kill(hung, signal.SIGSTOP)
    try:
        service.run("promote", "h2", state="ROLLED_BACK", says="runs, but does not respond")
        service.disconnect("h1")
        service.run("promote", "h2", "--accept-loss", says="may be lost")
    finally:
        os.kill(hung, signal.SIGCONT)
    service.redis("h1")("SET", "late", 1)
    service.revive()
    have(service, 1000)


def lost_hosts(scene: Scene) -> None:
    """Members leave whose hosts are absent or removed, and a grow that failed is undone."""
    service = stacks.redis(scene)
    fill(service, "k")
    service.run("grow", "--role", "replica=h4,h5")
    service.disconnect("h4")
    service.run("replace", "h4", "h6", says="it is stopped when that host connects")
    service.revive()
    service.await_catching_up()
    until(lambda: len(service.redis("h1")("ROLE")[2]), 4, "the replicas that the primary has", 60)
    service.lose("h5")
    service.demo.run("host", "rm", "h5")
    service.run("shrink", "--on", "h5")
    service.demo.run("service", "status", "cache")
    with socket.create_server(("127.0.0.1", Redis.port + 3)):
        service.run("grow", "--role", "replica=h4", state="FAILED", says="hearsay service shrink")
        service.run("shrink", "--on", "h4")
    service.run("set", "maxmemory=100mb")
    service.run("grow", "--role", "replica=h4")
    have(service, 1000)


def backup(scene: Scene) -> None:
    """The guide's steps back the keys up, and restore them."""
    service = stacks.redis(scene)
    service.run("promote", "h2")
    fill(service, "k")
    service.redis("h2")("ACL", "SETUSER", "app", "on", ">secret", "+@all")
    service.follow_guide("Back Redis up", REDISCLI_AUTH=PASSWORD)
    service.redis("h2")("FLUSHALL")
    fill(service, "later")
    fill(service, "even-later")
    service.follow_guide("Restore Redis")
    have(service, 1000)
    equal(service.redis("h3", "app", "secret")("ACL", "WHOAMI"), "app", "the user")
    service.run("restart")
    equal(service.redis("h1")("GET", "k999"), "999", "a restored key")


if __name__ == "__main__":
    checks = [passwords, missed_password, refused_writes, settings_and_users, death, hung_primary, lost_hosts]
    main(*checks, kept_down, silent_replica, backup)
