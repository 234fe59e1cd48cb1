#!/usr/bin/env python3
"""Draws the charts of docs/performance.md from that page's own tables. It needs `pip install matplotlib==3.11.2`.

Each image in figures/ is drawn from the table that follows it. The table's columns are the programs, with ours first.
Each row becomes a group of bars with a scale of its own. A cell is empty, or a number with the unit of its row.
The same page and the same matplotlib give the same bytes.
"""

import re
import sys
from dataclasses import dataclass
from pathlib import Path

import matplotlib  # type: ignore[import-not-found]
from matplotlib.figure import Figure  # type: ignore[import-not-found]

PAGE = Path(__file__).resolve().parents[1] / "docs/performance.md"
CHART = re.compile(r"^!\[[^\]]*\]\((figures/[^)]+)\)\n+((?:\|.*\n)*)", re.MULTILINE)
QUANTITY = re.compile(r"(\d[\d,]*(?:\.\d+)?)(?: (\S+))?")

OURS, THEIRS, TEXT, NOTE = "#1f6fb5", "#a3abb5", "#1b1f24", "#57606a"
STYLE = {
    "font.family": "sans-serif",
    "font.sans-serif": ["DejaVu Sans", "Verdana", "Arial"],
    "font.size": 12,
    "text.color": TEXT,
    # Text stays text, so that a changed number is a small diff.
    "svg.fonttype": "none",
    # The ids in a file are random without a salt.
    "svg.hashsalt": "hearsay",
}

# Lengths in inches. On a screen of 390 pixels, this width leaves the text about 12 pixels high.
WIDTH = 5.0
MARGIN = 0.15
LINE = 0.27
GAP = 0.14
BAR_HEIGHT = 0.19
NAME_WIDTH = 1.4
LABEL_WIDTH = 1.1
LABEL_GAP = 0.06


@dataclass(frozen=True)
class Bar:
    program: str
    is_ours: bool
    value: float
    unit: str | None
    label: str


@dataclass(frozen=True)
class Group:
    title: str
    bars: list[Bar]


def cells(row: str) -> list[str]:
    return [cell.strip().replace("`", "") for cell in row.split("|")[1:-1]]


def read_group(programs: list[str], row: str) -> Group:
    title, *labels = cells(row)
    if len(labels) != len(programs):
        raise ValueError(f"the row '{title}' needs {len(programs)} cells after its title")

    bars = []
    for column, (program, label) in enumerate(zip(programs, labels, strict=True)):
        if quantity := QUANTITY.fullmatch(label):
            bars.append(Bar(program, column == 0, float(quantity[1].replace(",", "")), quantity[2], label))
        elif label:
            raise ValueError(f"'{label}' in the row '{title}' is not a number with a unit, such as '1,110 ms'")

    if len({bar.unit for bar in bars}) != 1 or not any(bar.value for bar in bars):
        raise ValueError(f"the row '{title}' needs numbers of one unit, which are not all zero")
    return Group(title[:1].upper() + title[1:], bars)


def read_table(table: str) -> tuple[str, list[Group]]:
    """Returns the table's first heading, which says what its rows have in common, and the rows."""
    if table.count("\n") < 3:
        raise ValueError("no table with a row follows the image")
    header, _, *rows = table.splitlines()
    subject, *programs = cells(header)
    return subject, [read_group(programs, row) for row in rows]


def draw(subject: str, groups: list[Group], path: Path) -> None:
    height = 2 * MARGIN + LINE + sum((1 + len(group.bars)) * LINE + GAP for group in groups)
    figure = Figure(figsize=(WIDTH, height))
    # The coordinates are inches from the top left corner.
    axes = figure.add_axes((0, 0, 1, 1), xlim=(0, WIDTH), ylim=(height, 0))
    axes.set_axis_off()

    left = MARGIN + NAME_WIDTH
    longest = WIDTH - MARGIN - LABEL_WIDTH - left
    y = MARGIN + LINE / 2
    for group in groups:
        axes.text(MARGIN, y, group.title, va="center", weight="bold", size=11.5)
        largest = max(bar.value for bar in group.bars)
        for bar in group.bars:
            y += LINE
            length = longest * bar.value / largest
            axes.text(MARGIN, y, bar.program, va="center")
            axes.barh(y, length, BAR_HEIGHT, left, color=OURS if bar.is_ours else THEIRS)
            axes.text(left + length + LABEL_GAP, y, bar.label, va="center")
        y += LINE + GAP

    note = "Each group has its own scale."
    axes.text(MARGIN, y, f"{subject}. {note}" if subject else note, va="center", color=NOTE, size=10.5)
    # The white background keeps a chart legible on a dark page.
    figure.savefig(path, facecolor="white", metadata={"Date": None, "Creator": None})


def main() -> None:
    matplotlib.rcdefaults()
    matplotlib.rcParams.update(STYLE)
    for name, table in CHART.findall(PAGE.read_text(encoding="utf-8")):
        try:
            subject, groups = read_table(table)
        except ValueError as error:
            sys.exit(f"{PAGE}: cannot draw {name}: {error}")
        draw(subject, groups, PAGE.parent / name)
        print(PAGE.parent / name)


if __name__ == "__main__":
    main()
