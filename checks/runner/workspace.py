"""The sources of Cargo's packages: their files, their settings, their part of Cargo.lock, and the toolchain."""

import json
import os
import re
import tomllib
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from runner import rust
from runner.tree import Digests, Tree, digest, output_of

TOOLCHAIN_FILES = ("rust-toolchain.toml", ".cargo/config.toml")
TOOLCHAIN_VARIABLES = ("RUSTFLAGS", "CARGO_ENCODED_RUSTFLAGS", "CARGO_BUILD_RUSTFLAGS", "CARGO_PROFILE_")
LICENCE = re.compile(r"licen[cs]e[^/]*$", re.IGNORECASE)
TEST_KINDS = {"test", "bench", "example"}


@dataclass(frozen=True)
class Target:
    name: str
    kind: str
    # Its first source file.
    root: str


@dataclass(frozen=True)
class Dependency:
    package: str
    # The name under which features refer to it.
    alias: str
    requirement: str
    features: tuple[str, ...]
    is_optional: bool
    is_for_tests: bool


@dataclass(frozen=True)
class Package:
    name: str
    folder: str
    is_default: bool
    targets: list[Target]
    dependencies: list[Dependency]
    features: dict[str, list[str]]


def read_target(tree: Tree, entry: dict[str, Any]) -> Target:
    return Target(entry["name"], entry["kind"][0], tree.relative(entry["src_path"]))


def read_dependency(entry: dict[str, Any]) -> Dependency:
    return Dependency(
        package=entry["name"],
        alias=entry["rename"] or entry["name"],
        requirement=entry["req"],
        features=(*entry["features"], *(["default"] if entry["uses_default_features"] else [])),
        is_optional=entry["optional"],
        is_for_tests=entry["kind"] == "dev",
    )


def read_packages(tree: Tree) -> dict[str, Package] | None:
    """Asks Cargo, which neither builds nor downloads for this. Returns nothing if Cargo is missing or fails."""
    output = output_of(tree.root, "cargo", "metadata", "--no-deps", "--offline", "--format-version=1")
    if output is None:
        return None
    metadata = json.loads(output)
    return {
        entry["name"]: Package(
            name=entry["name"],
            folder=tree.relative(os.path.dirname(entry["manifest_path"])),
            is_default=entry["id"] in metadata["workspace_default_members"],
            targets=[read_target(tree, each) for each in entry["targets"]],
            dependencies=[read_dependency(each) for each in entry["dependencies"]],
            features=entry["features"],
        )
        for entry in metadata["packages"]
    }


def toolchain(tree: Tree) -> Digests:
    variables = sorted(item for item in os.environ.items() if item[0].startswith(TOOLCHAIN_VARIABLES))
    return {
        **tree.digests(TOOLCHAIN_FILES),
        "the compiler": digest(output_of(tree.root, "rustc", "--version", "--verbose") or ""),
        "the compiler's variables": digest(repr(variables)),
    }


class Workspace:
    def __init__(self, tree: Tree, packages: dict[str, Package]) -> None:
        self.tree = tree
        self.packages = packages
        self._libraries: dict[str, Digests] = {}

        self._locked: dict[str, list[dict[str, Any]]] = defaultdict(list)
        if "Cargo.lock" in tree.files:
            for entry in tomllib.loads(tree.text("Cargo.lock"))["package"]:
                self._locked[entry["name"]].append(entry)

    def settings(self) -> Digests:
        """Returns the workspace's profiles and other settings. Its lists matter only through the packages they name."""
        manifest = tomllib.loads(self.tree.text("Cargo.toml"))
        for key in ("members", "default-members", "dependencies"):
            manifest["workspace"].pop(key, None)
        return {"the settings in Cargo.toml": digest(repr(manifest))}

    def features(self) -> Digests:
        """Returns what decides the features in a build of the whole workspace, where each package can turn some on."""
        wishes = [(package.dependencies, package.features) for package in self.packages.values()]
        return {"the features of the workspace": digest(repr(wishes))}

    def programs(self, names: Iterable[str], *, all_features: bool) -> Digests:
        """Returns the sources of these packages' libraries and programs."""
        sources: Digests = {}
        for name in self._linked(names, all_features):
            sources |= self._library(self.packages[name])
        return sources

    def example(self, name: str, example: str) -> Digests:
        package = self.packages[name]
        sources = self._with_test_dependencies(package)
        for target in package.targets:
            if (target.kind, target.name) == ("example", example):
                sources |= self.tree.digests(rust.program_files(self.tree, package.folder, target.root))
        return sources

    def tests(self, path: str) -> Digests:
        """Returns the sources and data of the targets whose first file starts with a path, built as tests."""
        sources: Digests = {}
        for package in self.packages.values():
            roots = [target.root for target in package.targets if target.root.startswith(path)]
            if roots:
                files = self._data(package)
                files.update(*(rust.running_files(self.tree, package.folder, root) for root in roots))
                sources |= self._with_test_dependencies(package) | self.tree.digests(files)
        return sources

    def _data(self, package: Package) -> set[str]:
        """Tests run in their package's folder, and can open its files without spelling their names."""
        files = {file for file in self.tree.below(package.folder) if not file.endswith((".rs", ".md"))}
        for other in self.packages.values():
            if other.folder.startswith(f"{package.folder}/"):
                files -= self.tree.below(other.folder)
        return files

    def _with_test_dependencies(self, package: Package) -> Digests:
        names = {dependency.package for dependency in package.dependencies}
        members = {package.name} | (names & self.packages.keys())
        sources = self.programs(members, all_features=True) | self._outside_crates(package, names)
        return sources | {f"the test dependencies of {package.name}": digest(repr(package.dependencies))}

    def _linked(self, names: Iterable[str], all_features: bool) -> set[str]:
        """Returns these packages and those of the workspace that they link."""
        enabled: set[tuple[str, str]] = set()

        def enable(name: str, feature: str) -> None:
            if name not in self.packages or (name, feature) in enabled:
                return
            enabled.add((name, feature))
            package = self.packages[name]
            dependencies = [each for each in package.dependencies if not each.is_for_tests]

            wanted = [(each, "") for each in dependencies if all_features or not each.is_optional]
            for entry in package.features.get(feature, []):
                alias, _, inner_feature = entry.removeprefix("dep:").partition("/")
                wanted += [(each, inner_feature) for each in dependencies if each.alias == alias.removesuffix("?")]
                enable(name, alias)
            for dependency, inner_feature in wanted:
                for each in (inner_feature, *dependency.features):
                    enable(dependency.package, each)

        for name in names:
            enable(name, "default")
        return {name for name, _ in enabled}

    def _library(self, package: Package) -> Digests:
        """Returns the sources of one package, without its tests and without other packages of the workspace."""
        if package.name not in self._libraries:
            # packaging/notices.sh copies the licences into Debian packages and images.
            files = {f"{package.folder}/Cargo.toml", *filter(LICENCE.search, self._data(package))}
            for target in package.targets:
                if target.kind == "custom-build":
                    files |= rust.running_files(self.tree, package.folder, target.root)
                elif target.kind not in TEST_KINDS:
                    files |= rust.program_files(self.tree, package.folder, target.root)

            dependencies = [each for each in package.dependencies if not each.is_for_tests]
            self._libraries[package.name] = {
                **self.tree.digests(files),
                **self._outside_crates(package, {each.package for each in dependencies}),
                f"the dependencies of {package.name}": digest(repr(dependencies)),
            }
        return self._libraries[package.name]

    def _outside_crates(self, package: Package, names: set[str]) -> Digests:
        """Returns the entries of Cargo.lock for these dependencies of a package, and for all that they depend on."""
        references = [each for entry in self._locked[package.name] for each in entry.get("dependencies", [])]
        pending = [each for each in references if each.split()[0] in names - self.packages.keys()]
        crates: Digests = {}
        while pending:
            # A reference has a version only if the file has several of that crate.
            name, *version = pending.pop().split()[:2]
            for entry in self._locked[name]:
                key = f"{name} {entry['version']} in Cargo.lock"
                if version in ([], [entry["version"]]) and key not in crates:
                    crates[key] = digest(f"{entry.get('source')} {entry.get('checksum')}")
                    pending += entry.get("dependencies", [])
        return crates
