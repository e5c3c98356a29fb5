"""Real clusters for the tests."""

import errno
import json
import os
import random
import re
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Generator
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from pathlib import Path
from typing import Any

import pytest

import holdfast

PROJECT = Path(__file__).resolve().parents[1]
ROOT = PROJECT.parents[1]
BINARY = Path(os.environ.get("HOLDFAST_TEST_BINARY") or ROOT / "bin" / "holdfast")
PORTS = ["client", "peer", "admin", "http"]  # of a node, in the order of their numbers
SLOW_DISK = ["--store-timeout", "60s"]


def until[T](condition: Callable[[], T], timeout: float = 30) -> T:
    deadline = time.monotonic() + timeout
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition never held"
        time.sleep(0.01)
    return result


@contextmanager
def reserved_ports(count: int) -> Generator[int]:
    """Yield the first of `count` free TCP ports below the ephemeral range.

    The UDP ports of the same numbers stay bound meanwhile, as in the Go tests' package testport. That keeps those tests
    and other workers away, even while nothing listens.
    """
    while True:
        base = random.randrange(20000, 32000 - count)
        with ExitStack() as claims:
            try:
                for port in range(base, base + count):
                    claims.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind(("127.0.0.1", port))
                    with socket.socket() as probe:  # it does not listen, because a forked child would keep the port
                        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                        probe.bind(("127.0.0.1", port))
            except OSError as error:
                if error.errno != errno.EADDRINUSE:
                    raise
            else:
                yield base
                return


class Cluster:
    def __init__(self, directory: Path, size: int, base: int) -> None:
        self.base = base
        self.data = directory / "data"
        self.flags = ["--base-port", str(base), "--data-dir", str(self.data)]
        self.endpoints = [f"127.0.0.1:{base + 10 * n}" for n in range(size)]

    def kill(self, node: int) -> None:
        subprocess.run([BINARY, "dev", "stop", f"n{node + 1}", "--signal", "KILL", *self.flags], check=True, timeout=60)

    def leads(self, node: int) -> bool:
        with suppress(OSError), socket.create_connection(("127.0.0.1", self.base + 10 * node), 10) as sock:
            sock.sendall(b"P" + bytes(7) + b"\1\n")
            return sock.recv(1) == b"P"
        return False

    def leader(self) -> int:
        """Wait until a node leads, and return its index."""
        return until(lambda: [node for node in range(len(self.endpoints)) if self.leads(node)], 60)[0]

    def job(self, key: str) -> dict[str, Any]:
        """Return what `holdfast jobs` lists for the key, which is empty if it lists nothing."""
        command = [BINARY, "jobs", "--prefix", key, "--output", "json"]
        listing = json.loads(subprocess.check_output(command, env=self.environment(), timeout=60))
        return next((job for job in listing["jobs"] if job["key"] == key), {})

    def python(self, source: str, *args: str, before: str = "") -> subprocess.Popen[str]:
        """Start a program in which `client` is a client of this cluster."""
        prelude = f"{before}\nimport holdfast, os, sys, threading, time\nclient = holdfast.Client({self.endpoints})\n"
        return subprocess.Popen([sys.executable, "-c", prelude + source, *args], text=True, stdin=subprocess.PIPE,
                                stdout=subprocess.PIPE, env=self.environment())

    def environment(self) -> dict[str, str]:
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("HOLDFAST_")}
        admin = [f"127.0.0.1:{self.base + 10 * n + PORTS.index('admin')}" for n in range(len(self.endpoints))]
        return {**inherited, "PYTHONPATH": str(PROJECT / "src"), "HOLDFAST_ENDPOINTS": ",".join(self.endpoints),
                "HOLDFAST_ADMIN_ENDPOINTS": ",".join(admin)}


def finish(process: subprocess.Popen[str], exit_code: int = 0) -> str:
    try:
        output, _ = process.communicate(timeout=300)
    finally:
        process.kill()
    assert process.returncode == exit_code, output
    return output


@contextmanager
def running(output: Path, args: list[str], ready: Callable[[], bool]) -> Generator[None]:
    assert BINARY.exists(), "run make build first, or set HOLDFAST_TEST_BINARY"
    with output.open("w") as log:
        process = subprocess.Popen([BINARY, *args], stdout=log, stderr=log)
    try:
        until(lambda: ready() or process.poll() is not None, 120)
        assert process.poll() is None, output.read_text()
        yield
    finally:
        process.terminate()
        process.wait()


@contextmanager
def start_cluster(directory: Path, *serve_flags: str, tls: bool = False) -> Generator[Cluster]:
    """Start three nodes, whose timeouts outlast the pauses of a busy machine."""
    with reserved_ports(20 + len(PORTS)) as base:
        cluster, output = Cluster(directory, 3, base), directory / "output"
        args = ["dev", *cluster.flags, f"--tls={tls}", "--", "--heartbeat-timeout", "2s", *SLOW_DISK, *serve_flags]
        with running(output, args, lambda: "is ready" in output.read_text()):
            yield cluster


@contextmanager
def start_node(directory: Path, *flags: str, base: int | None = None) -> Generator[Cluster]:
    """Start a single node, which no election can disturb. To restart one, reserve its ports and pass the first."""
    with nullcontext(base) if base else reserved_ports(len(PORTS)) as base:
        cluster = Cluster(directory, 1, base)
        args = ["serve", "--node-id", "n1", "--data-dir", str(cluster.data), f"--peers=n1=127.0.0.1:{base + 1}",
                *(f"--{port}-addr=127.0.0.1:{base + i}" for i, port in enumerate(PORTS)), *SLOW_DISK, *flags]
        health = [BINARY, "healthcheck", "--admin-addr", f"127.0.0.1:{base + PORTS.index('admin')}"]

        def ready() -> bool:
            return subprocess.run(health, capture_output=True).returncode == 0 if flags else cluster.leads(0)

        with running(directory / "output", args, ready):
            yield cluster


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with start_node(tmp_path_factory.mktemp("cluster")) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, str]]:
    """The variables of a client of a node that requires a client certificate."""
    directory = tmp_path_factory.mktemp("secured")
    certs = directory / "certs"
    subprocess.run([BINARY, "certs", certs, "--peers", "n1=127.0.0.1", "--clients", "app"], check=True)
    flags = [f"--client-tls-{flag}={certs / name}.pem" for flag, name in dict(ca="ca", cert="n1", key="n1-key").items()]
    with start_node(directory, *flags) as node:
        yield {"HOLDFAST_ENDPOINTS": node.endpoints[0], "HOLDFAST_TLS_CA": f"{certs}/ca.pem",
               "HOLDFAST_TLS_CERT": f"{certs}/app.pem", "HOLDFAST_TLS_KEY": f"{certs}/app-key.pem"}


@pytest.fixture
def client(cluster: Cluster) -> Iterator[holdfast.Client]:
    with holdfast.Client(cluster.endpoints, label="tests") as client:
        yield client


@pytest.fixture
def key(request: pytest.FixtureRequest) -> str:
    return re.sub(r"\W", "-", request.node.nodeid)


@pytest.fixture(autouse=True)
def no_internal_errors(caplog: pytest.LogCaptureFixture) -> Iterator[None]:
    yield
    assert not [record for record in caplog.get_records("call") if record.msg == "internal error"]
