"""Finds checks and benchmarks, and reads their headers."""

import os
import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

# Folders of checks/ that are no areas.
NOT_AREAS = {"lib", "runner", "support"}
FIELD = re.compile(r"^# (programs|needs|minutes):(.*)$", re.MULTILINE)


class UsageError(Exception):
    """A mistake in the command line or in a header."""


@dataclass(frozen=True)
class Check:
    name: str
    path: Path
    summary: str
    programs: tuple[str, ...]
    needs: tuple[str, ...]
    minutes: int

    @property
    def area(self) -> str:
        return self.name.rpartition("/")[0]


def read(path: Path, area: str) -> Check:
    text = path.read_text()
    fields: dict[str, list[str]] = {}
    for name, value in FIELD.findall(text):
        fields.setdefault(name, []).extend(value.split())
    minutes = "".join(fields.get("minutes", []))
    if not minutes.isdigit():
        raise UsageError(f"{path} is executable, so it needs a header with `# minutes: N`; see checks/README.md")
    summary = text.splitlines()[1].strip('#" ')
    programs, needs = tuple(fields.get("programs", [])), tuple(fields.get("needs", []))
    return Check(f"{area}/{path.stem}", path, summary, programs, needs, int(minutes))


def find(folder: Path, prefix: str = "") -> list[Check]:
    """Returns the executable files in the subfolders of a folder."""
    paths = sorted(path for path in folder.glob("*/*") if path.parent.name not in NOT_AREAS)
    return [read(path, prefix + path.parent.name) for path in paths if path.is_file() and os.access(path, os.X_OK)]


def select(repository: Path, names: Sequence[str]) -> list[Check]:
    """Returns the checks of areas and the named ones. Without a name that is every check, but no benchmark."""
    checks = find(repository / "checks")
    if not names:
        return checks
    known = checks + find(repository / "benches", "benches/")
    selected: list[Check] = []
    for name in (name.rstrip("/") for name in names):
        found = [check for check in known if name in (check.name, check.area)]
        if not found:
            siblings = [check.name for check in known if check.area == name.rpartition("/")[0]]
            choices = siblings or sorted({check.area for check in known})
            raise UsageError(f"there is no area or check '{name}', only: {' '.join(choices)}")
        selected += [check for check in found if check not in selected]
    return selected
