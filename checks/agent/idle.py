"""Measures the memory of idle agents: python3 idle.py PROGRAM."""

import base64
import json
import os
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

SETUPS = ["plain", "package", "serf"]
# Long enough for probes, anti-entropy, a snapshot and the end of idle threads.
IDLE_SECONDS = 40
# Each agent pays for its private memory alone. The rest of its RSS is code, which the kernel can drop and share.
PRIVATE_MAX_MB = 2.2


def flags(setup: str, host: int, folder: Path) -> list[str]:
    """Writes the files of an agent, and returns its flags."""
    network, key = f"127.79.{SETUPS.index(setup)}", bytes(range(32))
    ip, seed, file = f"{network}.{host}", f"{network}.1", folder / f"{setup}{host}"
    if setup == "plain":
        return ["--name", f"n{host}", "--bind", ip, "--join", f"{seed},localhost:9"]
    if setup == "package":
        keys = file.with_suffix(".keys")
        keys.touch(0o600)
        keys.write_text(f"1 {key.hex()}\n")
        own = {"name": f"n{host}", "bind": ip, "join": [seed], "keyring": str(keys), "http": f"{ip}:7402"}
        file.write_text("".join(f"{name} = {json.dumps(value)}\n" for name, value in own.items()) + "[tags]\na = 'b'")
        return ["--config", str(file), "--data", f"{file}.data"]
    serf = {"node_name": f"n{host}", "bind": ip, "rpc_addr": ip, "encrypt_key": base64.b64encode(key).decode()}
    file.mkdir()
    (file / "agent.json").touch(0o600)
    (file / "agent.json").write_text(json.dumps({**serf, "retry_join": [seed], "event_handlers": ["true"]}))
    return ["--serf-config", str(file)]


@contextmanager
def idle_agents(program: str, folder: Path) -> Iterator[list[tuple[str, int]]]:
    """Runs two agents of each setup, and yields their setups and pids once they have idled and served some commands."""
    for name in [name for name in os.environ if name.startswith("HEARSAY_")]:
        del os.environ[name]
    agents = [(setup, host, f"{folder}/{setup}{host}.sock") for setup in SETUPS for host in (1, 2)]
    with ExitStack() as stack:
        pids = []
        for setup, host, api in agents:
            command = [program, "agent", "--api", api, *flags(setup, host, folder)]
            process = stack.enter_context(subprocess.Popen(command, stderr=subprocess.DEVNULL))
            stack.callback(process.kill)
            pids.append((setup, process.pid))
        time.sleep(IDLE_SECONDS)
        for setup, _, api in agents:
            for arguments in [["members", "--wait", "2"], ["info"]] + [["event", "e"]] * (setup != "plain"):
                subprocess.run([program, "--api", api, *arguments], check=True, stdout=subprocess.DEVNULL)
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open("http://127.79.1.1:7402/metrics").close()
        yield pids


def check(program: str, folder: Path) -> None:
    # A file that was just written is cached in large pieces, which Linux maps whole. Read it as after a boot.
    with open(program, "rb") as file:
        os.fsync(file.fileno())
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    with idle_agents(program, folder) as agents:
        statuses = [(setup, Path(f"/proc/{pid}/status").read_text()) for setup, pid in agents]
    too_large = set()
    for setup, status in statuses:
        rss, private = (int(status.split(field)[1].split()[0]) * 1024 / 1e6 for field in ("VmRSS:", "RssAnon:"))
        print(f"{setup:8} RSS {rss:.1f} MB, of which {private:.2f} MB are private")
        if private > PRIVATE_MAX_MB:
            too_large.add(setup)
    if too_large:
        sys.exit(f"more than {PRIVATE_MAX_MB} MB of private memory: {', '.join(sorted(too_large))}")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        check(sys.argv[1], Path(temporary))
