"""A server and its hosts, as `hearsay demo` starts them."""

import tomllib
from pathlib import Path
from typing import Any

from lib.harness import Failure, call, proc_files, run

# A service with hooks.
EXAMPLE = Path(__file__).resolve().parents[2] / "examples/update"


class Demo:
    """Runs for the length of a `with`, and has its login in `folder`. `flags` are those of the server."""

    def __init__(self, program: Path, folder: Path, hosts: int, *flags: str) -> None:
        self.program, self.folder, self.hosts, self.flags = program, folder, hosts, flags
        self.login = folder / "login.toml"
        self.variables = {"HEARSAY_LOGIN": str(self.login)}

    def __enter__(self) -> "Demo":
        self.folder.mkdir(exist_ok=True)
        try:
            self.up()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        if (self.folder / "demo").exists():
            self.run("demo", "down")

    def run(self, *words: object) -> str:
        return run(self.program, *words, env=self.variables, seconds=600)

    def up(self) -> None:
        """Starts what does not run."""
        try:
            self.run("demo", "up", self.hosts, "--", *self.flags)
        except Failure as failure:
            logs = "".join(log.read_text()[-600:] for log in sorted(self.folder.glob("demo/*.log"))[-10:])
            raise Failure(f"{failure}{logs}") from None

    def port(self) -> int:
        return int((self.folder / "demo/ports").read_text().split()[0])

    def password(self) -> str:
        return (self.folder / "demo/server/first-password").read_text().strip()

    def pid(self, name: str) -> int:
        """Returns the process of the server or of a host's agent."""
        arguments = f"\0{'server' if name == 'server' else 'agent'}\0--data={self.folder}/demo/{name}\0"
        return next(pid for pid, line in proc_files("cmdline") if arguments in line)

    def root(self, host: str) -> Path:
        """Returns the folder in which a host runs the example."""
        return self.folder / "demo" / host / "components/web/root"

    def api(self, method: str, path: str, body: object = None) -> Any:
        token = tomllib.loads(self.login.read_text())["token"]
        return call(method, f"http://127.0.0.1:{self.port()}/api/{path}", body, token)
