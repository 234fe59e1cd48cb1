"""What every check in Python needs: assertions, waiting, commands, ports, processes and a main function."""

import contextlib
import http.server
import itertools
import json
import os
import random
import re
import resource
import select
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import traceback
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, TypeVar

T = TypeVar("T")
Variables = Mapping[str, str]

# Above Linux's ephemeral range, so that no other socket gets a port before its server starts, or while that is down.
PORTS = range(61000, 65536)

interrupted = threading.Event()
port_candidates = itertools.cycle(random.SystemRandom().sample(PORTS, len(PORTS)))


class Failure(Exception):
    """What is checked or measured did not do what it should."""


def expect(condition: object, what: str) -> None:
    if not condition:
        raise Failure(what)


def equal(got: object, wanted: object, what: str) -> None:
    expect(got == wanted, f"{what}: expected {wanted!r:.400}, got {got!r:.400}")


# ---- waiting ----


def poll(get: Callable[[], T], is_wanted: Callable[[T], bool], seconds: float) -> T:
    """Returns the first wanted value, or the last one when the time is over."""
    deadline = time.monotonic() + seconds
    while not is_wanted(got := get()) and time.monotonic() < deadline:
        # A signal ends only the main thread.
        expect(not interrupted.is_set(), "interrupted")
        time.sleep(0.1)
    return got


def until(get: Callable[[], object], wanted: object, what: str, seconds: float = 20) -> None:
    equal(poll(get, lambda got: got == wanted, seconds), wanted, f"{what}, after {seconds} s")


def wait_for(get: Callable[[], T | None], what: str, seconds: float = 120) -> T:
    """Returns the first value that is true."""
    if got := poll(get, bool, seconds):
        return got
    raise Failure(f"waited {seconds} s for {what}")


# ---- commands and processes ----


def environment(variables: Variables | None) -> dict[str, str]:
    """Returns this environment without the user's settings for the programs."""
    own = {name: value for name, value in os.environ.items() if not name.startswith(("HEARSAY_", "ANSIBLE_", "SALT_"))}
    return own | dict(variables or {})


def run(*command: object, code: int = 0, env: Variables | None = None, seconds: float | None = 120) -> str:
    """Runs a command that must exit with `code`. Returns its output, and after a failure its errors too."""
    words = [str(word) for word in command]
    done = subprocess.run(
        words, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=seconds, env=environment(env)
    )
    output = done.stdout[-4000:] + done.stderr[-4000:]
    expect(done.returncode == code, f"{' '.join(words):.400}: exit code {done.returncode}: {output}")
    return done.stdout + (done.stderr if code else "")


def libfaketime() -> str:
    for root in (os.environ.get("CHECK_PACKAGES", "/"), "/"):
        for file in Path(root).glob("usr/lib/*/faketime/libfaketimeMT.so.1"):
            return str(file)
    raise Failure("libfaketimeMT.so.1 is missing. On Debian: apt-get install faketime")


class Process:
    """A child that writes to a log, and is killed with its process group at the end of a `with`."""

    def __init__(
        self, log: Path, *command: object, env: Variables | None = None, cwd: Path | None = None, is_piped: bool = False
    ) -> None:
        self.log = log
        with log.open("ab") as file:
            self.child = subprocess.Popen(
                [str(word) for word in command],
                bufsize=0,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE if is_piped else file,
                stderr=file,
                cwd=cwd,
                env=environment(env),
                start_new_session=True,
            )

    def __enter__(self) -> "Process":
        return self

    def __exit__(self, *_: object) -> None:
        with self.child, contextlib.suppress(ProcessLookupError):
            if self.child.returncode is None:
                os.killpg(self.child.pid, signal.SIGKILL)

    def line(self, seconds: float = 30) -> str:
        """Returns the next line of piped output, or nothing if none comes in time."""
        assert self.child.stdout
        # select() cannot wait for a descriptor above 1,023.
        poll = select.poll()
        poll.register(self.child.stdout, select.POLLIN)
        ready = poll.poll(seconds * 1000)
        return self.child.stdout.readline().decode() if ready else ""

    def wait_for(self, get: Callable[[], T | None], what: str, seconds: float = 120) -> T:
        """Like the function, but fails as soon as this process has ended."""

        def while_running() -> T | None:
            code, got = self.child.poll(), get()
            expect(got or code is None, f"waited for {what}, but {self.log.stem} has ended with {code}")
            return got

        return wait_for(while_running, what, seconds)

    def logged(self, pattern: str, seconds: float = 120) -> str:
        """Awaits a match in the log, and returns its first group."""
        return self.wait_for(lambda: re.search(pattern, self.log.read_text(errors="replace")), pattern, seconds)[1]

    def stop(self) -> None:
        self.child.terminate()
        equal(self.child.wait(30), 0, f"exit code of {self.log.stem} after SIGTERM")

    def kill(self) -> None:
        self.child.kill()
        self.child.wait()

    def memory(self, field: str) -> float:
        """Returns a field of /proc/PID/status in MiB."""
        return memory(self.child.pid, field) / (1 << 20)

    def cpu_seconds(self) -> float:
        return cpu_seconds(self.child.pid)


def memory(pid: int, field: str, file: str = "status") -> int:
    """Returns a field of a file in /proc/PID in bytes."""
    if found := re.search(rf"^{field}:\s*(\d+) kB", Path(f"/proc/{pid}/{file}").read_text(), re.MULTILINE):
        return int(found[1]) * 1024
    raise Failure(f"process {pid} has ended")


def cpu_seconds(pid: int) -> float:
    # The clock id of clock_getcpuclockid(3), which Python lacks. /proc would count only in steps of 10 ms.
    return time.clock_gettime(~pid << 3 | 2)


def proc_files(name: str) -> Iterator[tuple[int, str]]:
    """Yields each process with one of its files in /proc."""
    for folder in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            yield int(folder.name), (folder / name).read_text(errors="replace")


# ---- loopback ----


def free_ports(count: int) -> list[int]:
    return [free_port() for _ in range(count)]


def free_port() -> int:
    """Returns a port again only after all others."""
    for port in itertools.islice(port_candidates, len(PORTS)):
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return port
    raise Failure(f"cannot listen at 127.0.0.1 on ports {PORTS[0]} to {PORTS[-1]}")


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def call(method: str, url: str, body: object = None, token: str = "") -> Any:
    """Sends and returns JSON."""
    data = None if body is None else json.dumps(body).encode()
    headers = {"Content-Type": "application/json", "Authorization": f"Bearer {token}"}
    request = urllib.request.Request(url, data, headers, method=method)
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=180) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        raise Failure(f"{method} {url}: {error.code} {error.read().decode():.500}") from None


def serve(stack: contextlib.ExitStack, handler: type[http.server.BaseHTTPRequestHandler]) -> int:
    """Starts an HTTP server without a log, and returns its port."""

    class Server(http.server.ThreadingHTTPServer):
        request_queue_size = 64

    quiet = type("Quiet", (handler,), {"log_message": lambda *_: None})
    server = stack.enter_context(Server(("127.0.0.1", 0), quiet))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    stack.callback(server.shutdown)
    return server.server_port


def relay(stack: contextlib.ExitStack, host: str, port: int, count: Callable[[int], object] = int) -> int:
    """Relays connections to a port of loopback, and counts the bytes that return. Returns its own port at `host`."""
    listener = stack.enter_context(socket.create_server((host, 0)))
    stack.callback(listener.shutdown, socket.SHUT_RDWR)

    def copy(source: socket.socket, sink: socket.socket, count: Callable[[int], object] = int) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                count(len(data))
                sink.sendall(data)
            sink.shutdown(socket.SHUT_WR)

    def accept() -> None:
        with contextlib.suppress(OSError):
            while True:
                client, server = listener.accept()[0], socket.create_connection(("127.0.0.1", port))
                threading.Thread(target=copy, args=(client, server), daemon=True).start()
                threading.Thread(target=copy, args=(server, client, count), daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()
    return int(listener.getsockname()[1])


# ---- running ----


class Scene(contextlib.ExitStack):
    """The folder, processes and connections of one check, all of which end with it."""

    def __init__(self, program: Path) -> None:
        super().__init__()
        self.program = program
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True))).resolve()

    def spawn(self, name: str, *command: object, env: Variables | None = None) -> Process:
        """Starts a child in the folder. Its standard output is a pipe, and its errors go to NAME.log."""
        process = Process(self.folder / f"{name}.log", *command, env=env, cwd=self.folder, is_piped=True)
        return self.enter_context(process)

    def background(self, name: str, *command: object, env: Variables | None = None, cwd: Path | None = None) -> Process:
        """Starts a child whose whole output goes to NAME.log."""
        return self.enter_context(Process(self.folder / f"{name}.log", *command, env=env, cwd=cwd))


def prepare_process() -> None:
    """Allows many connections, and lets a signal clean up."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))

    def end(number: int, _: object) -> None:
        # A second signal must not cut the clean-up short.
        if not interrupted.is_set():
            interrupted.set()
            sys.exit(128 + number)

    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, end)


def passes(program: Path, check: Callable[[Scene], None]) -> bool:
    start = time.monotonic()
    with Scene(program) as scene:
        try:
            check(scene)
        except Exception:
            print(f"FAILED {check.__name__}\n{traceback.format_exc()}", end="", flush=True)
            for log in sorted(scene.folder.glob("*.log")):
                for line in log.read_text(errors="replace").splitlines()[-10:]:
                    print(f"  {log.name}: {line:.300}", flush=True)
            return False
    print(f"ok {check.__name__}: {check.__doc__ or 'passed'} ({time.monotonic() - start:.0f} s)", flush=True)
    return True


def run_checks(program: Path, checks: Sequence[Callable[[Scene], None]]) -> None:
    """Gives each check a new scene. A failed one does not stop the others."""
    prepare_process()
    if failed := [check.__name__ for check in checks if not passes(program.resolve(), check)]:
        sys.exit(f"FAILED: {' '.join(failed)}")


def main(*checks: Callable[[Scene], None]) -> None:
    """Runs all checks, or those that the command line names."""
    known = {check.__name__: check for check in checks}
    if len(sys.argv) < 2 or not set(sys.argv[2:]) <= set(known):
        sys.exit(f"usage: {sys.argv[0]} PROGRAM [CHECK...], of: {' '.join(known)}")
    run_checks(Path(sys.argv[1]), [known[name] for name in sys.argv[2:] or known])
