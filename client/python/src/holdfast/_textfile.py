"""Reads the small text files that hold credentials."""

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager

MAX_FILE = 1 << 20
_MAX_QUOTED_PATH = 255  # bytes; a longer value is more likely a key in base64
# A generated secret may stand in the quotes that "docker --env-file" keeps. A part of a longer name does not count.
_SECRET_OR_PEM = re.compile(r"(?<![\w-])hf_[\w-]{43}(?![\w-])|-----BEGIN", re.ASCII)


@contextmanager
def blame(variables: str) -> Iterator[None]:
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


def plain_text(data: bytes) -> bytes:
    """Undo what editors on Windows do to a text file: UTF-16, byte-order marks and CRLF."""
    # Without a byte-order mark, UTF-16 shows in the zero bytes of its first two ASCII characters.
    if re.match(rb"\xff\xfe|([\x01-\x7f]\0){2}", data):
        data = data.decode("utf-16-le").encode()
    elif re.match(rb"\xfe\xff|(\0[\x01-\x7f]){2}", data):
        data = data.decode("utf-16-be").encode()

    data = re.sub(rb"\r\n?", b"\n", data)
    return re.sub(rb"(?m)^\xef\xbb\xbf", b"", data)  # on any line, because files may have been concatenated
