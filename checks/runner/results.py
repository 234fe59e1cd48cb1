"""Results of checks: their files, from which a run resumes, and their table."""

import hashlib
import json
import subprocess
from collections import Counter
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Literal

Status = Literal["passed", "failed", "skipped", "not run"]


@dataclass(frozen=True)
class Result:
    name: str
    status: Status
    seconds: float = 0
    detail: str = ""


def version_of(repository: Path) -> str | None:
    """Returns the commit, with a hash of the changes if there are any. Sources without git have no version."""

    def git(*arguments: str) -> bytes:
        return subprocess.check_output(["git", *arguments], cwd=repository, stderr=subprocess.DEVNULL)

    try:
        commit, changes = git("rev-parse", "--short=12", "HEAD").decode().strip(), git("diff", "--binary", "HEAD")
        for name in git("ls-files", "-z", "--others", "--exclude-standard").split(b"\0")[:-1]:
            path = repository / name.decode(errors="surrogateescape")
            changes += name + (path.read_bytes() if path.is_file() else b"")
    except (OSError, subprocess.CalledProcessError):
        return None
    return f"{commit}+{hashlib.sha256(changes).hexdigest()[:8]}" if changes else commit


class Store:
    """One file for each check, so that runs side by side can share the folder."""

    def __init__(self, folder: Path, version: str | None) -> None:
        self.folder, self.version = folder, version

    def path(self, name: str, suffix: str) -> Path:
        path = self.folder / f"{name}.{suffix}"
        path.parent.mkdir(parents=True, exist_ok=True)
        return path

    def forget(self, name: str) -> None:
        self.path(name, "json").unlink(missing_ok=True)

    def save(self, result: Result) -> None:
        self.path(result.name, "json").write_text(json.dumps({"version": self.version, "result": asdict(result)}))

    def passed(self, name: str) -> Result | None:
        """Returns the check's last result if it passed with these sources."""
        try:
            stored = json.loads(self.path(name, "json").read_text())
        except (OSError, ValueError):
            return None
        result = Result(**stored["result"])
        return result if self.version and stored["version"] == self.version and result.status == "passed" else None


def duration(seconds: float) -> str:
    minutes, rest = divmod(round(seconds), 60)
    return f"{minutes}:{rest:02}"


def table(results: Sequence[Result]) -> str:
    width = max(len("CHECK"), *(len(result.name) for result in results))
    lines = [f"{'CHECK':{width}}  RESULT    TIME"]
    areas: dict[str, float] = {}
    for result in results:
        time = "" if result.status == "not run" else duration(result.seconds)
        lines.append(f"{result.name:{width}}  {result.status:7} {time:>6}  {result.detail}".rstrip())
        area = result.name.rpartition("/")[0]
        areas[area] = areas.get(area, 0) + result.seconds
    counts: Counter[str] = Counter(result.status for result in results)
    totals = [f"{counts[status]} {status}" for status in ("passed", "failed", "skipped")]
    totals += [f"{counts['not run']} not run"] * (counts["not run"] > 0)
    lines += ["", ", ".join(f"{area} {duration(seconds)}" for area, seconds in areas.items()), ", ".join(totals)]
    return "\n".join(lines)
