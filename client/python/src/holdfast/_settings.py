"""A client's settings, from arguments or from the variables of the holdfast command."""

import os
import re
import socket
import ssl
import sys
from _ssl import _SSLContext  # ssl.SSLContext is another class after monkey-patching
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import Any, TypedDict

from ._core import options
from ._core.options import Duration
from ._hooks import Hooks
from ._textfile import absolute_path, blame, read_text
from ._tls import TLS, TLSFiles

_UNITS = {name: seconds for names, seconds in [
    ("ns", 1e-9),
    ("us µs μs", 1e-6),
    ("ms msec msecs millisecond milliseconds", 1e-3),
    ("s sec secs second seconds", 1),
    ("m min mins minute minutes", 60),
    ("h hr hrs hour hours", 3600),
    ("d day days", 86400),
] for name in names.split()}
_NUMBER = r"\d+\.?\d*|\.\d+"


class ClientOptions(TypedDict, total=False):
    """The arguments of Client."""

    endpoints: str | Iterable[str]
    tls: ssl.SSLContext | bool
    secret: str | None
    label: str | None
    cluster_name: str
    connect_timeout: Duration
    hooks: Hooks | None


class Settings:
    """All that a client consists of before it connects, and all that is pickled."""

    def __init__(self, endpoints: str | Iterable[str], tls: ssl.SSLContext | bool, secret: str | None,
                 label: str | None, cluster_name: str, connect_timeout: Duration, hooks: Hooks | None) -> None:
        if not isinstance(tls, (bool, _SSLContext)):
            raise TypeError("tls must be True or an SSLContext, such as ssl.create_default_context(cafile=...)")
        if not isinstance(tls, bool) and not tls.check_hostname:
            raise ValueError("tls does not verify host names; use ssl.create_default_context(cafile=...)")
        if hooks is not None and not isinstance(hooks, Hooks):
            raise TypeError(f"hooks must be a holdfast.Hooks, not {type(hooks).__name__}")

        self.tls = TLSFiles("system") if tls is True else tls or None
        self.endpoints = options.endpoints(endpoints)
        if isinstance(secret, str):
            secret = secret.rstrip("\r\n")
        self.secret: bytes | SecretFile = b"" if secret is None else options.text("secret", secret, 1, 255)
        self.label = None if label is None else options.text("label", label, 0, 255)
        self.cluster_name = options.text("cluster_name", cluster_name, 0, 255).decode()
        self.connect_timeout = options.seconds("connect_timeout", connect_timeout, 0.001)
        self.hooks = hooks or Hooks()

    def __getstate__(self) -> dict[str, Any]:
        if isinstance(self.tls, _SSLContext):
            raise TypeError("a client with an SSLContext cannot be pickled, because Python cannot copy the context; "
                            "name the files with Client.from_env, or create the client in the other process")
        return vars(self)

    def config(self) -> options.Config:
        label = self.label
        if label is None:
            program = os.path.basename(sys.argv[0] if sys.argv else "") or "python"
            text = f"{socket.gethostname()}/{program}/{os.getpid()}".replace("\n", " ")
            tail = text.encode(errors="replace")[-255:]
            label = tail.decode(errors="ignore").encode()  # the cut may have split a character
        return options.Config(self.endpoints, label, b"", self.cluster_name, self.connect_timeout)

    @property
    def reads_files(self) -> bool:
        """Whether credentials reads files."""
        return isinstance(self.secret, SecretFile) or isinstance(self.tls, TLSFiles)

    def credentials(self, warn: Callable[[str], object]) -> tuple[bytes, TLS | None]:
        """Return the secret and the TLS settings for a new connection."""
        secret = self.secret.current() if isinstance(self.secret, SecretFile) else self.secret
        if isinstance(self.tls, TLSFiles):
            return secret, self.tls.current(warn)
        return secret, TLS(self.tls) if self.tls else None


class SecretFile:
    def __init__(self, path: str) -> None:
        self._path = path
        self._secret = self._load()

    def _load(self) -> bytes:
        with blame("HOLDFAST_SECRET_FILE"):
            secret = read_text(self._path).strip()
            if not secret:
                raise ValueError(f"{self._path} is empty")
            if b"\n" in secret or len(secret) > 255:
                raise ValueError(f"{self._path} has more than one line of 255 bytes; it must contain only the secret")
            return secret

    def current(self) -> bytes:
        with suppress(ValueError):  # keep the last secret if the file is gone
            self._secret = self._load()
        return self._secret


def duration(text: str) -> float:
    """Parse a duration as the holdfast command does."""
    compact = text.strip().removeprefix("+")
    if re.fullmatch(_NUMBER, compact):
        return float(compact)

    term = rf"({_NUMBER})\s*([^\W\d]+)\s*"
    terms = re.findall(term, compact)
    well_formed = re.fullmatch(f"({term})+", compact)
    known_units = all(unit != "M" and unit.lower() in _UNITS for _, unit in terms)  # M could mean months
    if not well_formed or not known_units:
        raise ValueError(f"{text!r} is not a duration; use a form such as 3s or 500ms")
    return sum(float(number) * _UNITS[unit.lower()] for number, unit in terms)


def read_environment(environ: Mapping[str, str],
                     given: ClientOptions) -> tuple[ClientOptions, TLSFiles | None, SecretFile | None]:
    """Return the arguments of a client and its files. A variable is not read if its option is given."""
    def text(name: str) -> str:
        return environ.get("HOLDFAST_" + name, "").rstrip("\r\n")

    def path(name: str) -> str:  # absolute, because the program may change its directory before the next read
        value = text(name)
        if not value or (name, value) == ("TLS_CA", "system"):
            return value
        with blame("HOLDFAST_" + name):
            return absolute_path(value)

    found = given.copy()
    if "endpoints" not in given:
        if not text("ENDPOINTS").strip():
            raise ValueError("HOLDFAST_ENDPOINTS is not set: list the nodes' client addresses, as in 127.0.0.1:7420")
        with blame("HOLDFAST_ENDPOINTS"):
            found["endpoints"] = options.endpoints(text("ENDPOINTS"))
    if "cluster_name" not in given:
        found["cluster_name"] = options.text("HOLDFAST_CLUSTER_NAME", text("CLUSTER_NAME"), 0, 255).decode()
    if "connect_timeout" not in given and text("CONNECT_TIMEOUT"):
        with blame("HOLDFAST_CONNECT_TIMEOUT"):
            found["connect_timeout"] = options.seconds("the duration", duration(text("CONNECT_TIMEOUT")), 0.001)

    tls_paths = [] if "tls" in given else [path("TLS_CA"), path("TLS_CERT"), path("TLS_KEY")]
    secret_path = "" if "secret" in given else path("SECRET_FILE")
    tls = TLSFiles(*tls_paths) if any(tls_paths) else None
    secret = SecretFile(secret_path) if secret_path else None
    return found, tls, secret
