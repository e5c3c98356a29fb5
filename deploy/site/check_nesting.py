"""check_nesting MANUAL SITE fails if a page of the site nests any word differently than CommonMark does."""

import re
import sys
from dataclasses import dataclass, field
from html.parser import HTMLParser
from itertools import zip_longest
from pathlib import Path

from commonmark_lists import COMMONMARK

CONTAINERS = {"ol": "numbered list", "ul": "list", "li": "item", "pre": "code", "table": "table", "blockquote": "quote"}
REMEDY = """Put a blank line before and after that block, and indent it exactly as far as the text of its list item.
Put code between fences, and keep lists out of quotes."""


@dataclass
class Word:
    text: str
    place: str
    line: int = field(compare=False)


class Outline(HTMLParser):
    """The words of some HTML, each with its place, such as "numbered list > item 2 > code"."""

    def __init__(self, html: str) -> None:
        super().__init__()
        self.words: list[Word] = []
        self.containers: list[str] = []
        self.next_items: list[int] = []  # for each open list
        self.line = 1
        self.feed(html)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        attributes = dict(attrs)
        self.line = int(attributes.get("data-line") or self.line)
        if tag in ("ol", "ul"):
            self.next_items.append(int(attributes.get("start") or 1))
        if tag == "li":
            self.containers.append(f"item {self.next_items[-1]}")
            self.next_items[-1] += 1
        elif tag in CONTAINERS:
            self.containers.append(CONTAINERS[tag])

    def handle_endtag(self, tag: str) -> None:
        if tag in ("ol", "ul"):
            self.next_items.pop()
        if tag in CONTAINERS:
            self.containers.pop()

    def handle_data(self, data: str) -> None:
        place = " > ".join(self.containers) or "the top level"
        self.words += [Word(text, place, self.line) for text in re.findall(r"\w+", data)]


def in_commonmark(page: Path) -> list[Word]:
    tokens = COMMONMARK.parse(page.read_text())
    for token in tokens:
        if token.map:
            token.attrSet("data-line", token.map[0] + 1)
    return Outline(COMMONMARK.renderer.render(tokens, COMMONMARK.options, {})).words


def on_site(site: Path, name: Path) -> list[Word]:
    directory = name.parent if name.name == "README.md" else name.with_suffix("")
    html = (site / directory / "index.html").read_text()
    article = html[html.index("<article"):html.index("</article>")]
    # The highlighter's spans can divide a word.
    return Outline(re.sub(r"</?span[^>]*>", "", article)).words


def main(manual: Path, site: Path) -> str | None:
    faults = []
    end = Word("", "the end of the page", 0)
    for page in sorted(manual.rglob("*.md")):
        name = page.relative_to(manual)
        for want, got in zip_longest(in_commonmark(page), on_site(site, name), fillvalue=end):
            if want != got:
                faults.append(f'{name}:{want.line}: CommonMark has "{want.text}" in {want.place}, '
                              f'but the site has "{got.text}" in {got.place}')
                break
    return "\n".join([*faults, REMEDY]) if faults else None


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]), Path(sys.argv[2])))
