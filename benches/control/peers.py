"""Ansible, ClusterShell and Salt, with hosts that are processes on this machine."""

import json
import re
import shutil
import sys
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from measure import Tool, timed

from lib.harness import Failure, Process, free_ports, is_listening, poll, run, wait_for

PROGRAMS = ["ansible", "clush", "ssh", "ssh-keygen", "sshd"]
PACKAGES = "ansible-core clustershell openssh-server python3-venv"


def start_ssh(stack: ExitStack, folder: Path, hosts: list[str]) -> Path:
    """Starts an SSH server for each host, and keeps a connection to it. Returns the configuration of their clients."""
    folder.mkdir()
    key, config, log = folder / "key", folder / "config", folder / "log"
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)
    sshd = sshd_command(stack, folder)
    ports = dict(zip(hosts, free_ports(len(hosts)), strict=True))
    config.write_text(
        "".join(f"Host {host}\nPort {port}\n" for host, port in ports.items())
        + f"Host *\nHostName 127.0.0.1\nIdentityFile {key}\nControlPath {folder}/%n\n"
        + "BatchMode yes\nStrictHostKeyChecking no\nUserKnownHostsFile /dev/null\nLogLevel ERROR\n"
    )
    settings = [f"HostKey={key}", f"AuthorizedKeysFile={key}.pub", "PidFile=none", "StrictModes=no"]
    settings += ["AuthenticationMethods=publickey", "PermitRootLogin=prohibit-password"]
    # Bash would read the user's ~/.bashrc for each command.
    settings += [f"SetEnv=HOME={folder}", "Subsystem=sftp internal-sftp"]
    for host, port in ports.items():
        options = [f"-o{setting}" for setting in [*settings, f"ListenAddress=127.0.0.1:{port}"]]
        stack.enter_context(Process(log, *sshd, "-De", "-f", "/dev/null", *options))
        wait_for(partial(is_listening, port), f"the SSH server of {host}")
        stack.enter_context(Process(log, "ssh", "-F", config, "-MN", host))
        retry(partial(run, "ssh", "-F", config, "-O", "check", host), f"connection to {host}")
    return config


def sshd_command(stack: ExitStack, folder: Path) -> list[object]:
    """The server needs a user and a folder. One that is only unpacked gets them in mounts of its own."""
    users = Path("/etc/passwd").read_text()
    if "\nsshd:" not in users:
        (folder / "passwd").write_text(f"{users}sshd:*:199:65534::/run/sshd:/bin/false\n")
        script = 'mount --bind "$0" /etc/passwd && mount -t tmpfs tmpfs /run && mkdir /run/sshd && exec "$@"'
        return ["unshare", "--mount", "sh", "-c", script, folder / "passwd", shutil.which("sshd")]
    if not (privileges := Path("/run/sshd")).exists():
        privileges.mkdir()
        stack.callback(privileges.rmdir)
    return [shutil.which("sshd")]


def retry(attempt: Callable[[], object], what: str, seconds: float = 180) -> None:
    """Repeats something until it no longer fails."""

    def error() -> Exception | None:
        try:
            attempt()
        except (Failure, OSError) as failure:
            return failure
        return None

    if last := poll(error, lambda found: found is None, seconds):
        raise Failure(f"no {what} after {seconds} s: {last}")


def configure_ansible(folder: Path, hosts: list[str], ssh: Path) -> dict[str, str]:
    """Writes an inventory and settings. Returns the variables that select them."""
    folder.mkdir()
    (folder / "inventory").write_text("\n".join(hosts))
    (folder / "ansible.cfg").write_text(
        f"[defaults]\ninventory = {folder}/inventory\nremote_tmp = {folder}/remote\nforks = {len(hosts)}\n"
        f"interpreter_python = /usr/bin/python3\n[ssh_connection]\npipelining = true\nssh_args = -F {ssh}\n"
    )
    return {"ANSIBLE_CONFIG": f"{folder}/ansible.cfg", "ANSIBLE_HOME": str(folder), "LC_ALL": "C.UTF-8"}


def ansible(folder: Path, hosts: list[str], ssh: Path) -> Tool:
    variables = configure_ansible(folder, hosts, ssh)

    def true() -> float:
        milliseconds, output = timed("ansible", "all", "-m", "command", "-a", "true", env=variables)
        verify("Ansible", re.findall(r"^(\S+) \| CHANGED \| rc=0", output, re.MULTILINE), hosts)
        return milliseconds

    return Tool(f"Ansible {version(run('ansible', '--version', env=variables))}", true)


def clustershell(hosts: list[str], ssh: Path) -> Tool:
    # With -S the exit code is the highest of all hosts, and 255 for one that cannot be reached.
    clush = ["clush", "-S", "--nostdin", "-o", f"-F {ssh}", "-w", ",".join(hosts)]
    verify("ClusterShell", re.findall(r"^(\S+): here$", run(*clush, "echo here"), re.MULTILINE), hosts)
    return Tool(f"ClusterShell {version(run('clush', '--version'))}", lambda: timed(*clush, "true")[0])


def salt(stack: ExitStack, folder: Path, hosts: list[str], programs: Path | None) -> Tool:
    folder.mkdir()
    if programs is None:
        programs = folder / "venv/bin"
        run(sys.executable, "-m", "venv", programs.parent)
        run(programs / "pip", "install", "--quiet", "--no-cache-dir", "salt", seconds=None)
    publish, answer = free_ports(2)

    def start(role: str, name: str, settings: dict[str, object]) -> int:
        (root := folder / name).mkdir()
        (root / role).write_text(json.dumps(settings | {"root_dir": str(root), "publish_port": publish}))
        return stack.enter_context(Process(folder / "log", programs / f"salt-{role}", "-c", root)).child.pid

    master = start("master", "master", {"interface": "127.0.0.1", "ret_port": answer, "auto_accept": True})
    wait_for(partial(is_listening, answer), "the Salt master", 180)
    for host in hosts:
        start("minion", host, {"id": host, "master": "127.0.0.1", "master_port": answer})

    def true() -> float:
        # Salt reads arguments as YAML, so a bare `true` would be the missing command `True`.
        words = ["--static", "--out", "json", "*", "cmd.retcode", "/bin/true"]
        milliseconds, output = timed(programs / "salt", "-c", folder / "master", *words, env={"HOME": str(folder)})
        verify("Salt", re.findall(r'"(\S+)": 0\b', output), hosts)
        return milliseconds

    retry(true, "answer of all Salt minions", 600)
    return Tool(f"Salt {version(run(programs / 'salt', '--version'))}", true, master)


def verify(tool: str, succeeded: list[str], hosts: list[str]) -> None:
    if sorted(succeeded) != sorted(hosts):
        raise Failure(f"{tool} succeeded only on {succeeded}")


def version(text: str) -> str:
    return str(re.findall(r"\d+(?:\.\d+)+", text)[0])
