"""Reads the small text files that hold credentials."""

import re
from collections.abc import Iterator
from contextlib import contextmanager

MAX_FILE = 1 << 20


@contextmanager
def blame(variables: str) -> Iterator[None]:
    """Turn a failure of the block into a ValueError that names the environment variables at fault."""
    try:
        yield
    except (OSError, ValueError) as error:
        raise ValueError(f"{variables}: {error}") from None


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
