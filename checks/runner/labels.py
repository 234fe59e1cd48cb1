"""The label of a running check, and the removal of everything that carries it."""

import fcntl
import os
import re
import resource
import secrets
import shutil
import signal
import subprocess
import tempfile
import time
from contextlib import suppress
from pathlib import Path

PREFIX = "hsc-"
# Linux ignores this limit, but processes inherit it and /proc shows it. Python has no name for it.
RLIMIT_LOCKS = 10
# Processes that were told to end may need a moment.
EXIT_TIMEOUT = 5
# How to list and to remove each kind of thing. Containers come before what they use.
KINDS = {
    "container": ("docker ps --all --format {{.Names}}", "docker rm --force"),
    "network": ("docker network ls --format {{.Name}}", "docker network rm"),
    "volume": ("docker volume ls --quiet", "docker volume rm"),
    "image": ("docker images --format {{.Repository}}:{{.Tag}}", "docker image rm --force"),
    "namespace": ("ls /run/netns", "ip netns delete"),
}


def output(*command: str) -> str:
    """A machine without the program or without the right to use it has nothing of its kind."""
    try:
        return subprocess.run(command, capture_output=True, text=True, stdin=subprocess.DEVNULL).stdout
    except OSError:
        return ""


class Label:
    """A name, and a temporary folder of that name which its runner keeps locked."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.name = folder, folder.name
        self.lock = os.open(folder, os.O_RDONLY | os.O_NOFOLLOW)
        try:
            fcntl.flock(self.lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            os.close(self.lock)
            raise

    @property
    def number(self) -> int:
        return int(self.name.removeprefix(PREFIX), 16)

    def mark(self) -> None:
        """Marks this process and all its descendants. Servers overwrite their environment and leave their session."""
        resource.setrlimit(RLIMIT_LOCKS, (self.number, resource.getrlimit(RLIMIT_LOCKS)[1]))

    def processes(self) -> dict[int, str]:
        found = {}
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                is_marked = re.search(f"^Max file locks +{self.number} ", (process / "limits").read_text(), re.M)
                # A process that has exited has no arguments.
                if is_marked and (arguments := (process / "cmdline").read_bytes()):
                    found[int(process.name)] = arguments.replace(b"\0", b" ").decode(errors="replace")[:200]
        return found

    def clean(self) -> list[str]:
        """Removes what carries the label, and returns what that was. Temporary files do not count."""
        deadline = time.monotonic() + EXIT_TIMEOUT
        while (processes := self.processes()) and time.monotonic() < deadline:
            time.sleep(0.1)
        left = [f"process {arguments.strip()}" for arguments in processes.values()]
        while processes and time.monotonic() < deadline + EXIT_TIMEOUT:
            for pid in processes:
                with suppress(OSError):
                    os.kill(pid, signal.SIGKILL)
            time.sleep(0.1)
            processes = self.processes()
        for kind, (listing, removal) in KINDS.items():
            for name in output(*listing.split()).split():
                if self.name in name:
                    left.append(f"{kind} {name}")
                    output(*removal.split(), name)
        # A folder of the machine may be mounted below it, whose files must stay.
        mounts = [line.split()[1] for line in Path("/proc/mounts").read_text().splitlines()]
        mounts = sorted((mount for mount in mounts if mount.startswith(f"{self.folder}/")), reverse=True)
        for mount in mounts:
            left.append(f"mount {mount}")
            output("umount", "--lazy", mount)
        if not any(map(os.path.ismount, mounts)):
            shutil.rmtree(self.folder, ignore_errors=True)
        os.close(self.lock)
        return left


def create() -> Label:
    """The folder gets its name once it is locked, so that no other runner takes it for abandoned."""
    label = Label(Path(tempfile.mkdtemp()))
    label.name = PREFIX + secrets.token_hex(4)
    label.folder = label.folder.rename(label.folder.with_name(label.name))
    # Unprivileged users need temporary files too.
    label.folder.chmod(0o1777)
    return label


def clean_abandoned() -> list[str]:
    """Cleans up after this user's runners that were killed."""
    left = []
    for folder in Path(tempfile.gettempdir()).glob(PREFIX + "[0-9a-f]" * 8):
        with suppress(OSError):
            if folder.stat().st_uid == os.getuid():
                left += Label(folder).clean()
    return left
