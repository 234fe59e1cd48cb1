#!/usr/bin/env -S python3 -B
"""A service of Debian's ZooKeeper in daily use: order, lost and moved servers, and the guide's backup."""
# programs: hearsay
# needs: isolated apt:java=default-jre-headless apt:/usr/share/java/zookeeper.jar=zookeeper pip:kazoo==2.10.0
# minutes: 7

import os
import shutil
import signal
import socket
from pathlib import Path

from lib.harness import Scene, equal, expect, main, run, until
from services import service as stacks
from services.clients import Writer, ZooKeeper
from services.service import Service, starts


def leader(service: Service) -> str:
    service.settle()
    until(lambda: list(service.members("detail").values()).count("leader"), 1, "the number of leaders", 30)
    return next(host for host, detail in service.members("detail").items() if detail == "leader")


def verify(service: Service, writer: Writer) -> None:
    service.settle()
    writer.take_pause()
    writer.verify(list(service.members("offset").values()))


def order(scene: Scene) -> None:
    """The leader changes last, a hung server first, and a failure has its real reason."""
    service = stacks.zookeeper(scene)
    last = leader(service)
    equal(starts(service.run("set", "conf.snapCount=5000"))[-1], last, "the last to change")
    service.run("set", "heap=wrong", state="FAILED", says="heap=wrong: Invalid maximum heap size")
    service.run("set", "bind=192.0.2.1", state="ROLLED_BACK", says="code 1: java.net.BindException")
    hung = service.process(slow := leader(service))
    os.kill(hung, signal.SIGSTOP)
    restart = service.begin("restart")
    # It would otherwise take two minutes to stop.
    until(lambda: "ShdPnd:\t0000000000004000" in Path(f"/proc/{hung}/status").read_text(), True, "SIGTERM", 90)
    os.kill(hung, signal.SIGCONT)
    equal(starts(service.end(restart))[0], slow, "the first to change")


def lost_servers(scene: Scene) -> None:
    """A dead server is replaced, a failed grow undone, and the ensemble goes down to one server and up again."""
    service = stacks.zookeeper(scene)
    with Writer(ZooKeeper()) as writer:
        service.lose("h3")
        service.run("replace", "h3", "h4")
        verify(service, writer)
        service.revive()
        service.await_catching_up()
        expect(not (scene.folder / "demo/h3/services/zk/server/state").exists(), "the former member stays")
        with socket.create_server(("127.0.0.1", ZooKeeper.port + 2)):
            service.run("grow", "--role", "server=h5", state="FAILED", says="Address already in use")
        service.run("set", "tick_time=1000")
        service.run("shrink", "--on", "h5")
        service.run("shrink", "--on", "h1,h2")
        verify(service, writer)
        service.run("shrink", "--on", "h4", state="", says="needs at least 1")
        service.run("grow", "--role", "server=h1,h3")
        for host in ("h1", "h3", "h4"):
            service.kill(service.process(host))
        service.run("start")
        verify(service, writer)


def kept_down(scene: Scene) -> None:
    """A server stays down while the ensemble changes, and returns to other members. The quorum is never taken."""
    service = stacks.zookeeper(scene)
    with Writer(ZooKeeper()) as writer:
        service.run("stop", "--on", "h3")
        service.run("stop", "--on", "h2", "--ready", "3s", state="FAILED", says="a quorum needs 2 servers")
        service.run("grow", "--role", "server=h4,h5")
        service.run("shrink", "--on", "h1")
        service.run("grow", "--role", "server=h1")
        equal(sorted(starts(service.run("set", "tick_time=1000"))), ["h1", "h2", "h4", "h5"], "the servers that change")
        equal(service.members("state")["h3"], "stopped", "the server that is kept down")

        service.run("start", "--on", "h3")
        verify(service, writer)
        configuration = ZooKeeper().ask(service.members("offset")["h3"], "conf")
        expect("tickTime=1000" in configuration and "server.1=" not in configuration, configuration)


def silent_server(scene: Scene) -> None:
    """No server leaves if the rest would need one that just fell silent, although the leader still counts that."""
    service = stacks.zookeeper(scene, "--stack", "zookeeper", "--set", "sync_limit=30")
    last = leader(service)
    first, second = sorted(set(service.members("role")) - {last})

    # The first healthy server that stays runs leave.sh, so the silent one must be the last by name.
    silent, leaving = (second, first) if last < second else (second, last)
    process = service.process(silent)
    os.kill(process, signal.SIGSTOP)
    try:
        service.run("shrink", "--on", leaving, state="FAILED", says="a quorum needs 2 servers, and 1 of the rest")
    finally:
        os.kill(process, signal.SIGCONT)

    service.settle()
    service.run("shrink", "--on", leaving)


def silent_second_leaver(scene: Scene) -> None:
    """Of two servers that leave together, the first stays while the rest would need the second, which fell silent."""
    service = stacks.zookeeper(scene, "--stack", "zookeeper", "--set", "sync_limit=30")
    first, second = sorted(set(service.members("role")) - {leader(service)})

    process = service.process(second)
    os.kill(process, signal.SIGSTOP)
    try:
        refusal = f"without {first}, a quorum needs 2 servers, and 1 of the rest"
        service.run("shrink", "--on", f"{first},{second}", state="FAILED", says=refusal)
    finally:
        os.kill(process, signal.SIGCONT)

    service.settle()
    service.run("shrink", "--on", f"{first},{second}")


def moved_server(scene: Scene) -> None:
    """A new machine with an old name and another address joins, and all ports can change while the service is down."""
    service = stacks.zookeeper(scene)
    store = ZooKeeper()
    store.write(1)
    store.close()
    service.lose("h1")
    shutil.rmtree(scene.folder / "demo/h1/services")
    service.revive()
    service.demo.run("host", "label", "h1", "address=127.0.0.9")
    service.run("start", "--force")
    service.settle()
    expect("server.1=127.0.0.9:" in store.ask(1, "conf"), "the others have the old address")
    service.run("stop")
    service.run("set", "quorum_port=4888", "election_port=5888")
    service.run("start")
    service.run("grow", "--role", "server=h4")
    expect("server.2=127.0.0.1:4889:5889" in store.ask(0, "conf"), "the new server has the old ports")
    equal(store.read(0), {1}, "the data")


def backup(scene: Scene) -> None:
    """The guide's steps back the data up, and restore it after the members have changed."""
    service, store = stacks.zookeeper(scene), ZooKeeper()
    for number in range(100):
        store.write(number)
    service.follow_guide("Back ZooKeeper up")
    store.client.delete("/numbers", recursive=True)
    store.close()
    service.run("restart")
    service.run("grow", "--role", "server=h4")
    service.run("shrink", "--on", "h4")
    service.follow_guide("Restore ZooKeeper")
    service.run("replace", "h1", "h5")
    service.settle()
    for offset in service.members("offset").values():
        equal(store.read(offset), set(range(100)), "the restored data")


def package(scene: Scene) -> None:
    """A service gets another release of ZooKeeper, and then goes to five servers and back."""
    service = stacks.zookeeper(scene)
    # Apache's release has the same layout. The jar names the libraries that it needs.
    library = scene.folder / "package/apache-zookeeper-bin/lib"
    library.mkdir(parents=True)
    shutil.copy("/usr/share/java/zookeeper.jar", library / "zookeeper-3.8.0.jar")
    shutil.copy("/usr/share/java/slf4j-simple.jar", library)
    run("tar", "-cf", scene.folder / "zookeeper.tar", "-C", scene.folder / "package", ".")
    with Writer(ZooKeeper()) as writer:
        service.run("set", "--package", scene.folder / "zookeeper.tar")
        expect("apache-zookeeper-bin" in Path(f"/proc/{service.process('h1')}/cmdline").read_text(), "the package")
        service.run("grow", "--role", "server=h4,h5")
        verify(service, writer)
        first = leader(service)
        service.run("shrink", "--on", f"{first},{'h1' if first != 'h1' else 'h2'}")
        verify(service, writer)


if __name__ == "__main__":
    main(order, lost_servers, kept_down, silent_server, silent_second_leaver, moved_server, backup, package)
