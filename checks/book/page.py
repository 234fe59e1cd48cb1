"""Reads the examples of a page of the book. docs/dev/writing.md describes their form and their marks."""

import enum
import re
from dataclasses import dataclass, field
from pathlib import Path

from lib.harness import Failure

# What precedes a block, its indentation, its language and its text.
BLOCK = re.compile(r"(.*?)^( *)```(\S*)[^\n]*\n(.*?)^\2```$", re.MULTILINE | re.DOTALL)
COMMENT = re.compile(r"<!--\s*(.*?)\s*-->", re.DOTALL)
FILE_NAME = re.compile(r"\bas\s+`([^`\s]+)`:$")
EXEMPTION = re.compile(r"(page )?((?:not run|run by): .+)", re.DOTALL)
CHECKS = Path(__file__).resolve().parents[1]


class Mark(enum.Enum):
    NUMBERS_VARY = "numbers vary"
    ANY_ORDER = "any order"
    FAILS = "fails"
    RETRY = "retry"


@dataclass
class SavedFile:
    name: str
    text: str


@dataclass
class Commands:
    line: int
    text: str
    marks: set[Mark] = field(default_factory=set)
    output: str | None = None
    # Why the block does not run here, if it does not.
    exemption: str | None = None


def read(page: Path) -> list[SavedFile | Commands]:
    """Returns the files and commands of a page, in their order."""
    markdown = page.read_text()
    steps: list[SavedFile | Commands] = []
    page_exemption = None
    previous: SavedFile | Commands | None = None

    for block in BLOCK.finditer(markdown):
        before, indentation, language, text = block.groups()
        line = markdown.count("\n", 0, block.start(2)) + 1
        text = re.sub(f"^{indentation}", "", text, flags=re.MULTILINE)
        prose = COMMENT.sub("", before).strip()
        if not language:
            raise Failure(f"{page}:{line}: the block has no language; output is `text`")

        commands = Commands(line, text, exemption=page_exemption)
        for comment in COMMENT.findall(before):
            if exemption := EXEMPTION.fullmatch(comment):
                commands.exemption = verified(exemption[2], f"{page}:{line}")
                if exemption[1]:
                    page_exemption = commands.exemption
            elif comment in [mark.value for mark in Mark]:
                commands.marks.add(Mark(comment))
            else:
                raise Failure(f"{page}:{line}: '{comment}' is no mark; docs/dev/writing.md lists them")

        step: SavedFile | Commands | None = None
        if name := FILE_NAME.search(prose):
            step = None if commands.exemption else SavedFile(name[1], text)
        elif language == "sh":
            step = commands
        elif language == "text" and not prose and isinstance(previous, Commands):
            previous.output = text
            previous.marks |= commands.marks

        if step:
            steps.append(step)
        previous = step
    return steps


def verified(exemption: str, place: str) -> str:
    """Refuses an exemption that names a check which does not exist."""
    kind, _, check = exemption.partition(": ")
    if kind == "run by" and not any(CHECKS.glob(f"{check}.*")):
        raise Failure(f"{place}: there is no check '{check}'; `.ci/long --list` shows them")
    return exemption
