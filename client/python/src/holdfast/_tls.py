"""TLS settings from files, which may change or become unusable (PROTOCOL.md, "last-valid-files")."""

import codecs
import os
import re
import ssl
import threading
from collections.abc import Callable, Generator
from contextlib import contextmanager, suppress
from typing import Any, NamedTuple

from ._runtime import process, real_lock
from ._textfile import blame, read_file, read_text

_CA = "HOLDFAST_TLS_CA"
_CERT = "HOLDFAST_TLS_CERT"
_KEY = "HOLDFAST_TLS_KEY"
_PEM_BEGIN = b"-----BEGIN "
_NOT_PEM = ('is not PEM text; save it as UTF-8 or, if it is DER, convert it with '
            '"openssl x509 -inform DER -in FILE -out COPY" (for a key, "openssl pkey")')

Texts = dict[str, bytes]  # the contents of files, by variable


class TLS(NamedTuple):
    """The settings for one connection."""

    context: ssl.SSLContext
    kept_files: str = ""  # says which files are unusable, if the context has their last valid version


class _Part:
    """Files that are only valid together: the CA file, or the certificate and its key."""

    def __init__(self, paths: dict[str, str], validate: Callable[[Texts], object]) -> None:
        self._paths = paths
        self._validate = validate
        self.last_valid: Texts = {}
        self.problem = ""  # set while the files are unusable

    def reload(self) -> None:
        """Read the files again. Raise ValueError only if they have never been valid."""
        try:
            self.last_valid = self._load()
            self.problem = ""
        except ValueError as error:
            if not self.last_valid:
                raise
            self.problem = f"using the last valid version of {' and '.join(self._paths.values())}: {error}"

    def _load(self) -> Texts:
        texts = {}
        for variable, path in self._paths.items():
            with blame(variable):
                text = read_text(path, if_binary=_NOT_PEM)
                # The complete blocks of a partly written bundle would load, but must not replace a whole one.
                was_whole = variable in self.last_valid and not _is_cut_off(self.last_valid[variable])
                if was_whole and _is_cut_off(text):
                    raise ValueError(f"{path} is cut off inside a PEM block")
            texts[variable] = text

        if texts != self.last_valid:
            self._validate(texts)
        return texts


class TLSFiles:
    """The PEM files of a TLS context, which is built again when they change. Safe for concurrent use."""

    def __init__(self, ca: str, cert: str = "", key: str = "") -> None:
        if not ca:
            raise ValueError(f'{_CA} is not set: a client certificate also needs a CA file, or "system"')
        if bool(cert) != bool(key):
            raise ValueError(f"{_CERT} and {_KEY} must be set together")

        self._reset({_CA: "" if ca == "system" else ca, _CERT: cert, _KEY: key})
        self.current(warn=lambda _: None)

    def _reset(self, paths: dict[str, str]) -> None:
        self._paths = paths
        self._context: ssl.SSLContext | None = None
        self._built_from: Texts = {}
        self._mutexes: dict[object, threading.Lock] = {}  # by process, because a fork may copy one that is locked

        self._parts = []
        if paths[_CA]:
            self._parts.append(_Part({_CA: paths[_CA]}, self._new_context))
        if paths[_CERT]:
            self._parts.append(_Part({_CERT: paths[_CERT], _KEY: paths[_KEY]}, self._validate_key_pair))

    def __getstate__(self) -> dict[str, Any]:
        """A copy reads the files for itself, because a pickle with the key could end up on a disk."""
        return {"_paths": self._paths}

    def __setstate__(self, state: dict[str, Any]) -> None:
        self._reset(state["_paths"])

    def current(self, warn: Callable[[str], object]) -> TLS:
        """Read the files again, and call warn if some have become unusable since the previous call."""
        with self._mutexes.setdefault(process(), real_lock()):
            valid_before = [part for part in self._parts if not part.problem]
            texts: Texts = {}
            for part in self._parts:
                part.reload()
                texts |= part.last_valid

            new_problems = _problems(valid_before)
            if new_problems:
                warn(new_problems)

            # A context cannot drop a CA, so every change needs a new one.
            if self._context is None or texts != self._built_from:
                context = self._new_context(texts)
                if _CERT in texts:
                    self._load_key_pair(context, texts)
                self._context = context
                self._built_from = texts
            return TLS(self._context, _problems(self._parts))

    def _new_context(self, texts: Texts) -> ssl.SSLContext:
        """Return a context that trusts the CA file, or the system's CAs if there is none."""
        with blame(_CA):
            if _CA not in texts:
                return _default_context()

            uncommented = re.sub(rb"(?m)^[ \t]*#.*", b"", texts[_CA])
            certificates = re.findall(rb"(?s)-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", uncommented)
            if not certificates:
                raise ValueError(f"no certificate found in {self._paths[_CA]}; it must be a PEM file")
            return _default_context(cadata=b"\n".join(certificates).decode())

    def _validate_key_pair(self, texts: Texts) -> None:
        self._load_key_pair(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), texts)

    def _load_key_pair(self, context: ssl.SSLContext, texts: Texts) -> None:
        cert_path = self._paths[_CERT]
        key_path = self._paths[_KEY]
        with blame(f"{_CERT}, {_KEY}: {cert_path} and {key_path} must be a certificate and its unencrypted key, "
                   "as PEM"):
            with _as_file(texts[_CERT], cert_path) as cert, _as_file(texts[_KEY], key_path) as key:
                context.load_cert_chain(cert, key, password=lambda: b"")  # or OpenSSL would ask on the terminal


def _default_context(cadata: str | None = None) -> ssl.SSLContext:
    # Its VERIFY_X509_PARTIAL_CHAIN trusts an issuing CA without its root, as the other clients do.
    context = ssl.create_default_context(cadata=cadata)
    # This default rejects a CA without a key usage, as from "openssl req -x509", which nodes accept.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def _problems(parts: list[_Part]) -> str:
    return "; ".join(part.problem for part in parts if part.problem)


def _is_cut_off(pem: bytes) -> bool:
    _, has_block, last_block = (b"\n" + pem).rpartition(b"\n" + _PEM_BEGIN)
    has_open_block = bool(has_block) and not re.search(rb"\n-----END .+-----", last_block)
    last_line = pem.rpartition(b"\n")[2]
    ends_in_header = last_line != b"" and _PEM_BEGIN.startswith(last_line)
    return has_open_block or ends_in_header


@contextmanager
def _as_file(text: bytes, path: str) -> Generator[str]:
    """Python takes a key only from a path. Where possible, give it a converted or kept text without using a disk."""
    path_will_do = False
    with suppress(OSError, ValueError):
        # OpenSSL copes with these two by itself, and a file has no limit on its size, unlike a pipe.
        path_will_do = text == read_file(path).removeprefix(codecs.BOM_UTF8).replace(b"\r\n", b"\n")

    if not path_will_do and os.name == "posix":
        with _as_pipe(text) as pipe:
            yield pipe
    else:
        yield path


@contextmanager
def _as_pipe(text: bytes) -> Generator[str]:
    read_end, write_end = os.pipe()
    with open(read_end, "rb"):
        with open(write_end, "wb", buffering=0) as writer:
            os.set_blocking(write_end, False)  # nothing reads yet, so a full pipe would block for ever
            written = writer.write(text)
        if written != len(text):
            raise ValueError("they are too large to load from memory; save valid ones with LF and no byte-order mark")
        yield f"/dev/fd/{read_end}"
