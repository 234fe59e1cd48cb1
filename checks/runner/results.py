"""Results of checks: their files, from which a run resumes, and their table."""

import json
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Literal

from runner.tree import Digests

Status = Literal["passed", "failed", "skipped", "not run"]
CHANGES_SHOWN = 3


@dataclass(frozen=True)
class Result:
    name: str
    status: Status
    seconds: float = 0
    detail: str = ""


@dataclass(frozen=True)
class Record:
    """The last result of a check, with the inputs that it had."""

    result: Result
    inputs: Digests


def describe_changes(before: Digests, after: Digests) -> str:
    """Returns an empty text if nothing has changed."""
    changed = sorted(name for name in before.keys() | after.keys() if before.get(name) != after.get(name))
    if not changed:
        return ""
    rest = f" and {len(changed) - CHANGES_SHOWN} more" if len(changed) > CHANGES_SHOWN else ""
    return f"{', '.join(changed[:CHANGES_SHOWN])}{rest} changed"


def why_due(record: Record | None, inputs: Callable[[], Digests]) -> str:
    """Returns an empty text if a check's last pass still holds. Only a pass needs the inputs, and thus Cargo."""
    if not record:
        return "never passed"
    if record.result.status != "passed":
        return ": ".join(filter(None, (record.result.status, record.result.detail)))
    return describe_changes(record.inputs, inputs())


class Store:
    """One file for each check, so that runs side by side can share the folder."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def path(self, name: str, suffix: str) -> Path:
        path = self.folder / f"{name}.{suffix}"
        path.parent.mkdir(parents=True, exist_ok=True)
        return path

    def save(self, record: Record) -> None:
        stored = {"result": asdict(record.result), "inputs": record.inputs}
        self.path(record.result.name, "json").write_text(json.dumps(stored))

    def load(self, name: str) -> Record | None:
        try:
            stored = json.loads((self.folder / f"{name}.json").read_text())
            return Record(Result(**stored["result"]), stored["inputs"])
        except (OSError, ValueError, KeyError):
            return None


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
