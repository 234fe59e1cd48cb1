"""Ansible, ClusterShell and Salt, with hosts that are processes on this machine."""

import json
import re
import shutil
import socket
import sys
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from lib.processes import Failure, Tool, background, free_ports, run, until

PROGRAMS = ["ansible", "clush", "ssh", "ssh-keygen", "sshd"]
PACKAGES = "ansible-core clustershell openssh-server python3-venv"


def start_ssh(stack: ExitStack, folder: Path, hosts: list[str]) -> Path:
    """Starts an SSH server for each host, and keeps a connection to it. Returns the configuration of their clients."""
    folder.mkdir()
    key, config, log = folder / "key", folder / "config", folder / "log"
    run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key])
    if not (privileges := Path("/run/sshd")).exists():
        privileges.mkdir()
        stack.callback(privileges.rmdir)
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
        stack.enter_context(background([str(shutil.which("sshd")), "-De", "-f", "/dev/null", *options], log))
        until(f"SSH server of {host}", partial(knock, port))
        stack.enter_context(background(["ssh", "-F", config, "-MN", host], log))
        until(f"connection to {host}", partial(run, ["ssh", "-F", config, "-O", "check", host]))
    return config


def knock(port: int) -> None:
    socket.create_connection(("127.0.0.1", port)).close()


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
        milliseconds, output = run(["ansible", "all", "-m", "command", "-a", "true"], variables)
        verify("Ansible", re.findall(r"^(\S+) \| CHANGED \| rc=0", output, re.MULTILINE), hosts)
        return milliseconds

    return Tool(f"Ansible {version(run(['ansible', '--version'], variables)[1])}", true)


def clustershell(hosts: list[str], ssh: Path) -> Tool:
    # With -S the exit code is the highest of all hosts, and 255 for one that cannot be reached.
    clush = ["clush", "-S", "--nostdin", "-o", f"-F {ssh}", "-w", ",".join(hosts)]
    verify("ClusterShell", re.findall(r"^(\S+): here$", run([*clush, "echo here"])[1], re.MULTILINE), hosts)
    return Tool(f"ClusterShell {version(run(['clush', '--version'])[1])}", lambda: run([*clush, "true"])[0])


def salt(stack: ExitStack, folder: Path, hosts: list[str], programs: Path | None) -> Tool:
    folder.mkdir()
    if programs is None:
        programs = folder / "venv/bin"
        run([sys.executable, "-m", "venv", programs.parent])
        run([programs / "pip", "install", "--quiet", "--no-cache-dir", "salt"])
    publish, answer = free_ports(2)

    def start(role: str, name: str, settings: dict[str, object]) -> int:
        (root := folder / name).mkdir()
        (root / role).write_text(json.dumps(settings | {"root_dir": str(root), "publish_port": publish}))
        return stack.enter_context(background([programs / f"salt-{role}", "-c", root], folder / "log")).pid

    master = start("master", "master", {"interface": "127.0.0.1", "ret_port": answer, "auto_accept": True})
    until("Salt master", partial(knock, answer))
    for host in hosts:
        start("minion", host, {"id": host, "master": "127.0.0.1", "master_port": answer})

    def true() -> float:
        # Salt reads arguments as YAML, so a bare `true` would be the missing command `True`.
        words = ["--static", "--out", "json", "*", "cmd.retcode", "/bin/true"]
        milliseconds, output = run([programs / "salt", "-c", folder / "master", *words], {"HOME": str(folder)})
        verify("Salt", re.findall(r'"(\S+)": 0\b', output), hosts)
        return milliseconds

    until("answer of all Salt minions", true, 600)
    return Tool(f"Salt {version(run([programs / 'salt', '--version'])[1])}", true, master)


def verify(tool: str, succeeded: list[str], hosts: list[str]) -> None:
    if sorted(succeeded) != sorted(hosts):
        raise Failure(f"{tool} succeeded only on {succeeded}")


def version(text: str) -> str:
    return str(re.findall(r"\d+(?:\.\d+)+", text)[0])
