#!/usr/bin/env python3
"""Measures the control plane, and prints tables in Markdown. All hosts are processes on this machine.

parts:
  peers     `true` on 20 hosts with hearsay, release 0.1.4, Ansible, Salt and ClusterShell, in turn
  release   `true` on 1 and on 20 hosts with hearsay and release 0.1.4, in turn
  patch     a patch of 10 small packages on one host with hearsay and release 0.1.4, in turn
  growth    server CPU, and bytes that the command line receives, per task: 50 and 500 hosts, 5 and 50 stages
  load      `job ls` while twenty jobs on 100 hosts are followed

Every run is verified. Ansible and ClusterShell use SSH connections that are already open. Each program runs twice in
its turn, and docs/performance.md quotes the first of these times.

`peers` needs root, and Debian's packages ansible-core, clustershell, openssh-server and python3-venv. The runner
provides them, and passes its `hearsay`: .ci/long benches/control/commands -- [RUNS] [OPTION...]
"""
# programs: hearsay
# needs: root apt:ansible=ansible-core apt:clush=clustershell apt:ssh=openssh-client deb:sshd=openssh-server
# needs: apt:python3-venv
# minutes: 10

import argparse
import os
import shutil
import sys
import tempfile
import time
from contextlib import ExitStack
from functools import cached_property, partial
from pathlib import Path
from statistics import median

import peers
from measure import Tool, Words, existing, hearsay, megabytes, summary, table, timed

from lib.demo import Demo
from lib.harness import Failure, Process, cpu_seconds, equal, expect, prepare_process, relay, run

REPOSITORY = Path(__file__).resolve().parents[2]
RELEASE = "76bf4200"
PARTS = ["peers", "release", "patch", "growth", "load"]
HOSTS = 20
APT_ROOT = REPOSITORY / "checks/lib/apt-root"
PACKAGES = [f"package{number}" for number in range(10)]
# What the tasks of a job print, and their command.
COMMANDS = {"": ["true"], "line": ["echo", "line"]}
# Seconds in which server and hosts finish deleting the orders of a job.
SETTLE = 0.2


class Benchmark:
    def __init__(self, arguments: argparse.Namespace, work: Path) -> None:
        self.arguments, self.work, self.runs = arguments, work, int(arguments.runs)

    @cached_property
    def program(self) -> Path:
        target = Path(os.environ.get("CARGO_TARGET_DIR", REPOSITORY / "target")).resolve()
        return self.arguments.hearsay or build(REPOSITORY, target)

    @cached_property
    def released(self) -> Path:
        if self.arguments.release:
            return Path(self.arguments.release)
        (source := self.work / "source").mkdir()
        run("git", "-C", REPOSITORY, "archive", "--output", self.work / "source.tar", RELEASE)
        run("tar", "-xf", self.work / "source.tar", "-C", source)
        return build(source, source / "target")

    @cached_property
    def programs(self) -> dict[str, Path]:
        return {"hearsay": self.program, f"hearsay {RELEASE}": self.released}

    def start_both(self, stack: ExitStack, name: str) -> dict[str, Demo]:
        return {
            label: stack.enter_context(Demo(program, self.work / f"{name}{index}", HOSTS))
            for index, (label, program) in enumerate(self.programs.items())
        }

    def in_turn(self, tools: list[Tool], title: str) -> None:
        """Prints the times of tools that take turns. In its turn a tool runs twice: cold, and then warm."""
        for tool in tools:
            after_pause(tool)
        rounds = [[(after_pause(tool), after_pause(tool)) for tool in tools] for _ in range(self.runs)]
        times = [list(zip(*own, strict=True)) for own in zip(*rounds, strict=True)]
        rows = [
            [tool.name]
            + [cell for own, first in zip(both, times[0], strict=True) for cell in summary(own, first)]
            + [f"{megabytes(tool.server):.0f}" if tool.server else "no server"]
            for tool, both in zip(tools, times, strict=True)
        ]
        kinds = [cell for kind in ("cold", "warm") for cell in (f"{kind}: median of {self.runs} (range), ms", "ratio")]
        table([title, *kinds, "server memory, MB"], rows)

    def peers(self) -> None:
        hosts = [f"h{number}" for number in range(1, HOSTS + 1)]
        with ExitStack() as stack:
            tools = [true(name, demo, "all", HOSTS) for name, demo in self.start_both(stack, "peers").items()]
            ssh = peers.start_ssh(stack, self.work / "ssh", hosts)
            tools.append(peers.clustershell(hosts, ssh))
            tools.append(peers.salt(stack, self.work / "salt", hosts, self.arguments.salt))
            tools.append(peers.ansible(self.work / "ansible", hosts, ssh))
            self.in_turn(tools, f"`true` on {HOSTS} hosts")

    def release(self) -> None:
        with ExitStack() as stack:
            demos = self.start_both(stack, "release").items()
            self.in_turn([true(name, demo, "h1", 1) for name, demo in demos], "`true` on 1 host")
            self.in_turn([true(name, demo, "all", HOSTS) for name, demo in demos], f"`true` on {HOSTS} hosts")

    def patch(self) -> None:
        with ExitStack() as stack:
            tools = []
            for index, (name, program) in enumerate(self.programs.items()):
                root = self.work / f"packages{index}"
                make_packages(root)

                demo = Demo(program, self.work / f"patch{index}", 1)
                demo.variables |= {"APT_CONFIG": str(root / "apt.conf"), "DPKG_ROOT": str(root)}
                stack.enter_context(demo)
                tools.append(Tool(name, partial(run_patch, demo, root), demo.pid("server")))
            self.in_turn(tools, f"a patch of {len(PACKAGES)} packages")

    def growth(self) -> None:
        by_hosts: dict[str, list[tuple[str, list[float]]]] = {word: [] for word in COMMANDS}
        for hosts in (50, 500):
            with Demo(self.program, self.work / f"hosts{hosts}", hosts) as demo:
                for word, command in COMMANDS.items():
                    cost = self.cost(demo, ["exec", "--on", "all", "--", *command], hosts, word)
                    by_hosts[word].append((f"`{' '.join(command)}` on {hosts} hosts", cost))
        by_stages: dict[str, list[tuple[str, list[float]]]] = {word: [] for word in COMMANDS}
        with Demo(self.program, self.work / "stages", HOSTS) as demo:
            for word, command in COMMANDS.items():
                for stages in (5, 50):
                    (file := self.work / "job.toml").write_text(
                        f"[[stage]]\non = 'all'\nexec.command = {command}\n" * stages
                    )
                    cost = self.cost(demo, ["job", "submit", file], stages * HOSTS, word)
                    by_stages[word].append((f"`{' '.join(command)}` in {stages} stages on {HOSTS} hosts", cost))
        rows = [
            [
                name,
                f"{ms:,.0f}",
                f"{cpu:.3f}",
                f"{cpu / base[1]:.2f}",
                f"{size:,.0f}",
                f"{size / base[2]:.2f}",
                f"{mb:.0f}",
            ]
            for pair in [*by_hosts.values(), *by_stages.values()]
            for base in [pair[0][1]]
            for name, (ms, cpu, size, mb) in pair
        ]
        titles = [
            "time, ms",
            "server CPU per task, ms",
            "ratio",
            "bytes received per task",
            "ratio",
            "server memory, MB",
        ]
        table([f"medians of {self.runs}", *titles], rows)

    def cost(self, demo: Demo, words: Words, tasks: int, word: str) -> list[float]:
        """Returns a job's time, server CPU and bytes per task, and server memory. Bytes take a run of their own."""
        server, times, cpu = demo.pid("server"), [], []
        size = received_bytes(demo, words, tasks, word)
        for _ in range(self.runs):
            job = next_job(demo)
            before = cpu_seconds(server)
            milliseconds, output = hearsay(demo, *words)
            time.sleep(SETTLE)
            cpu.append((cpu_seconds(server) - before) * 1000)
            times.append(milliseconds)
            verify(demo, job, tasks)
            verify_output(output, word, tasks)
        return [median(times), median(cpu) / tasks, size / tasks, megabytes(server)]

    def load(self) -> None:
        hosts, jobs = 100, 20
        with Demo(self.program, self.work / "load", hosts) as demo, ExitStack() as stack:
            idle = [hearsay(demo, "job", "ls")[0] for _ in range(self.runs)]
            words: Words = [self.program, "exec", "--on", "all", "--", "sh", "-c", "echo line; sleep 15; echo line"]
            logs = [self.work / f"follower{number}" for number in range(jobs)]
            followers = [stack.enter_context(Process(log, *words, env=demo.variables)).child for log in logs]
            busy, most = [], 0
            while any(follower.poll() is None for follower in followers):
                milliseconds, output = hearsay(demo, "job", "ls")
                busy.append(milliseconds)
                most = max(most, output.count("RUNNING"))
                time.sleep(0.1)
            for job, log in enumerate(logs, 1):
                verify(demo, job, hosts)
                verify_output(log.read_text(), "line", 2 * hosts)
            if most != jobs or any(follower.returncode for follower in followers):
                raise Failure(f"{most} of {jobs} jobs ran at once; exit codes: {[it.returncode for it in followers]}")
        cases = {"idle": idle, f"beside {jobs} followed jobs on {hosts} hosts": busy}
        rows = [[name, str(len(times)), f"{median(times):,.1f}", f"{max(times):,.1f}"] for name, times in cases.items()]
        table(["`job ls`", "calls", "median, ms", "longest, ms"], rows)


def next_job(demo: Demo) -> int:
    return max((int(job["id"]) for job in demo.api("GET", "jobs")), default=0) + 1


def verify(demo: Demo, job: int, tasks: int) -> None:
    """Asks the server whether a job has succeeded with this many tasks."""
    states = [task["state"] for stage in demo.api("GET", f"jobs/{job}")["stages"] for task in stage["tasks"]]
    equal(states, ["SUCCESSFUL"] * tasks, f"the {tasks} tasks of job {job}")


def verify_output(output: str, word: str, count: int) -> None:
    found = sum(line.startswith("h") and line.split()[1:] == [word] for line in output.splitlines())
    if word and found != count:
        raise Failure(f"{count} tasks should have printed `{word}`, and {found} did:\n{output[-2000:]}")


def run_job(demo: Demo, words: Words, tasks: int, word: str = "", login: Path | None = None) -> float:
    """Runs a job whose tasks each print `word`, and returns its milliseconds."""
    job = next_job(demo)
    milliseconds, output = timed(demo.program, *words, env={"HEARSAY_LOGIN": str(login or demo.login)})
    verify(demo, job, tasks)
    verify_output(output, word, tasks)
    return milliseconds


def received_bytes(demo: Demo, words: Words, tasks: int, word: str) -> int:
    """Runs a job through a relay, and returns the length of all that the server sends to the command line."""
    lengths: list[int] = []
    with ExitStack() as stack:
        port, login = relay(stack, "127.0.0.1", demo.port(), lengths.append), demo.folder / "relayed.toml"
        login.touch(mode=0o600)
        login.write_text(demo.login.read_text().replace(f"127.0.0.1:{demo.port()}", f"127.0.0.1:{port}"))
        run_job(demo, words, tasks, word, login)
    expect(lengths, "the command line did not use the relay")
    return sum(lengths)


def true(name: str, demo: Demo, on: str, hosts: int) -> Tool:
    return Tool(name, partial(run_job, demo, ["exec", "--on", on, "--", "true"], hosts), demo.pid("server"))


def make_packages(root: Path) -> None:
    """Makes a folder of packages whose repository has each in the versions 1 and 2."""
    run(APT_ROOT, root, "init")
    for name in PACKAGES:
        run(APT_ROOT, root, "publish", "stable", name, "1")
        run(APT_ROOT, root, "publish", "stable-security", name, "2")


def run_patch(demo: Demo, root: Path) -> float:
    """Installs version 1 of all packages, and returns the milliseconds of the patch to version 2."""
    old = [f"{name}=1" for name in PACKAGES]
    run(APT_ROOT, root, "run", "apt-get", "install", "--yes", "--allow-downgrades", *old)

    milliseconds, _ = hearsay(demo, "patch", "apply", "--on", "h1", "--soak", "0s", "--no-refresh")
    versions = run(APT_ROOT, root, "run", "dpkg-query", "--show").split()[1::2]
    equal(versions, ["2"] * len(PACKAGES), "the versions after a patch")
    return milliseconds


def after_pause(tool: Tool) -> float:
    time.sleep(SETTLE)
    return tool.run()


def build(source: Path, target: Path) -> Path:
    print(f"building {source}", file=sys.stderr)
    paths = ["--manifest-path", source / "Cargo.toml", "--target-dir", target]
    run(*"cargo build --release --locked -p hearsay-cli".split(), *paths, seconds=None)
    return target / "release/hearsay"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("runs", nargs="?", type=int, default=9, help="runs of each measurement (default: 9)")
    parser.add_argument("--only", action="append", choices=PARTS, help="run this part; may be repeated (default: all)")
    parser.add_argument("--hearsay", type=existing, metavar="FILE", help="release build (default: build this tree)")
    parser.add_argument(
        "--release", type=existing, metavar="FILE", help=f"build of {RELEASE} (default: build from git)"
    )
    parser.add_argument("--salt", type=existing, metavar="DIR", help="folder with Salt's programs (default: from PyPI)")
    # The runner's first argument is the absolute path of the program.
    words = sys.argv[1:]
    arguments = parser.parse_args(["--hearsay", *words] if words and words[0].startswith("/") else words)
    parts = [part for part in PARTS if part in (arguments.only or PARTS)]
    if arguments.runs < 1:
        parser.error("the number of runs must be at least 1")
    if "peers" in parts and (os.geteuid() != 0 or not all(map(shutil.which, peers.PROGRAMS))):
        parser.error(f"`peers` needs root and `apt-get install {peers.PACKAGES}`; --only selects other parts")
    prepare_process()
    try:
        with tempfile.TemporaryDirectory() as work:
            benchmark = Benchmark(arguments, Path(work).resolve())
            for part in parts:
                getattr(benchmark, part)()
    except Failure as failure:
        sys.exit(f"FAILED: {failure}")


if __name__ == "__main__":
    main()
