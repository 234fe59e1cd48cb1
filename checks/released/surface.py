#!/usr/bin/env python3
"""Prints the commands, flags and variables of some programs, and all routes and gRPC methods.

Run it in the root of the release's checkout: checks/released/surface.py PROGRAM...
"""

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path


def commands(program: Path, words: list[str]) -> Iterator[str]:
    text = subprocess.check_output([program, *words, "-h"], text=True)
    name = " ".join([program.name, *words])
    yield name
    for flag in re.findall(r"(?m)^ {2,6}(?:-\w, )?(--[\w-]+)", text):
        yield f"{name} {flag}"
    for variable in re.findall(r"\[env:\s+(\w+)", text):
        yield f"env {program.name} {variable}"
    for title, body in re.findall(r"(?m)^(\S.*):\n((?:  .*\n)+)", text):
        if not title.startswith(("Example", "Usage")):
            for word in re.findall(r"(?m)^  (?!help )([a-z][\w-]*)  ", body):
                yield from commands(program, [*words, word])


def routes() -> Iterator[str]:
    for file in Path().glob("*/proto/*.proto"):
        for method in re.findall(r"(?m)^ *rpc (\w+)", file.read_text()):
            yield f"rpc {file.parts[0]} {method}"
    for file in [*Path().glob("*/src/**/openapi.json"), *Path().glob("control/*/src/**/openapi.json")]:
        for path, methods in json.loads(file.read_text())["paths"].items():
            for method in methods.keys() - {"parameters"}:
                yield f"route {file.parts[file.parts.index('src') - 1]} {method.upper()} {path}"


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    lines = {line for program in sys.argv[1:] for line in commands(Path(program).absolute(), [])}
    print("\n".join(sorted(lines | set(routes()))))
