"""A shell in which the examples of one page run, apart from the machine and from other pages."""

import contextlib
import os
import select
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from lib.harness import Failure, environment

BLOCK_SECONDS_MAX = 300

# Examples run as root, so what they write to the system's folders goes to memory. Docker's socket is hidden with /run.
SET_UP = """
set -e
ip link set lo up
hostname example
mount -t tmpfs none /run
for folder in /etc /var/lib; do
    mkdir -p /run/changes$folder /run/overlay$folder
    mount -t overlay -o lowerdir=$folder,upperdir=/run/changes$folder,workdir=/run/overlay$folder none $folder
done
rm -f /etc/hosts
echo '127.0.0.1 localhost example' >/etc/hosts
set +e
trap 'block_status=failed' ERR
"""


@dataclass(frozen=True)
class Outcome:
    has_failed: bool
    output: str


class Shell:
    """Keeps its variables, folder and background processes from one block to the next."""

    def __init__(self, bash: "subprocess.Popen[str]", scratch: Path) -> None:
        self.bash = bash
        self.scratch = scratch
        self.blocks = 0

    def run(self, commands: str) -> Outcome:
        assert self.bash.stdin and self.bash.stdout
        self.blocks += 1
        script = self.scratch / f"{self.blocks}.sh"
        output = self.scratch / f"{self.blocks}.out"
        script.write_text(commands)

        line = f"block_status=ok; . '{script}' >>'{output}' 2>&1 </dev/null; echo $block_status"
        print(line, file=self.bash.stdin, flush=True)
        if not select.select([self.bash.stdout], [], [], BLOCK_SECONDS_MAX)[0]:
            raise Failure(f"the block has not ended after {BLOCK_SECONDS_MAX} s:\n{output.read_text()}")
        status = self.bash.stdout.readline().strip()
        if not status:
            raise Failure("the shell has ended")
        return Outcome(status == "failed", output.read_text(errors="replace"))

    def save(self, name: str, text: str) -> None:
        """Writes a file, relative to the shell's current folder."""
        source = self.scratch / "saved"
        source.write_text(text)
        outcome = self.run(f"install -D --mode 644 '{source}' '{name}'")
        if outcome.has_failed:
            raise Failure(outcome.output)


@contextlib.contextmanager
def start(programs: Path, home: Path, scratch: Path) -> Iterator[Shell]:
    """Starts a shell in `home`. All its processes end with it, because it is the first of its PID namespace."""
    variables = {name: value for name, value in environment(None).items() if not name.startswith("XDG_")}
    variables |= {"HOME": str(home), "PATH": f"{programs}:{programs}/examples:{os.environ['PATH']}", "TZ": "UTC"}
    command = ["unshare", "--net", "--mount", "--uts", "--pid", "--mount-proc", "--kill-child", "bash"]

    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, cwd=home, env=variables) as bash:
        try:
            print(SET_UP, file=bash.stdin, flush=True)
            shell = Shell(bash, scratch)
            # This waits for the set-up, and reports if it fails.
            shell.run("true")
            yield shell
        finally:
            bash.kill()
