#!/usr/bin/env -S python3 -B
"""Each page of the built book fits a phone and a desktop, and its search finds the pages of common tasks."""
# Usage: browser.py [FOLDER FOR SCREENSHOTS]
# needs: conda:mdbook apt:chromedriver=chromium-driver
# reads: docs docs/*.md docs/*/*.md docs/dev/design/*.md
# minutes: 3

import sys
import urllib.parse
from pathlib import Path

from lib.browser import NARROW, WIDE, Browser
from lib.harness import Scene, expect, run, run_checks

REPOSITORY = Path(__file__).resolve().parents[2]
SCREENSHOTS = Path(sys.argv[1]) if len(sys.argv) > 1 else None

# The page must be among the first results.
RESULTS_READ = 5
SEARCHES = {
    "compare protocols": "lab/compare",
    "partition fault": "lab/faults",
    "embed": "library/tutorial",
    "replace key": "library/keys",
    "patch database": "control/maintenance",
    "restore server": "control/backups",
    "thermostat heater": "home/heating",
}

# mdBook scrolls what is too wide inside `.content`, and not the document.
OVERFLOW = "const it = document.querySelector('.content'); return it.scrollWidth - it.clientWidth"


def build(scene: Scene) -> Path:
    book = scene.folder / "book"
    run("mdbook", "build", REPOSITORY / "docs", "--dest-dir", book)
    return book


def pages(scene: Scene) -> None:
    """No page is wider than its window."""
    book = build(scene)
    browser = Browser(scene, screenshots=SCREENSHOTS)
    for width in (WIDE, NARROW):
        browser.resize(width)
        for page in sorted(book.glob("**/*.html")):
            if page.stem not in ("404", "print", "toc"):
                name = page.relative_to(book).with_suffix("").as_posix().replace("/", "-")
                browser.open(page.as_uri())
                browser.look(name)
                expect(browser.run(OVERFLOW) == 0, f"{name} is too wide for {width} px")


def search(scene: Scene) -> None:
    """The words of a task lead to its page."""
    book = build(scene)
    browser = Browser(scene, screenshots=SCREENSHOTS)
    browser.resize(NARROW)
    for words, page in SEARCHES.items():
        browser.open(f"{(book / 'index.html').as_uri()}?search={urllib.parse.quote(words)}")
        browser.see("for '", "#mdbook-searchresults-header")
        links = browser.run("return [...document.querySelectorAll('#mdbook-searchresults a')].map(it => it.href)")
        first = [link.removeprefix(book.as_uri()) for link in links[:RESULTS_READ]]
        expect(any(link.startswith(f"/{page}.html") for link in first), f"'{words}' finds {first}, but not {page}")
    browser.look("search")


run_checks(REPOSITORY, [pages, search])
