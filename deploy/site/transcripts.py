"""Formats the blocks of type console and text, which hold output, and commands behind the prompt "$ "."""

import os
import re
import subprocess
from collections.abc import Iterator
from html import escape

from pygments import highlight
from pygments.formatters import HtmlFormatter
from pygments.lexers import BashLexer
from pymdownx.superfences import SuperFencesException  # type: ignore[import-untyped]

PROMPT = "$ "
COLUMN_GAP = re.compile(r"\S  +\S")


def is_complete(command: str) -> bool:
    """Asks bash, which runs nothing under -n. It complains of an open quote, loop, pipeline or here-document."""
    env = {"PATH": os.environ["PATH"]}  # bash would also complain of a locale that is not installed
    complaint = subprocess.run(["bash", "-n"], input=command, env=env, capture_output=True, text=True).stderr
    return not complaint and not command.endswith("\\\n")


def split(source: str) -> Iterator[tuple[str, str]]:
    """Yields each command with its output. The first command is empty, and its output is what precedes any prompt."""
    command = output = ""
    for line in f"{source}\n".splitlines(keepends=True):
        if command and not output and not is_complete(command):
            command += line
        elif line.startswith(PROMPT):
            yield command, output
            command = line.removeprefix(PROMPT)
            output = ""
        else:
            output += line
    if command and not output and not is_complete(command):
        raise SuperFencesException(f"bash finds no end of this command; correct its syntax:\n{command}")
    yield command, output


def format_block(source: str, *args: object, **kwargs: object) -> str:
    html = commands = ""
    for command, output in split(source):
        if command:
            commands += command
            html += f'<span class="gp">{PROMPT}</span>' + highlight(command, BashLexer(), HtmlFormatter(nowrap=True))
        classes = "go" if command else ""
        if COLUMN_GAP.search(output):
            classes += " columns"
        html += f'<span class="{classes}">{escape(output)}</span>'

    # The theme's copy button prefers data-copy to the text of the block.
    copy = f' data-copy="{escape(commands)}"' if commands else ""
    return f'<div class="language-text highlight"><pre><code{copy}>{html}</code></pre></div>'
