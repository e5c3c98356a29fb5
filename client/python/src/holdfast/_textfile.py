"""Reads the small text files that hold credentials."""

import os
import re
from collections.abc import Generator
from contextlib import contextmanager

MAX_FILE = 1 << 20
_MAX_QUOTED_PATH = 255  # bytes; a longer value is more likely a key in base64
# A generated secret may stand in the quotes that "docker --env-file" keeps. A part of a longer name does not count.
_SECRET_OR_PEM = re.compile(r"(?<![\w-])hf_[\w-]{43}(?![\w-])|-----BEGIN", re.ASCII)


@contextmanager
def blame(variables: str) -> Generator[None]:
    """Turn a failure of the block into a ValueError that names the environment variables at fault."""
    try:
        yield
    except (OSError, ValueError) as error:
        raise ValueError(f"{variables}: {error}") from None


def absolute_path(value: str) -> str:
    """Return a path that errors may quote. Refuse a value that may be a secret, unless a file has that name."""
    path = os.path.abspath(os.path.expanduser(value))
    may_be_secret = len(value.encode(errors="replace")) > _MAX_QUOTED_PATH or _SECRET_OR_PEM.search(value)
    if may_be_secret and not os.path.exists(path):
        raise ValueError("cannot open the file (name omitted, because it may be a secret); "
                         "give the path of a file, not its contents")
    return path


def read_file(path: str) -> bytes:
    with open(path, "rb") as file:
        data = file.read(MAX_FILE + 1)
    if len(data) > MAX_FILE:
        raise ValueError(f"{path} is larger than {MAX_FILE} bytes; check the path")
    return data


def read_text(path: str, if_binary: str = "is not UTF-8 text; save it as UTF-8") -> bytes:
    """Return the UTF-8 of a text file, with LF and without byte-order marks."""
    try:
        text = read_file(path).decode()
    except UnicodeDecodeError:
        raise ValueError(f"{path} {if_binary}") from None
    if "\0" in text:  # UTF-16 without a byte-order mark passes for UTF-8
        raise ValueError(f"{path} {if_binary}")

    text = re.sub(r"\r\n?", "\n", text)
    return re.sub(r"(?m)^\ufeff", "", text).encode()  # on any line, because files may have been concatenated
