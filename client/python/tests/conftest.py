"""Real clusters for the tests."""

import os
import random
import re
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

import holdfast

PROJECT = Path(__file__).resolve().parents[1]
ROOT = PROJECT.parents[1]
BINARY = ROOT / "bin" / "holdfast"


def until(condition: Callable[[], object], timeout: float = 30) -> None:
    deadline = time.monotonic() + timeout
    while not condition():
        assert time.monotonic() < deadline, "the condition never held"
        time.sleep(0.01)


def free_base_port() -> int:
    while True:
        base = random.randrange(20000, 30000)  # below the ephemeral ports
        try:
            with ExitStack() as stack:
                for port in range(base, base + 24):
                    stack.enter_context(socket.create_server(("127.0.0.1", port)))
            return base
        except OSError:
            continue


class Cluster:
    def __init__(self, directory: Path) -> None:
        base = free_base_port()
        self.data = directory / "data"
        self.flags = ["--base-port", str(base), "--data-dir", str(self.data)]
        self.endpoints = [f"127.0.0.1:{base + 10 * n}" for n in range(3)]

    def kill(self, node: int) -> None:
        subprocess.run([BINARY, "dev", "stop", f"n{node + 1}", "--signal", "KILL", *self.flags], check=True, timeout=60)

    def leader(self) -> int:
        for node, endpoint in enumerate(self.endpoints):
            with socket.create_connection(("127.0.0.1", int(endpoint.split(":")[1])), 10) as sock:
                sock.sendall(b"P" + bytes(7) + b"\1\n")
                if sock.recv(1) == b"P":
                    return node
        raise AssertionError("no leader")

    def python(self, source: str, *args: str) -> "subprocess.Popen[str]":
        """Start a program in which `client` is a client of this cluster."""
        prelude = f"import holdfast, os, sys, threading, time\nclient = holdfast.Client({self.endpoints})\n"
        return subprocess.Popen([sys.executable, "-c", prelude + source, *args], text=True, stdin=subprocess.PIPE,
                                stdout=subprocess.PIPE, env={**os.environ, "PYTHONPATH": str(PROJECT / "src")})


@contextmanager
def start_cluster(directory: Path, *args: str) -> Iterator[Cluster]:
    assert BINARY.exists(), "run make build first"
    cluster, output = Cluster(directory), directory / "output"
    with output.open("w") as log:
        dev = subprocess.Popen([BINARY, "dev", *cluster.flags, *args], stdout=log, stderr=log)
    try:
        until(lambda: "is ready" in output.read_text() or dev.poll() is not None, 60)
        assert dev.poll() is None, output.read_text()
        yield cluster
    finally:
        dev.terminate()
        dev.wait()


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with start_cluster(tmp_path_factory.mktemp("cluster")) as cluster:
        yield cluster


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
