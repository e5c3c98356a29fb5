"""An extension that makes Python-Markdown, the site's parser, nest lists as CommonMark does.

The pages are written for GitHub. There, an item's content is indented by the width of its marker, and a list may
directly follow a paragraph. Python-Markdown needs four spaces and a blank line, so this extension adds them.
"""

from markdown import Extension, Markdown
from markdown.preprocessors import Preprocessor
from markdown_it import MarkdownIt

COMMONMARK = MarkdownIt("commonmark").enable("table")


class Reindent(Preprocessor):
    def run(self, lines: list[str]) -> list[str]:
        lines = lines.copy()
        boundaries: set[int] = set()
        for token in COMMONMARK.parse("\n".join(lines)):
            start, end = token.map or (0, 0)
            if token.type == "list_item_open":
                marker = token.info + token.markup
                if lines[start].endswith(marker):  # Python-Markdown needs a space even in an empty item.
                    lines[start] += " "
                padding = " " * (4 - len(f"{marker} "))
                lines[start + 1:end] = [line and padding + line for line in lines[start + 1:end]]
            elif token.type == "paragraph_open" and not token.hidden:  # The paragraphs of a tight list are hidden.
                boundaries |= {start, end}

        for number in sorted(boundaries, reverse=True):
            if all(lines[number - 1:number + 1]):
                lines.insert(number, "")
        return lines


class CommonMarkLists(Extension):
    def extendMarkdown(self, md: Markdown) -> None:
        # This priority is above those of the preprocessors that take out the code blocks.
        md.preprocessors.register(Reindent(md), "commonmark_lists", 100)
