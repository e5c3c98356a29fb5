"""An extension that keeps each flag on one line. Browsers break after any hyphen, and "-- once" is not "--once"."""

import re

from markdown import Extension, Markdown
from markdown.postprocessors import Postprocessor

FLAG_OUTSIDE_TAG = re.compile(r"(?<=[\s>\[])--?[a-zA-Z][\w-]*(?![^<]*>)")


class MarkFlags(Postprocessor):
    def run(self, text: str) -> str:
        return FLAG_OUTSIDE_TAG.sub(r'<span class="flag">\g<0></span>', text)


class WholeFlags(Extension):
    def extendMarkdown(self, md: Markdown) -> None:
        # This priority is below that of the postprocessor that puts the code blocks back.
        md.postprocessors.register(MarkFlags(md), "whole_flags", 0)
