"""Network namespaces on a bridge, as machines that can go silent or lose power."""

import os
import sys

from lib.harness import Process, Scene, Variables, expect, run

# The addresses in the files of home/deploy. The check itself is at HUB.
HOSTS, HUB = ["10.0.0.1", "10.0.0.2", "10.0.0.3"], "10.0.0.254"


def isolate() -> None:
    """Restarts the check in a network of its own, since the addresses are fixed."""
    if not os.environ.get("MACHINES_ISOLATED"):
        os.environ["MACHINES_ISOLATED"] = "1"
        os.execvp("unshare", ["unshare", "--net", sys.executable, *sys.argv])
    os.environ["NO_PROXY"] = os.environ["no_proxy"] = "*"
    run("ip", "link", "set", "lo", "up")


def mac(host: str) -> str:
    return f"02:00:00:00:00:{int(host.split('.')[-1]):02x}"


def configuration(device: str, host: str) -> str:
    """Returns a script. Neighbours are permanent, since a failed ARP request would reveal that a machine is gone."""
    lines = [f"ip address add {host}/24 dev {device}", f"ip link set {device} up", "ip link set lo up"]
    # A socket of an earlier part may retransmit as soon as the link is up, which creates the neighbour's entry.
    lines += [f"ip neighbour replace {it} lladdr {mac(it)} dev {device}" for it in [*HOSTS, HUB] if it != host]
    return "\n".join(lines)


class Machine:
    def __init__(self, scene: Scene, name: str, host: str) -> None:
        self.scene, self.name, self.host, self.link = scene, name, host, f"to-{name}"
        self.processes: list[Process] = []
        # The namespace has no name, and ends with its processes.
        holder = scene.spawn("namespace", "unshare", "--net", "sh", "-c", "echo && exec sleep infinity")
        expect(holder.line(), "cannot create a namespace")
        self.inside = ["nsenter", f"--net=/proc/{holder.child.pid}/ns/net"]
        run(*f"ip link add {self.link} type veth peer name eth0 address {mac(host)} netns {holder.child.pid}".split())
        scene.callback(run, "ip", "link", "delete", self.link)
        run(*self.inside, "sh", "-ec", configuration("eth0", host))
        self.reconnect()

    def serve(self, name: str, port: int, *command: object, env: Variables | None = None) -> Process:
        process = self.scene.background(f"{self.name}-{name}", *self.inside, *command, env=env, cwd=self.scene.folder)
        self.processes.append(process)
        process.wait_for(lambda: self.sockets("listening", port), f"{name} at {self.name}")
        return process

    def sockets(self, state: str, port: int) -> int:
        return len(run(*self.inside, "ss", "-Htn", "state", state, f"sport = :{port}").splitlines())

    def silence(self) -> None:
        """Drops all packets in both directions. The processes keep running."""
        run("ip", "link", "set", self.link, "nomaster")

    def reconnect(self) -> None:
        run("ip", "link", "set", self.link, "master", "hub", "up")

    def kill(self) -> None:
        while self.processes:
            self.processes.pop().__exit__()

    def vanish(self) -> None:
        """Drops all packets first, so that no peer learns of the end of the processes."""
        self.silence()
        self.kill()


def network(scene: Scene) -> list[Machine]:
    """Returns the machines a, b and c."""
    run("ip", "link", "add", "hub", "address", mac(HUB), "type", "bridge")
    scene.callback(run, "ip", "link", "delete", "hub")
    run("sh", "-ec", configuration("hub", HUB))
    return [Machine(scene, name, host) for name, host in zip("abc", HOSTS, strict=True)]
