"""Validation of arguments, before anything is sent."""

import ipaddress
import math
import re
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import timedelta
from types import EllipsisType

from . import wire

Duration = float | timedelta
DEFAULT_PORT = 7420
DAY = 86400
DEFAULT_WAIT = 30
ONCE_WAIT = 3600  # the shortest default wait of once
EARLIER_RUNS = 3  # that default outlasts this many runs that hang until their maximum hold
DEFAULT_LEASE = 15
CONNECT_TIMEOUT = 1.0  # for each step: connecting, TLS, the hello, and the rest of the handshake
_HOST = re.compile(r"(\w[\w-]{0,62}\.)*\w[\w-]{0,62}\.?", re.ASCII)
# In an address, a secret may follow the start of a query, of a fragment or of such an option, or its own prefix.
_OPTION_START = re.compile(r"[?#]|[;&][\w.-]+=|(?i:password|pwd|secret|token)(?:=|%3[Dd])")
_SECRET_START = re.compile(_OPTION_START.pattern + r"|hf_(?=[\w-]{20})", re.ASCII)
_SECRET = re.compile(r"(?<![\w-])hf_[\w-]{43}(?![\w-])", re.ASCII)


@dataclass
class Config:
    endpoints: list[str]
    label: bytes = b""
    secret: bytes = b""  # the driver updates it before each connection
    cluster_name: str = ""
    connect_timeout: float = CONNECT_TIMEOUT
    encrypted: bool = False  # the driver's connections use TLS

    def __repr__(self) -> str:
        return f"Config({self.endpoints})"  # without the secret


class Spec:
    """The validated options of an acquire."""

    __slots__ = ("wait", "lease", "limit", "value", "at_least", "at_most", "grace", "renew", "retry", "listed",
                 "period")

    def __init__(self, *, wait: Duration | EllipsisType = ..., lease: Duration = DEFAULT_LEASE, limit: int = 1,
                 shared: bool = False, value: str = "", at_least: Duration = 0, at_most: Duration = 0,
                 grace: Duration | None = None, renew: bool = True, retry: bool = True, listed: bool = False,
                 period: Duration | EllipsisType = ...) -> None:
        if not isinstance(limit, int) or not 1 <= limit <= 65535:
            raise ValueError(f"limit {limit!r} is out of range, use a whole number from 1 to 65535")

        for name, flag in ("shared", shared), ("renew", renew), ("retry", retry), ("listed", listed):
            if flag not in (True, False):  # the string "false" is true, and would make a write lock a read lock
                raise TypeError(f"{name} must be True or False, not {flag!r}")

        if shared and limit != 1:
            raise ValueError("a shared lock has no limit, pass either shared or limit")

        self.lease = lease_seconds(lease)
        self.limit = wire.UNLIMITED if shared else limit
        self.value = text("value", value, 0, 1024)
        self.at_least = seconds("at_least", at_least)
        self.at_most = seconds("at_most", at_most, 0, math.inf)
        if 0 < self.at_most < self.at_least:
            raise ValueError(f"at_most {self.at_most:g} is less than at_least {self.at_least:g}, "
                             "raise the maximum hold or lower the minimum")

        self.grace = min(self.lease / 5, 2) if grace is None else seconds("grace", grace, 0, self.lease / 2)
        self.renew = renew
        self.retry = retry

        self.period = 0 if period is ... else seconds("period", period, 1)  # of once
        if self.period and listed:
            raise ValueError("once always lists its job, remove listed")
        self.listed = listed or self.period > 0  # the release reports the job's result
        self.wait = self._default_wait() if wait is ... else seconds("wait", wait)
        if self.listed:
            self._check_job()

    def _default_wait(self) -> float:
        if not self.period:
            return default_wait(self.at_least)
        hung_runs = EARLIER_RUNS * (self.at_most + self.lease) if self.at_most else 0
        return min(max(hung_runs, ONCE_WAIT), DAY)

    def _check_job(self) -> None:
        """Refuse the options that contradict the rules once-request and listed-job."""
        name = "once" if self.period else "listed"
        if self.limit != 1:
            raise ValueError(f"{name} is for a job that runs on one machine at a time, remove shared or limit")
        if self.period and self.at_least:
            raise ValueError("once repeats a failed run, and at_least prevents that; remove at_least, "
                             "or use lock(key, at_least=..., listed=True)")
        if self.period and not self.renew:
            raise ValueError("once has to keep its key until the success is recorded, remove renew=False")
        if not self.period and not self.at_least:
            raise ValueError("listed is for a scheduled job with a minimum hold; add at_least, or use once")

    @property
    def covering_lease(self) -> int:
        """The lease that covers the minimum hold, even if the holder is cut off or dies before its first renewal."""
        return max(self.lease, math.ceil(self.at_least))


def default_wait(at_least: float) -> float:
    """Return a wait that cannot outlast another machine's minimum hold, after which the job would run again."""
    if not at_least:
        return DEFAULT_WAIT
    wait = min(DEFAULT_WAIT, at_least / 3)
    return wait if wait >= 1 else 0  # a shorter wait can end before a healthy client has connected


def seconds(name: str, value: Duration, low: float = 0, high: float = DAY) -> float:
    if value is True or not isinstance(value, (int, float)):  # wait=True does not mean one second
        if not isinstance(value, timedelta):
            raise TypeError(f"{name} must be a number of seconds or a timedelta, not {value!r}")
        value = value.total_seconds()

    if not low <= value <= high:  # in this form, it also rejects NaN
        allowed = f"at most {high:g}" if low == -math.inf else f"{low:g} to {high:g}"
        raise ValueError(f"{name} {value} is out of range, use {allowed} seconds")
    return value


def delay_seconds(delay: Duration) -> float:
    """Return the delay of a release. A negative one has passed, as when it is computed from a time, and means now."""
    return max(seconds("delay", delay, -math.inf), 0)


def lease_seconds(lease: Duration) -> int:
    return math.ceil(seconds("lease", lease, 1))


def text(name: str, value: str, shortest: int, longest: int) -> bytes:
    if not isinstance(value, str):
        raise TypeError(f"{name} must be a str, not {type(value).__name__}")

    try:
        data = value.encode()
    except UnicodeEncodeError:
        raise ValueError(f"{name} is not valid Unicode: it contains a surrogate") from None

    if not shortest <= len(data) <= longest:
        raise ValueError(f"{name} has {len(data)} bytes of UTF-8, use {shortest} to {longest}")
    if b"\n" in data:
        raise ValueError(f"{name} must not contain a newline")
    return data


def key(value: str) -> bytes:
    return text("key", value, 1, 512)


def once_key(value: str) -> bytes:
    """Return a key that leaves room for the suffix of its marker."""
    return text("key", value, 1, 512 - len(wire.MARKER_SUFFIX))


def keys(values: Iterable[str]) -> list[bytes]:
    """Return the keys in the order in which every client acquires them."""
    if isinstance(values, str):
        raise TypeError("keys must be a list of keys, not one str")
    ordered = sorted({key(value) for value in values})
    if not ordered:
        raise ValueError("keys is empty, pass at least one")
    return ordered


def token(value: int | str) -> int:
    if isinstance(value, str) and value.strip().isdecimal():
        value = int(value)
    if not isinstance(value, int) or not 0 < value < 1 << 64:
        raise ValueError(f"{value!r} is not a token, pass the positive integer from Lock.token")
    return value


def endpoints(values: str | Iterable[str]) -> list[str]:
    """Return each address once, as host:port. A string may list several, separated by commas or white space."""
    if isinstance(values, str):
        values = [values]

    # The error is made from the whole text, because a separator in a password splits its address.
    whole = ",".join(text("endpoint", _one_line(value), 0, 1 << 16).decode() for value in values)
    parts = re.findall(r"[^,;\s]+", whole)
    if not parts:
        raise ValueError(f"no endpoints, pass the address of at least one node, as in 10.0.0.1:{DEFAULT_PORT}")

    shown = _without_secrets(whole)
    try:
        return list(dict.fromkeys(endpoint(part) for part in parts))
    except ValueError:
        if shown == whole:
            raise
    # Raised outside the handler, so that __context__ does not keep the error that quotes the secret.
    raise ValueError(f"endpoint {shown!r} is not a valid address (a part is omitted, because it may be a secret); "
                     "use host:port, without credentials or options")


def _without_secrets(addresses: str) -> str:
    """Return the addresses with "..." in place of what precedes the last "@", and of what follows _SECRET_START."""
    before, at, after = addresses.rpartition("@")
    if _OPTION_START.search(before):
        return "..."  # the "@" may end a password, or be a part of the option's value

    shown = "...@" + after if at else after
    start = _SECRET_START.search(shown)
    return shown[:start.end()] + "..." if start else shown


def _one_line(value: str) -> str:
    return value.replace("\n", " ") if isinstance(value, str) else value


def endpoint(value: str) -> str:
    try:
        host, port = split_address(value)
    except ValueError as error:
        raise ValueError(f"endpoint {value!r} is not a valid address: {error}; "
                         f"use host or host:port, as in 10.0.0.1:{DEFAULT_PORT}") from None
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def split_address(address: str) -> tuple[str, int]:
    scheme, has_scheme, rest = address.partition("://")
    if has_scheme:
        if scheme.lower() != "tcp":
            raise ValueError(f"the scheme {scheme!r} is not supported")
        address = rest
    address = address.rstrip("/")
    if not address:
        raise ValueError("it has no host")

    host, port = _split_port(address)
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    host = host or "localhost"

    if _SECRET.search(host):  # a lookup would send it to a DNS server, and then quote it
        raise ValueError("it has a secret")

    # Digits alone are a mistyped IP address, or a port without its host.
    is_name = _HOST.fullmatch(host) and not host.replace(".", "").isdigit()
    if not is_name and not is_ip(host):
        raise ValueError(f"{host!r} is neither a host name nor an IP address")
    if not port.isdecimal() or not 0 < int(port) < 65536:
        raise ValueError(f"the port {port!r} is not a number from 1 to 65535")
    return host, int(port)


def _split_port(address: str) -> tuple[str, str]:
    if ":" not in address or address.endswith("]"):
        return address, str(DEFAULT_PORT)

    host, _, port = address.rpartition(":")
    bare_ipv6 = ":" in host and not host.startswith("[")
    if not bare_ipv6:
        return host, port

    # ::1:7420 is a valid address, but its last group was probably meant as the port.
    looks_like_port = is_ip(host) and len(port) >= 4 and port.isdigit()
    if looks_like_port or not is_ip(address):
        raise ValueError("an IPv6 address needs brackets before a port")
    return address, str(DEFAULT_PORT)


def is_ip(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True
