"""Finds checks and benchmarks, and reads their headers."""

import os
import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

# Folders of checks/ that are no areas.
NOT_AREAS = {"lib", "released", "runner"}
BACKUPS = ("~", ".bak", ".orig", ".rej", ".swp")
FIELDS = ("# programs", "# needs", "# reads", "# minutes")
# It also matches misspelt fields, which must not be taken for comments.
FIELD = re.compile(r"^(#[ \t]*(?:program|need|read|minute)s?[ \t]*):(.*)$", re.MULTILINE | re.IGNORECASE)


class UsageError(Exception):
    """A mistake in the command line or in a header."""


@dataclass(frozen=True)
class Check:
    name: str
    path: Path
    summary: str
    programs: tuple[str, ...]
    needs: tuple[str, ...]
    reads: tuple[str, ...]
    minutes: int

    @property
    def area(self) -> str:
        return self.name.rpartition("/")[0]


def read(path: Path, area: str) -> Check | None:
    """Returns nothing for a helper: a file that is not executable and has no header."""
    text = path.read_bytes().decode(errors="replace")
    found = FIELD.findall(text)
    if not os.access(path, os.X_OK):
        if any(name == "# minutes" for name, _ in found):
            raise UsageError(f"{path} has the header of a check, but is not executable: run chmod +x")
        return None
    if text.startswith("\ufeff") or "\r\n" in text:
        raise UsageError(f"{path} has a byte order mark or CRLF line endings, so it cannot run: save it without them")
    fields: dict[str, list[str]] = {name: [] for name in FIELDS}
    for name, value in found:
        if name not in fields:
            raise UsageError(f"{path} has the unknown field '{name}:'; write one of: {', '.join(FIELDS)}")
        fields[name] += value.split()
    programs, needs, reads, minutes = fields.values()
    if len(minutes) != 1 or not minutes[0].isdecimal():
        raise UsageError(f"{path} is executable, so it needs a header with `# minutes: N`; see checks/README.md")
    summary = text.partition("\n")[2].partition("\n")[0].strip('#" ')
    return Check(f"{area}/{path.stem}", path, summary, tuple(programs), tuple(needs), tuple(reads), int(minutes[0]))


def find(folder: Path, prefix: str = "") -> list[Check]:
    """Returns the checks in the subfolders of a folder."""
    checks: dict[str, Check] = {}
    for path in sorted(folder.glob("*/*")):
        if path.parent.name in NOT_AREAS or path.name.endswith(BACKUPS) or not path.is_file():
            continue
        if (check := read(path, prefix + path.parent.name)) and checks.setdefault(check.name, check) != check:
            raise UsageError(f"{checks[check.name].path} and {path} are both called {check.name}: rename one")
    return list(checks.values())


def programs(repository: Path) -> set[str]:
    return {program for check in find(repository / "checks") for program in check.programs}


def select(repository: Path, names: Sequence[str]) -> list[Check]:
    """Returns the checks of areas and the named ones. Without a name that is every check, but no benchmark."""
    checks = find(repository / "checks")
    if not names:
        return checks
    known = checks + find(repository / "benches", "benches/")
    selected: list[Check] = []
    for name in (name.rstrip("/") for name in names):
        path = Path(name).resolve()
        found = [check for check in known if name in (check.name, check.area) or path == check.path.resolve()]
        if not found:
            siblings = [check.name for check in known if check.area == name.rpartition("/")[0]]
            choices = siblings or sorted({check.area for check in known})
            raise UsageError(f"there is no area or check '{name}', only: {' '.join(choices)}")
        selected += [check for check in found if check not in selected]
    return selected
