"""The files of a repository. Each is read at most once, so a later look at the repository needs a new `Tree`."""

import hashlib
import os
import re
import subprocess
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path, PurePosixPath

# The name of each file or other input, with a digest of its content.
Digests = dict[str, str]

# Without git there is no reader of .gitignore.
IGNORED_NAMES = {".git", "target", "__pycache__"}
IGNORED_PATHS = {"experiments/results"}


def digest(content: bytes | str) -> str:
    return hashlib.sha256(content.encode() if isinstance(content, str) else content).hexdigest()[:16]


def parents(path: str) -> list[str]:
    """Returns the folders that contain a path, the nearest first. The last is ".", the top of the repository."""
    return [str(parent) for parent in PurePosixPath(path).parents]


def output_of(folder: Path, *command: str) -> str | None:
    """Returns nothing if the program is missing or fails."""
    try:
        return os.fsdecode(subprocess.check_output(command, cwd=folder, stderr=subprocess.DEVNULL))
    except (OSError, subprocess.CalledProcessError):
        return None


def list_files(root: Path) -> set[str]:
    if (root / ".git").exists():
        listing = output_of(root, "git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
        if listing is not None:
            return set(listing.split("\0"))

    ignored = {root / path for path in (*IGNORED_PATHS, os.environ.get("CARGO_TARGET_DIR", "target"))}
    files: set[str] = set()
    for folder, folders, names in os.walk(root):
        folders[:] = [name for name in folders if name not in IGNORED_NAMES and Path(folder, name) not in ignored]
        files.update(os.path.relpath(f"{folder}/{name}", root) for name in names)
    return files


class Tree:
    """All paths are relative to the top of the repository."""

    def __init__(self, root: Path) -> None:
        self.root = root.resolve()
        self.files = {path for path in list_files(self.root) if os.path.isfile(f"{self.root}/{path}")}
        self._contents: dict[str, bytes] = {}
        self._digests: dict[str, str] = {}

        # Each folder but the top has the files below it, at any depth.
        self.folders: dict[str, set[str]] = {}
        self._children: dict[str, set[str]] = defaultdict(set)
        for file in self.files:
            path = file
            while folder := path.rpartition("/")[0]:
                self.folders.setdefault(folder, set()).add(file)
                self._children[folder].add(path)
                path = folder
            self._children[""].add(path)

    def relative(self, path: str | Path) -> str:
        return os.path.relpath(path, self.root)

    def content(self, file: str) -> bytes:
        if file not in self._contents:
            try:
                self._contents[file] = (self.root / file).read_bytes()
            except FileNotFoundError:
                self._contents[file] = b""
        return self._contents[file]

    def text(self, file: str) -> str:
        return self.content(file).decode(errors="replace")

    def digest(self, file: str) -> str:
        """A script that loses its right to be executed has changed too."""
        if file not in self._digests:
            mode = "x" if os.access(f"{self.root}/{file}", os.X_OK) else ""
            self._digests[file] = digest(self.content(file)) + mode
        return self._digests[file]

    def digests(self, files: Iterable[str]) -> Digests:
        """Leaves out the files that do not exist."""
        return {file: self.digest(file) for file in files if file in self.files}

    def below(self, path: str) -> set[str]:
        """Returns a file itself, or the files of a folder."""
        return {path} if path in self.files else self.folders.get(path, set())

    def find(self, folder: str, pattern: str) -> set[str]:
        """Returns the files and folders that a pattern names, as seen from a folder. `*` is any part of one name."""
        pattern = os.path.normpath(f"{folder}/{pattern}")
        if "*" not in pattern:
            return {pattern} if pattern in self.files or pattern in self.folders else set()

        found = {""}
        for name in pattern.split("/"):
            children = [child for path in found for child in self._children.get(path, ())]
            if not children:
                return set()
            expression = re.compile(".*".join(map(re.escape, name.split("*"))))
            found = {child for child in children if expression.fullmatch(child.rpartition("/")[2])}
        return found
