"""A service of a built-in stack in a demo."""

import os
import re
import shutil
import signal
import subprocess
from pathlib import Path
from typing import Any

from lib.demo import Demo
from lib.harness import Scene, environment, equal, expect, proc_files, run, until
from services.clients import HOSTS, Connection, Redis, ZooKeeper

PASSWORD = "it's \"#1\" \\ $x"

GUIDE = Path(__file__).resolve().parents[2] / "docs/control/service-backups.md"


def starts(output: str) -> list[str]:
    """Returns the hosts in the order in which an operation has started their members."""
    return re.findall(r"(?m)^(h\d)  starting", output)


def write_secrets(folder: Path, **secrets: str) -> Path:
    # The package redis-server would start a daemon, and is only a link to a program of redis-tools.
    programs = folder / "programs"
    if not programs.exists():
        programs.mkdir()
        (programs / "redis-server").symlink_to(shutil.which("redis-check-rdb") or "redis-server")
    secrets["PATH"] = f"{programs}:{os.environ['PATH']}"
    (folder / "secrets").write_text("".join(f"{name}={value}\n" for name, value in secrets.items()))
    return folder / "secrets"


class Service:
    def __init__(self, scene: Scene, name: str, port: int, program: Path | None = None) -> None:
        self.name, self.port, self.secrets = name, port, scene.folder / "secrets"
        self.demo = scene.enter_context(Demo(program or scene.program, scene.folder, HOSTS))

    def begin(self, verb: str, *words: object) -> "subprocess.Popen[str]":
        quick = [] if "--ready" in words else ["--ready", "3m"]
        command = [self.demo.program, "service", verb, self.name, *words, "--soak", "0s", *quick]
        variables = environment(self.demo.variables)
        return subprocess.Popen(
            list(map(str, command)), env=variables, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        )

    def end(self, command: "subprocess.Popen[str]", state: str = "SUCCESSFUL", says: str = "") -> str:
        output = command.communicate(timeout=900)[0]
        is_right = f" {self.name} {state}" in output if state else "(job " not in output
        expect(is_right and says in output, f"{command.args!r} did not end as {state} with {says!r}:\n{output}")
        equal(command.returncode, int(state != "SUCCESSFUL"), f"the exit code of {output}")
        return output

    def run(self, verb: str, *words: object, state: str = "SUCCESSFUL", says: str = "") -> str:
        """An empty `state` means that it is refused before it begins."""
        return self.end(self.begin(verb, *words), state, says)

    def status(self) -> Any:
        return self.demo.api("GET", f"services/demo/{self.name}")

    def members(self, key: str) -> dict[str, Any]:
        return {member["host"]: member[key] for member in self.status()["members"]}

    def host_of(self, role: str) -> str:
        return next(host for host, own in self.members("role").items() if own == role)

    def storage(self, host: str) -> Path:
        return self.demo.folder / "demo" / host / str(self.members("storage")[host])

    def settle(self) -> None:
        """Waits until all members are healthy and have their current files."""

        def problems() -> list[Any]:
            return [it for it in self.status()["members"] if it["state"] != "healthy" or it["stale"] or it["joining"]]

        until(problems, [], "the members with a problem", 90)

    def process(self, host: str) -> int:
        """Returns the server process of a host's member."""
        log = f"{self.demo.folder}/demo/{host}/services/{self.name}/"
        supervisor = next(pid for pid, line in proc_files("cmdline") if "run-member" in line and log in line)
        return next(pid for pid, status in proc_files("status") if f"\nPPid:\t{supervisor}\n" in status)

    def kill(self, pid: int) -> None:
        os.kill(pid, signal.SIGKILL)
        until(lambda: dict(proc_files("cmdline")).get(pid, ""), "", "a killed process")

    def disconnect(self, host: str) -> None:
        self.kill(self.demo.pid(host))
        until(lambda: self.demo.api("GET", f"hosts/{host}")["connected"], False, f"the session of {host}", 60)

    def lose(self, host: str) -> None:
        """Ends the agent and the member of a host."""
        member = self.process(host)
        self.disconnect(host)
        self.kill(member)

    def revive(self) -> None:
        self.demo.up()
        until(lambda: all(host["connected"] for host in self.demo.api("GET", "hosts")), True, "all sessions", 60)

    def await_catching_up(self) -> None:
        def newest() -> list[str]:
            return [self.demo.api("GET", "jobs?limit=1")[0][key] for key in ("name", "state")]

        until(newest, [f"service catch up {self.name}", "SUCCESSFUL"], "the job of the host that has returned", 60)

    def upgrade(self, program: Path, agents: bool = True) -> None:
        """Gives the server and all agents another program."""
        for pid in [self.demo.pid(name) for name in ["server", *(f"h{n}" for n in range(1, HOSTS + 1) if agents)]]:
            self.kill(pid)
        self.demo.program = program
        self.revive()
        self.demo.run("exec", "--on", "all", "--", "true")

    def follow_guide(self, title: str, **variables: str) -> None:
        """Runs the commands below a heading."""
        commands = GUIDE.read_text().split(f"## {title}\n")[1].split("```sh\n")[1].split("```")[0]
        script = f'cd "$1"; hearsay() {{ "$0" "$@"; }}\n{commands}'.replace("/var/tmp", str(self.demo.folder))
        variables |= self.demo.variables
        run("bash", "-ec", script, self.demo.program, self.demo.folder, env=variables, seconds=600)

    def write_secrets(self, **secrets: str) -> None:
        write_secrets(self.demo.folder, **secrets)

    def redis(self, host: str, *login: str) -> Connection:
        member = next(it for it in self.status()["members"] if it["host"] == host)
        return Connection(self.port + member["offset"], *(login or [PASSWORD]))


def redis(scene: Scene, *flags: str, program: Path | None = None) -> Service:
    service = Service(scene, "cache", Redis.port, program)
    service.write_secrets(REDIS_PASSWORD=PASSWORD)
    settings = ["--set", f"port={Redis.port}", "--env-file", service.secrets]
    service.run("add", *(flags or ["--stack", "redis"]), "--on", "h1,h2,h3", *settings)
    return service


def zookeeper(scene: Scene, *flags: str, program: Path | None = None) -> Service:
    service = Service(scene, "zk", ZooKeeper.port, program)
    settings = ["--set", f"client_port={ZooKeeper.port}", "--set", "heap=64m", "--env-file", service.secrets]
    # With these, a small server needs less CPU time to start.
    service.write_secrets(JAVA_TOOL_OPTIONS="-XX:TieredStopAtLevel=1 -XX:+UseSerialGC")
    service.run("add", *(flags or ["--stack", "zookeeper"]), "--on", "h1,h2,h3", *settings)
    return service
