"""Decides what the result of a check depends on. Where that is not known, it depends on every file."""

import os
import re
from fnmatch import filter as matching
from functools import cached_property
from pathlib import Path

from runner.catalogue import Check, UsageError
from runner.scripts import Scripts
from runner.tree import Digests, Tree, digest, output_of
from runner.workspace import Workspace, read_packages, toolchain

START = "checks/lib/start"
BUILD = "checks/lib/build"
# They start a check and judge it. The runner's other files only decide whether it runs.
RUNNER = [f"checks/runner/{name}.py" for name in ("catalogue", "labels", "main", "process")]
# The variables that make tests do less.
TEST_VARIABLES = ("HEARSAY_TEST_SIZE", "PROPTEST_CASES")

CARGO_CALL = re.compile(r"\bcargo [a-z]")
CARGO_TEST_CALL = re.compile(r"\bcargo test(?: --[\w-]+)* -p ([\w-]+) --test ([\w-]+) -- ")
CARGO_ITEM = re.compile(r"package:|tests:|manifests$|uncommitted$")
RUN_TESTS_CALL = re.compile(r"\brun_tests (\S+)")


class Inputs:
    """The inputs of checks, at the time when this object first reads each file."""

    def __init__(self, repository: Path) -> None:
        self.tree = Tree(repository)
        self.scripts = Scripts(self.tree)
        self._programs: dict[str, Digests] = {}
        self._items: dict[str, Digests] = {}

    def of(self, check: Check) -> Digests:
        script = self.tree.relative(check.path.parent.resolve() / check.path.name)
        # The check itself counts even if git ignores it.
        self.tree.files.add(script)
        own_files = self.scripts.used_by([script])
        inputs = self.tree.digests([*own_files, *self.scripts.used_by([START]), *RUNNER])
        inputs["the tests' variables"] = digest(repr([os.environ.get(name) for name in TEST_VARIABLES]))

        code = self._own_code(check, own_files)
        if CARGO_CALL.search(code) and not any(CARGO_ITEM.match(item) for item in check.reads):
            inputs |= self._built_by_cargo(check, code)
        for program in check.programs:
            inputs |= self.tree.digests([BUILD])
            inputs |= self._used_tests(check, code) if program == "tests" else self._program(program)
        for item in check.reads:
            inputs |= self._uncommitted(inputs) if item == "uncommitted" else self._declared(check, item)
        return inputs

    def _own_code(self, check: Check, files: set[str]) -> str:
        """Returns the code that may run Cargo or tests on the check's behalf.

        checks/lib only offers functions for that. The scripts of the products build what the check lists as programs.
        """
        folders = ("checks/", "benches/") if check.programs else ("",)
        own = (file for file in files if file.startswith(folders) and not file.startswith("checks/lib/"))
        return "\n".join(self.scripts.mentions(file).code for file in own)

    @cached_property
    def _workspace(self) -> Workspace | None:
        packages = read_packages(self.tree)
        return Workspace(self.tree, packages) if packages else None

    @cached_property
    def _toolchain(self) -> Digests:
        return toolchain(self.tree) | (self._workspace.settings() if self._workspace else {})

    @cached_property
    def _everything(self) -> Digests:
        return self.tree.digests(self.tree.files) | self._toolchain

    def _built_by_cargo(self, check: Check, code: str) -> Digests:
        """Of a check's own calls of Cargo, only `cargo test -p PACKAGE --test NAME -- …` is understood."""
        calls = CARGO_TEST_CALL.findall(code)
        if len(calls) != len(CARGO_CALL.findall(code)) or not self._workspace:
            return self._everything

        sources: Digests = {}
        for package in self._workspace.packages.values():
            for target in package.targets:
                if target.kind == "test" and (package.name, target.name) in calls:
                    sources |= self._declared(check, f"tests:{target.root}")
        return sources or self._everything

    def _program(self, program: str) -> Digests:
        if program not in self._programs:
            self._programs[program] = self._find_program(program)
        return self._programs[program]

    def _find_program(self, program: str) -> Digests:
        """Follows what checks/lib/build does for each program."""
        if program == "releases":
            return self.tree.digests(self.scripts.used_by(["checks/upgrade/build.sh"]) - {"Cargo.toml"})
        if not (workspace := self._workspace):
            return self._everything

        defaults = [package.name for package in workspace.packages.values() if package.is_default]
        packages = {"hearsay": ["hearsay-cli"], "hearsay-home": ["hearsay-home"], "lab": defaults}
        if program in packages:
            sources = workspace.programs(packages[program], all_features=False)
        else:
            sources = workspace.example("gossip-node", "cache") if program == "cache" else {}
        return sources | self._toolchain if sources else self._everything

    def _used_tests(self, check: Check, code: str) -> Digests:
        """Returns the part of the tests' build that a check uses: by `run_tests PATH`, `$1/PROGRAM` or `reads`."""
        if not (workspace := self._workspace):
            return self._everything

        paths = RUN_TESTS_CALL.findall(code)
        items = [f"tests:{path}" for path in paths] + [item for item in check.reads if item.startswith("package:")]
        for package in workspace.packages.values():
            programs = (target.name for target in package.targets if target.kind == "bin")
            if any(re.search(rf"""\$\w+"?/{program}(?![\w/-])""", code) for program in programs):
                items.append(f"package:{package.name}")
        if not items or not all(re.fullmatch(r"[\w/.-]+", path) for path in paths):
            return self._everything

        sources = workspace.features()
        for item in items:
            sources |= self._declared(check, item)
        return sources

    def _declared(self, check: Check, item: str) -> Digests:
        if item not in self._items:
            self._items[item] = self._find_declared(item)
        if not self._items[item]:
            raise UsageError(f"{check.path} reads '{item}', which does not exist; see checks/README.md")
        return self._items[item]

    def _find_declared(self, item: str) -> Digests:
        """Returns what an item of the field `reads` stands for."""
        if item == "manifests":
            manifests = (file for file in self.tree.files if file.endswith(("Cargo.toml", "Cargo.lock")))
            return self.tree.digests(manifests) | self._toolchain

        kind, _, name = item.rpartition(":")
        if not kind:
            paths = self.tree.find(".", item)
            in_folders = {file for path in paths for file in self.tree.below(path) if not file.endswith(".md")}
            return self.tree.digests(in_folders | self.scripts.used_by(paths))
        if not (workspace := self._workspace):
            return self._everything

        sources: Digests = {}
        if kind == "package":
            sources = workspace.programs(matching(workspace.packages, name), all_features=True)
        elif kind == "tests":
            sources = workspace.tests(name)
        return sources | self._toolchain if sources else {}

    def _uncommitted(self, inputs: Digests) -> Digests:
        """A check that builds the last commit must run again when changes of its inputs get committed."""
        changed = output_of(self.tree.root, "git", "diff", "-z", "--name-only", "HEAD") or ""
        files = inputs.keys() | {"Cargo.toml", "Cargo.lock"}
        return {"what is not committed": digest(repr(sorted(files.intersection(changed.split("\0")))))}
