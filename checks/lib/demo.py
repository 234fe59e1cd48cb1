"""A server and its hosts, as `hearsay demo` starts them."""

import json
import socket
import threading
import tomllib
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from lib.processes import Failure, Words, proc_files, run


class Demo:
    def __init__(self, program: Path, folder: Path) -> None:
        self.program, self.folder, self.login = program, folder, folder / "login.toml"
        self.variables = {"HEARSAY_LOGIN": str(self.login)}

    def run(self, *words: str | Path) -> tuple[float, str]:
        return run([self.program, *words], self.variables)

    def port(self) -> int:
        return int((self.folder / "demo/ports").read_text().split()[0])

    def server(self) -> int:
        arguments = f"\0server\0--data={self.folder}/demo/server\0".encode()
        return next(pid for pid, line in proc_files("cmdline") if arguments in line)

    def get(self, path: str) -> Any:
        headers = {"Authorization": f"Bearer {tomllib.loads(self.login.read_text())['token']}"}
        request = urllib.request.Request(f"http://127.0.0.1:{self.port()}{path}", headers=headers)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as answer:
            return json.load(answer)

    def last_job(self) -> int:
        return max((int(job["id"]) for job in self.get("/api/jobs")), default=0)

    def verify(self, job: int, tasks: int) -> None:
        """Asks the server whether a job has succeeded with this many tasks."""
        states = [task["state"] for stage in self.get(f"/api/jobs/{job}")["stages"] for task in stage["tasks"]]
        if states != ["SUCCESSFUL"] * tasks:
            raise Failure(f"job {job} should have {tasks} successful tasks, and has {states}")

    def job(self, words: Words, tasks: int, word: str = "") -> float:
        """Runs a job whose tasks each print `word`, and returns its milliseconds."""
        job = self.last_job() + 1
        milliseconds, output = self.run(*words)
        self.verify(job, tasks)
        verify_output(output, word, tasks)
        return milliseconds

    @contextmanager
    def counted(self) -> Iterator[list[int]]:
        """Leads the command line through a relay. Yields the lengths of all that the server sends to it."""
        lengths: list[int] = []
        with socket.create_server(("127.0.0.1", 0)) as listener:
            login = self.folder / "relayed.toml"
            login.touch(mode=0o600)
            relayed = f"127.0.0.1:{listener.getsockname()[1]}"
            login.write_text(self.login.read_text().replace(f"127.0.0.1:{self.port()}", relayed))
            threading.Thread(target=relay, args=(listener, self.port(), lengths), daemon=True).start()
            direct, self.variables = self.variables, {"HEARSAY_LOGIN": str(login)}
            try:
                yield lengths
            finally:
                self.variables = direct
                listener.shutdown(socket.SHUT_RDWR)
        if not lengths:
            raise Failure("the command line did not use the relay")


@contextmanager
def started(program: Path, folder: Path, hosts: int) -> Iterator[Demo]:
    folder.mkdir()
    demo = Demo(program, folder)
    try:
        demo.run("demo", "up", str(hosts))
        yield demo
    finally:
        if (folder / "demo").exists():
            demo.run("demo", "down")


def verify_output(output: str, word: str, count: int) -> None:
    found = sum(line.startswith("h") and line.split()[1:] == [word] for line in output.splitlines())
    if word and found != count:
        raise Failure(f"{count} tasks should have printed `{word}`, and {found} did:\n{output[-2000:]}")


def relay(listener: socket.socket, port: int, lengths: list[int]) -> None:
    with suppress(OSError):
        while True:
            client, server = listener.accept()[0], socket.create_connection(("127.0.0.1", port))
            threading.Thread(target=copy, args=(client, server, []), daemon=True).start()
            threading.Thread(target=copy, args=(server, client, lengths), daemon=True).start()


def copy(source: socket.socket, sink: socket.socket, lengths: list[int]) -> None:
    with suppress(OSError):
        while data := source.recv(1 << 16):
            lengths.append(len(data))
            sink.sendall(data)
        sink.shutdown(socket.SHUT_WR)
