#!/usr/bin/env python3
"""Measures updates of the kind archive, and prints tables in Markdown. All hosts are processes on this machine.

parts:
  ansible   the example service with a payload: hearsay and the playbook update.yml, in turn. One canary, no soak
  fleet     the time of an update with empty hooks and of its rollback, and the server's peak memory
  artifact  the peak memory of each process with a large artifact, beside that with a tiny one

`ansible` needs root, and Debian's packages ansible-core and openssh-server. `artifact` needs four times its size in
TMPDIR. A megabyte is 1,000,000 bytes.
"""
# programs: hearsay
# needs: root apt:ansible-playbook=ansible-core apt:ssh=openssh-client deb:sshd=openssh-server
# minutes: 10

import argparse
import json
import os
import shutil
import sys
import tarfile
import tempfile
import time
from collections.abc import Iterable
from contextlib import ExitStack, suppress
from pathlib import Path

import peers
from measure import Words, existing, hearsay, peak_megabytes, summary, table, timed

from lib.demo import EXAMPLE, Demo
from lib.harness import Failure, Process, prepare_process, run

HERE = Path(__file__).resolve().parent
PARTS = ["ansible", "fleet", "artifact"]
# A step runs the old version's check after it has downloaded and unpacked the new one.
NOTE_PEAK = 'grep VmHWM "/proc/$PPID/status" >>"$HEARSAY_ROOT/peaks"'


class Benchmark:
    def __init__(self, arguments: argparse.Namespace, work: Path) -> None:
        self.arguments, self.work = arguments, work

    def pack(self, version: str, megabytes: int, check: str | None = None) -> Path:
        """Packs random bytes with the example, or with hooks of which only the check does anything."""
        archive, folder = self.work / "web.tar.gz", self.work / "release"
        folder.mkdir()
        if check is None:
            run(EXAMPLE / "pack.sh", version, archive)
            run("tar", "-xf", archive, "-C", folder)
        else:
            (folder / "VERSION").write_text(version)
            for hook, line in {"install_update.sh": "", "rollback.sh": "", "health_check.sh": check}.items():
                (folder / hook).write_text(f"#!/bin/sh\n{line}\n")
                (folder / hook).chmod(0o755)
        payload = tarfile.TarInfo("payload")
        payload.size = megabytes * 10**6
        # Random bytes do not compress at any level.
        with tarfile.open(archive, "w:gz", compresslevel=0) as tar, open("/dev/urandom", "rb") as random:
            tar.add(folder, ".")
            tar.addfile(payload, random)
        shutil.rmtree(folder)
        return archive

    def ansible(self) -> None:
        count, size, parallel = self.arguments.hosts, self.arguments.archive_mb, self.arguments.parallel
        hosts = names(count)
        with ExitStack() as stack:
            demo = stack.enter_context(Demo(self.arguments.program, self.work / "peers", count))
            folder = self.work / "ansible"
            variables = peers.configure_ansible(folder, hosts, peers.start_ssh(stack, self.work / "ssh", hosts))
            ansible_roots = [folder / host / "root" for host in hosts]
            for path in ansible_roots:
                stack.callback(stop, path)
            ours, theirs = [], []
            # Round 0 is the first installation, and is not counted. Each round has new bytes, so no cache helps.
            for number in range(self.arguments.runs + 1):
                archive = self.pack(version := f"{number}.0", size)
                os.sync()
                ours.append(hearsay(demo, *update(version, archive), "--parallel", str(parallel))[0])
                os.sync()
                settings = playbook_settings(folder, archive, number, parallel)
                theirs.append(timed("ansible-playbook", "-e", settings, HERE / "update.yml", env=variables)[0])
                for path in [*(demo.root(host) for host in hosts), *ansible_roots]:
                    verify_daemon(path, version, size)
            name = f"Ansible {peers.version(run('ansible', '--version', env=variables))}"
        title = f"{size} MB on {count} hosts, {parallel} at once"
        rows = [[tool, *summary(times[1:], ours[1:])] for tool, times in (("hearsay", ours), (name, theirs))]
        table([title, f"median of {self.arguments.runs} (range), ms", "ratio"], rows)

    def fleet(self) -> None:
        hosts = names(self.arguments.fleet)
        with Demo(self.arguments.program, self.work / "fleet", len(hosts)) as demo:
            rows = [["idle", "", f"{peak_megabytes(demo.pid('server')):.0f}"]]

            def measure(name: str, words: Words, version: str) -> str:
                milliseconds, output = hearsay(demo, "--json", *words)
                verify_links((demo.root(host) for host in hosts), version)
                rows.append([name, f"{milliseconds / 1000:.1f}", f"{peak_megabytes(demo.pid('server')):.0f}"])
                return str(json.loads(output)["id"])

            measure("first installation", update("1.0", self.pack("1.0", 0, "")), "1.0")
            number = measure("update", update("2.0", self.pack("2.0", 0, "")), "2.0")
            measure("rollback", ["update", "rollback", number], "1.0")
        table([f"empty hooks on {len(hosts)} hosts", "time, s", "server's peak memory so far, MB"], rows)

    def artifact(self) -> None:
        size = self.arguments.artifact_mb
        with Demo(self.arguments.program, self.work / "artifact", 1) as demo:
            hearsay(demo, *update("1.0", self.pack("1.0", 0, NOTE_PEAK)))
            tiny, large = self.peaks(demo, "2.0", 0), self.peaks(demo, "3.0", size)
        rows = [[name, f"{tiny[name]:.1f}", f"{large[name]:.1f}", f"{large[name] - tiny[name]:.1f}"] for name in tiny]
        table(["peak memory, MB", "tiny artifact", f"{size:,} MB", "growth"], rows)

    def peaks(self, demo: Demo, version: str, size: int) -> dict[str, float]:
        """Runs an update on h1, and returns the peak memory of each process meanwhile."""
        words, log = update(version, self.pack(version, size, NOTE_PEAK)), self.work / "log"
        lasting = {"server": demo.pid("server"), "agent": demo.pid("h1")}
        # This resets the peak. Otherwise the hashing of a password at the login would hide any growth below it.
        for pid in lasting.values():
            Path(f"/proc/{pid}/clear_refs").write_text("5")
        (noted := demo.root("h1") / "peaks").write_text("")
        client = 0.0
        with Process(log, demo.program, *words, env=demo.variables) as process:
            # The command waits for the update long after its upload, so the last sample has the peak.
            while process.child.poll() is None:
                with suppress(OSError, Failure):
                    client = peak_megabytes(process.child.pid)
                time.sleep(0.005)
        if process.child.returncode or (demo.root("h1") / "current/payload").stat().st_size != size * 10**6:
            raise Failure(f"the update with {size} MB has failed:\n{log.read_text()[-2000:]}")
        step = max(int(line.split()[1]) for line in noted.read_text().splitlines()) * 1024 / 1e6
        return {"command line": client, **{name: peak_megabytes(pid) for name, pid in lasting.items()}, "step": step}


def names(count: int) -> list[str]:
    return [f"h{number}" for number in range(1, count + 1)]


def update(version: str, archive: Path) -> Words:
    return ["update", f"web={version}", "--archive", archive, "--on", "all", "--canary", "1", "--soak", "0s"]


def playbook_settings(folder: Path, archive: Path, number: int, parallel: int) -> str:
    host = f"{folder}/{{{{ inventory_hostname }}}}"
    variables = {
        "HEARSAY_HOST": "{{ inventory_hostname }}",
        "HEARSAY_VERSION": f"{number}.0",
        "HEARSAY_ROOT": f"{host}/root",
        "HEARSAY_PREVIOUS": f"{host}/{number - 1}.0" if number else "",
        "HEARSAY_PREVIOUS_VERSION": f"{number - 1}.0" if number else "",
    }
    release = f"{host}/{number}.0"
    return json.dumps({"archive": str(archive), "release": release, "parallel": parallel, "hook_variables": variables})


def stop(path: Path) -> None:
    if path.exists():
        run(EXAMPLE / "web/webctl", "stop", env={"HEARSAY_ROOT": str(path)})


def verify_daemon(path: Path, version: str, megabytes: int) -> None:
    response = run(EXAMPLE / "web/webctl", "get", env={"HEARSAY_ROOT": str(path)})
    if not response.startswith(f"200 web {version} ") or (path / "current/payload").stat().st_size != megabytes * 10**6:
        raise Failure(f"{path} should run {version} with its payload, and responds: {response}")


def verify_links(roots: Iterable[Path], version: str) -> None:
    for path in roots:
        if (found := (path / "current/VERSION").read_text()) != version:
            raise Failure(f"{path} should have {version}, and has {found}")


def positive(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text} is not a number above 0")
    return int(text)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("program", type=existing, help="a release build of hearsay")
    parser.add_argument("--only", action="append", choices=PARTS, help="run this part; may be repeated (default: all)")
    for option, default, meaning in [
        ("--runs", 3, "ansible: timed updates of each tool"),
        ("--hosts", 20, "ansible: hosts"),
        ("--parallel", 5, "ansible: hosts that install at once"),
        ("--archive-mb", 20, "ansible: size of the archive"),
        ("--fleet", 500, "fleet: hosts"),
        ("--artifact-mb", 2000, "artifact: its size"),
    ]:
        parser.add_argument(option, type=positive, default=default, metavar="N", help=f"{meaning} (default: {default})")
    arguments = parser.parse_args()
    parts = [part for part in PARTS if part in (arguments.only or PARTS)]
    if "ansible" in parts and (os.geteuid() != 0 or not all(map(shutil.which, ["ansible-playbook", "ssh", "sshd"]))):
        parser.error("`ansible` needs root and `apt-get install ansible-core openssh-server`: see --only")
    prepare_process()
    try:
        for part in parts:
            with tempfile.TemporaryDirectory() as work:
                getattr(Benchmark(arguments, Path(work).resolve()), part)()
    except Failure as failure:
        sys.exit(f"FAILED: {failure}")


if __name__ == "__main__":
    main()
