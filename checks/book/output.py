"""Compares what commands have printed with what the book shows."""

import re

from book.page import Mark

WILDCARD = "..."
COLOUR = re.compile(r"\x1b\[[0-9;]*[A-Za-z]")
DATE = re.compile(r"\d{4}-\d\d-\d\d")
TIME_OF_DAY = re.compile(r"(?<![\d.:])\d\d:\d\d(:\d\d(\.\d+)?)?(?![\d:])")
NUMBER = re.compile(r"\d+([.,]\d+)*")


def matches(shown: str, printed: str, marks: set[Mark]) -> bool:
    shown_lines = comparable_lines(shown, marks)
    printed_lines = comparable_lines(printed, marks)
    if Mark.ANY_ORDER in marks:
        return matches_in_any_order(shown_lines, printed_lines)

    pattern = "".join(r"(.*\n)*?" if line == WILDCARD else line_pattern(line) + "\n" for line in shown_lines)
    return bool(re.fullmatch(pattern, "".join(f"{line}\n" for line in printed_lines)))


def matches_in_any_order(shown: list[str], printed: list[str]) -> bool:
    unmatched = list(printed)
    # A line with a wildcard could take the only match of a line without one.
    for line in sorted((line for line in shown if line != WILDCARD), key=lambda line: WILDCARD in line):
        match = next((other for other in unmatched if re.fullmatch(line_pattern(line), other)), None)
        if match is None:
            return False
        unmatched.remove(match)
    return not unmatched or WILDCARD in shown


def line_pattern(line: str) -> str:
    return ".*".join(re.escape(part.strip()) for part in line.split(WILDCARD))


def comparable_lines(text: str, marks: set[Mark]) -> list[str]:
    """Leaves out what differs from run to run, which includes the widths of columns."""
    text = COLOUR.sub("", text)
    text = DATE.sub("DATE", text)
    text = TIME_OF_DAY.sub("TIME", text)
    if Mark.NUMBERS_VARY in marks:
        text = NUMBER.sub("N", text)
    return [" ".join(line.split()) for line in text.splitlines() if line.strip()]
