"""Finds the files that Rust code is compiled from, and those that its tests open."""

import os
import re
from collections.abc import Iterable

from runner.tree import Tree, parents

VISIBILITY = r"(?:pub(?:\([^)]*\))? )?"
MODULE = re.compile(rf"^ *{VISIBILITY}mod (\w+);", re.MULTILINE)
TEST_MODULE = re.compile(rf'#\[cfg\(test\)\]\n(?:#\[path = "([^"]*)"\]\n)?{VISIBILITY}mod (\w+);')
# rustfmt ends such a module with a brace in the first column.
INLINE_TEST_MODULE = re.compile(rf"\n#\[cfg\(test\)\]\n{VISIBILITY}mod \w+ \{{\n.*?\n\}}", re.DOTALL)
# Of `include_str!(concat!("folder/", $name))`, this finds the folder.
EMBEDDED = re.compile(r'(?:include(?:_str|_bytes)?!\s*\(|#\[path\s*=)(?:\s|concat!\(|env!\("\w+"\),)*"([^"]*)"')
# A page that is included as documentation cannot change the program.
INCLUDED_DOCS = re.compile(r"#!?\[doc = include_str!\(.*\)\]")
PATH_LITERAL = re.compile(r'"((?:[\w.{}/-]*[./][\w.{}/-]*))"')
FIELD = re.compile(r"\{\w*\}")


def module_files(tree: Tree, file: str, name: str) -> set[str]:
    """Returns the files of a module that a file declares, with those of its submodules."""
    paths = (os.path.join(os.path.dirname(file), name), os.path.join(file.removesuffix(".rs"), name))
    return {found for path in paths for found in tree.below(path) | tree.below(f"{path}.rs")}


def test_modules(tree: Tree, files: Iterable[str]) -> set[str]:
    """Returns the Rust files of the modules that these files declare only for tests."""
    found: set[str] = set()
    for file in files:
        folder, name = os.path.split(file)
        own_folder = folder if name in ("lib.rs", "main.rs", "mod.rs") else file.removesuffix(".rs")
        for path, module in TEST_MODULE.findall(tree.text(file)):
            if path:
                found |= tree.find(folder, path)
            else:
                found |= tree.below(f"{own_folder}/{module}") | tree.below(f"{own_folder}/{module}.rs")
    return rust_files(found)


def rust_files(files: Iterable[str]) -> set[str]:
    return {file for file in files if file.endswith(".rs")}


def embedded_files(tree: Tree, package: str, file: str, code: str) -> set[str]:
    files: set[str] = set()
    for path in EMBEDDED.findall(code):
        # A path that starts with a slash follows the package's folder, which comes from CARGO_MANIFEST_DIR.
        found = tree.find(package if path.startswith("/") else parents(file)[0], path)
        # The path is put together in a way that is not understood, so it may be any file of the package.
        found = found or {package}
        below = {file for path in found for file in tree.below(path)}
        files |= {each for each in below if each in found or not each.endswith(".md") or os.path.basename(each) in code}
    return files


def opened_files(tree: Tree, package: str, code: str) -> set[str]:
    """Returns the files that string literals name, as seen from the package's folder or from the repository's top."""
    paths: set[str] = set()
    for literal in set(PATH_LITERAL.findall(EMBEDDED.sub("", code))):
        path = FIELD.sub("*", literal).removeprefix("*/").strip("/")
        if re.match(r"[./]*\w", path):
            paths |= tree.find(package, path)
        if re.match(r"\w[^*/]*/[^*/]", path):
            paths |= tree.find(".", path)
    return {file for path in paths for file in tree.below(path) if file == path or not file.endswith(".md")}


def first_files(tree: Tree, root: str) -> set[str]:
    """Returns the first file of a target, with its folder if the target has that for itself."""
    folder, name = os.path.split(root)
    return rust_files(tree.below(folder)) if name in ("lib.rs", "main.rs") else {root} & tree.files


def program_files(tree: Tree, package: str, root: str) -> set[str]:
    """Returns what a library, program or example is compiled from. `root` is its first file."""
    new = first_files(tree, root)
    for name in MODULE.findall(tree.text(root)):
        new |= rust_files(module_files(tree, root, name))
    new -= test_modules(tree, new)

    files: set[str] = set()
    while new:
        files |= new
        for file in rust_files(new):
            code = TEST_MODULE.sub("", INLINE_TEST_MODULE.sub("", tree.text(file)))
            code = INCLUDED_DOCS.sub("", code)
            if "include" in code or "#[path" in code:
                new |= embedded_files(tree, package, file, code)
        new -= files
    return files


def running_files(tree: Tree, package: str, root: str) -> set[str]:
    """Returns what a test, benchmark or build script is compiled from, and the files that it names."""
    new = first_files(tree, root)
    compiled: set[str] = set()
    opened: set[str] = set()
    while new:
        compiled |= new
        for file in rust_files(new):
            code = tree.text(file)
            new |= embedded_files(tree, package, file, code)
            new.update(*(module_files(tree, file, name) for name in MODULE.findall(code)))
            opened |= opened_files(tree, package, code)
            # A module that packages share finds its data beside itself.
            if file != root and not file.startswith(f"{package}/"):
                opened |= {each for each in tree.below(parents(file)[0]) if not each.endswith(".md")}
        new -= compiled
    return compiled | opened
