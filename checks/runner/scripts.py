"""Finds the files that a script uses, from the paths and imports in its text.

A doubtful path counts, since a missed file would let an outdated pass stand.
"""

import os
import re
from collections.abc import Iterable
from dataclasses import dataclass

from runner.tree import Tree, parents

COMMENT = re.compile(r"^[ \t]*#.*$", re.MULTILINE)
DOCSTRING = re.compile(r'(\A|:\n)\s*""".*?"""', re.DOTALL)
SHELL_BLOCK = re.compile(r"^ *```(?:sh|bash|console)\n(.*?)^ *```", re.MULTILINE | re.DOTALL)
# A failure's message may point to a page. Of a folder of modules, only the imported ones are read.
NOT_READ = re.compile(r"""\bfail ("[^"(\n]*"|'[^'\n]*')|PYTHONPATH=\S*""")

# The ways to say "at the top of the repository". They are replaced by the mark TOP.
FROM_TOP = re.compile(r"""\$\{?(?:repository|PWD)\}?"?/|(?:REPOSITORY|repository|parents\[2\]) / f?["']""")
TOP = "@"
# Variables of the shell, fields of Python's f-strings, and the shell's {one,other}. They are replaced by `*`.
VARIABLE = re.compile(r'\$\{[^{}\n]*\}"?|\$\w+"?|\{[^{}\s]*\}')
# What follows `$(command)"/` or Python's `folder / "` lies in an unknown folder, as if it followed a variable.
FROM_FOLDER = re.compile(r"""\)"?/| / f?["']""")
WORD = re.compile(r"@?[\w.*/+-]+")
LIKE_A_PATH = re.compile(r"[@./]|^[A-Z][\w-]+$")

IMPORT = re.compile(r"\bfrom ([\w.]+) import (\([^)]*\)|[\w, ]+)|(?:\bimport|-m) ([\w.]+(?:, [\w.]+)*)")
SHELL_FUNCTION = re.compile(r"^(\w+)\(\) \{\n(.*?)^\}", re.MULTILINE | re.DOTALL)
PATH_WITH_ARGUMENT = re.compile(r"\$repository/([\w/-]+/\$1[\w.]*)")


@dataclass(frozen=True)
class Mentions:
    """What the text of one file names."""

    code: str
    names: set[str]
    files: set[str]
    folders: set[str]
    # Shell functions, each with a path that contains its first argument as `$1`.
    templates: set[tuple[str, str]]


def code_of(tree: Tree, file: str) -> str:
    """Returns the part of a file that can use other files: a script or plan without comments, or a page's commands."""
    if file.endswith(".md"):
        return "\n".join(SHELL_BLOCK.findall(tree.text(file)))
    if file.endswith(".py"):
        return DOCSTRING.sub(r"\1", COMMENT.sub("", tree.text(file)))
    if file.endswith("Cargo.toml"):
        return ""
    if file.endswith((".sh", ".toml", ".txt")) or tree.content(file).startswith(b"#!/"):
        return COMMENT.sub("", tree.text(file))
    return ""


def imported_files(tree: Tree, file: str, code: str) -> set[str]:
    modules: set[str] = set()
    for package, names, plain in IMPORT.findall(code):
        modules.update(plain.split(", ") if plain else [package])
        modules.update(f"{package}.{name}" for name in re.findall(r"\w+", names))

    folders = (parents(file)[0], "checks")
    paths = {f"{folder}/{module.replace('.', '/')}" for folder in folders for module in modules}
    return {path + ending for path in paths for ending in (".py", "/__init__.py")} & tree.files


def named_paths(tree: Tree, folders: list[str], word: str) -> set[str]:
    """Returns the files and folders that a word may name, in a script that lies in these folders."""
    path = word.removeprefix(TOP).removeprefix("*/").strip("/")
    if not re.search(r"\w", path):
        return set()
    found: set[str] = set()

    # `home`, `docker` and `hearsay` are folders at the top, but mostly mean something else, as does `home/$name`.
    if word.startswith(TOP) or re.match(r"[^*/]+/[^*/]", path):
        found |= tree.find(".", path)
    if word.startswith(TOP) and found:
        return found
    if word.startswith(("*/", ".")) and folders[0] != "." and not re.match(r"\*+/", path):
        found |= tree.find(folders[0], path)
    if "*" not in path:
        found |= {os.path.normpath(f"{folder}/{path}") for folder in folders} & tree.files
    return found


def read(tree: Tree, file: str) -> Mentions:
    code = NOT_READ.sub("", code_of(tree, file))
    templates: set[tuple[str, str]] = set()
    for function, body in SHELL_FUNCTION.findall(code):
        if "shift" not in body and "set --" not in body:
            templates.update((function, path) for path in PATH_WITH_ARGUMENT.findall(body))
            code = code.replace(body, PATH_WITH_ARGUMENT.sub("", body))

    marked = VARIABLE.sub("*", FROM_FOLDER.sub(" */", FROM_TOP.sub(f" {TOP}", code)))
    words = set(WORD.findall(marked))
    # The commands of a page are run at the top of the repository.
    folders = ["."] if file.endswith(".md") else parents(file)
    paths = {path for word in filter(LIKE_A_PATH.search, words) for path in named_paths(tree, folders, word)}

    files = (paths & tree.files) | imported_files(tree, file, code)
    return Mentions(code, {os.path.basename(word) for word in words}, files, paths - tree.files, templates)


class Scripts:
    def __init__(self, tree: Tree) -> None:
        self.tree = tree
        self._mentions: dict[str, Mentions] = {}

    def mentions(self, file: str) -> Mentions:
        if file not in self._mentions:
            self._mentions[file] = read(self.tree, file)
        return self._mentions[file]

    def used_by(self, scripts: Iterable[str]) -> set[str]:
        """Returns the scripts and all that they use, directly or through others.

        A named folder stands for its files, but not for the pages that describe them. A file in it that is named as
        well counts even as a page, and is searched in turn.
        """
        followed: set[str] = set()
        in_folders: set[str] = set()
        names: set[str] = set()

        new = set(scripts) & self.tree.files
        while new:
            followed |= new
            mentions = [self.mentions(file) for file in new]
            names.update(*(each.names for each in mentions))
            in_folders.update(*(self.tree.below(folder) for each in mentions for folder in each.folders))

            new = {file for each in mentions for file in each.files}
            new |= {file for file in in_folders if os.path.basename(file) in names}
            new |= self._named_by_arguments(followed)
            new -= followed
        return followed | {file for file in in_folders if not file.endswith(".md")}

    def _named_by_arguments(self, scripts: set[str]) -> set[str]:
        """Returns the files that shell functions find by their first argument."""
        mentions = [self.mentions(script) for script in scripts]
        paths: set[str] = set()
        for function, template in {template for each in mentions for template in each.templates}:
            for each in mentions:
                for argument in re.findall(rf"\b{function} +([^\s;)]+)", each.code):
                    name = "*" if "$" in argument else argument.strip("\"'")
                    paths |= self.tree.find(".", template.replace("$1", name))
        return {file for path in paths for file in self.tree.below(path)}
