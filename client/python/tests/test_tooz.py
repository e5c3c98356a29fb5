"""The tooz driver in adapters/tooz, installed as a user would."""

import importlib
import inspect
import os
import re
import shutil
import subprocess
import sys
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from conftest import BINARY, PORTS, PROJECT, Cluster, start_cluster, start_node, until
from test_api import function_facts

import holdfast

Connect = Callable[[Cluster], Any]


@pytest.fixture(scope="module")
def coordination() -> Any:
    """Import tooz late: it imports eventlet, which would change how the client starts threads in all other tests."""
    return importlib.import_module("tooz.coordination")


@pytest.fixture(scope="module")
def installed(coordination: Any, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    directory = tmp_path_factory.mktemp("tooz")
    source = shutil.copytree(PROJECT / "examples/tooz", directory / "source")  # the link that 0.5's command needs
    packages = directory / "packages"
    subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", "--no-index", "--no-deps",
                    "--no-build-isolation", "--target", packages, source], check=True, timeout=300)
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(packages)
        yield packages


def url(cluster: Cluster) -> str:
    return "holdfast://" + ",".join(cluster.endpoints)


@pytest.fixture
def connect(coordination: Any, installed: Path) -> Iterator[Connect]:
    def start(cluster: Cluster) -> Any:
        coordinator = coordination.get_coordinator(url(cluster), uuid.uuid4().hex.encode())
        coordinator.start()
        stack.callback(coordinator.stop)
        return coordinator

    with ExitStack() as stack:
        yield start


def python(installed: Path, cluster: Cluster, *args: str) -> str:
    environment = {**cluster.environment(), "TOOZ_TEST_URL": url(cluster)}
    environment["PYTHONPATH"] += os.pathsep + str(installed)
    environment["PYTHONWARNINGS"] = "ignore:::futurist._utils"  # it imports eventlet, which is deprecated
    result = subprocess.run([sys.executable, *args], env=environment, text=True, capture_output=True, timeout=300)
    assert result.returncode == 0, result.stderr
    return result.stdout + result.stderr


def test_suite_of_tooz(installed: Path, cluster: Cluster) -> None:
    # The suite imports other drivers, only to tell them apart. One of their libraries would need a C compiler.
    unused = dict(etcd3gw="exceptions = lease = None", pymemcache="client = None", sysv_ipc="KEY_MIN = KEY_MAX = 1")
    for name, source in unused.items():
        (installed / f"{name}.py").write_text(source)

    output = python(installed, cluster, "-m", "unittest", "tooz.tests.test_coordination")
    ran = re.search(r"Ran (\d+) tests.*\n\nOK \(skipped=(\d+)\)", output)  # it skips what a driver lacks
    assert ran and int(ran[1]) - int(ran[2]) >= 31, output


def test_example_of_the_manual(installed: Path, cluster: Cluster) -> None:
    example, = re.findall(r"```python\n(.*?)```", (PROJECT / "adapters/tooz/README.md").read_text(), re.DOTALL)
    assert "holdfast://?" in example
    for code in example, example.replace("holdfast://", url(cluster)):
        assert python(installed, cluster, "-c", code) == "resizing\n"


def test_released_api_still_holds(installed: Path) -> None:
    module = importlib.import_module("holdfast_tooz")
    current = {f"{cls}.{name} {fact}" for cls in module.__all__
               for name, method in inspect.getmembers(getattr(module, cls), inspect.isfunction)
               for fact in function_facts(method)}
    released = set((PROJECT / "tests/api/tooz/released.txt").read_text().splitlines())
    assert released and not released - current


@pytest.mark.parametrize("blocking, timeout", [(False, None), (False, 3600), (True, 0), (True, 0.1), (0.1, 3600)])
def test_timeout(connect: Connect, cluster: Cluster, client: holdfast.Client, key: str, blocking: bool | float,
                 timeout: float | None) -> None:
    lock = connect(cluster).get_lock(key)
    with client.lock("tooz/" + key):
        assert not lock.acquire(blocking, timeout=timeout)
    assert lock.acquire(blocking, False, timeout)  # as the with statement of tooz 9 calls it
    assert lock.release()


def test_names_stay_distinct(connect: Connect, cluster: Cluster) -> None:
    coordinator = connect(cluster)
    with ExitStack() as stack:
        for name in b"\xff", b"%FF", b"a\nb", "é":
            stack.enter_context(coordinator.get_lock(name)(False))
        assert not coordinator.get_lock("é".encode()).acquire(False)


def test_wait_has_no_limit(connect: Connect, cluster: Cluster, client: holdfast.Client, key: str,
                           monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(importlib.import_module("holdfast_tooz"), "LONGEST_WAIT", 0.1)
    lock = connect(cluster).get_lock(key)
    client.acquire("tooz/" + key).release(delay=1.5)
    assert lock.acquire()
    assert lock.release()


def test_blocking_acquire_outlasts_busy(connect: Connect, tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    with start_node(tmp_path, "--max-grants=1") as cluster, ThreadPoolExecutor(1) as thread:
        coordinator = connect(cluster)
        lock = coordinator.get_lock("second")
        with coordinator.get_lock("first"):
            for blocking in False, 0.5:
                deadline = time.monotonic() + blocking
                with pytest.raises(importlib.import_module("tooz").ToozError, match="max-grants"):
                    lock.acquire(blocking)
                assert time.monotonic() >= deadline

            caplog.clear()
            waiting = thread.submit(lock.acquire)
            until(lambda: "still waiting" in caplog.text)
        assert waiting.result()
        assert lock.release()


def test_former_holder_does_not_release_its_successor(connect: Connect, cluster: Cluster, key: str) -> None:
    lock = connect(cluster).get_lock(key)
    assert lock.acquire()
    admin = f"127.0.0.1:{cluster.base + PORTS.index('admin')}"
    subprocess.run([BINARY, "break", "--now", "tooz/" + key, "--admin-endpoints", admin],
                   env=cluster.environment(), check=True)
    with ThreadPoolExecutor(1) as successor:
        assert successor.submit(lock.acquire).result()
        assert not lock.release()
        assert successor.submit(lock.release).result()


def test_only_a_with_block_outlasts_stop(coordination: Any, installed: Path, cluster: Cluster,
                                         client: holdfast.Client, key: str) -> None:
    coordinator = coordination.get_coordinator(f"{url(cluster)}?prefix={key}/&lease=3", b"host")
    coordinator.start()
    with coordinator.get_lock("block"), coordinator.get_lock("proxy")(False):
        kept = coordinator.get_lock("kept")
        assert kept.acquire()
        assert coordinator.get_lock("dropped").acquire()
        coordinator.stop()
        until(lambda: not client.holders(key + "/kept") and not client.holders(key + "/dropped"))
        assert not kept.release()
        assert client.holders(key + "/block") and client.holders(key + "/proxy")
    until(lambda: not client.holders(key + "/block"))


def test_crash_and_outage(coordination: Any, connect: Connect, tmp_path: Path) -> None:
    with start_cluster(tmp_path) as cluster, holdfast.Client(cluster.endpoints) as observer:
        holder, waiter, latecomer = (connect(cluster).get_lock(b"volume") for _ in range(3))
        assert holder.acquire()
        thread = ThreadPoolExecutor(1)
        waiting = thread.submit(waiter.acquire)
        thread.shutdown(wait=False)
        until(lambda: observer.holders("tooz/volume").waiters)

        first = cluster.leader()
        cluster.kill(first)
        second = cluster.leader()
        assert not latecomer.acquire(1)

        cluster.kill(second)
        recovery = time.monotonic() + 20
        for blocking in False, True:
            with pytest.raises(coordination.ToozConnectionError):
                latecomer.acquire(blocking)
        time.sleep(max(0, recovery - time.monotonic()))
        assert not holder.is_still_owner()
        subprocess.run([BINARY, "dev", "start", f"n{first + 1}", *cluster.flags], check=True, timeout=60)
        cluster.leader()

        # The holder's work goes on, so its lease must still be renewed.
        remaining = [observer.holders("tooz/volume")[0].remaining]

        def renewed() -> bool:
            remaining.append(observer.holders("tooz/volume")[0].remaining)
            return remaining[-1] > remaining[-2]

        until(renewed)
        assert not latecomer.acquire(False)
        assert not waiting.done()
        assert not holder.release()
        assert waiting.result(60)
        assert waiter.release()


def test_a_wait_that_is_too_short_to_be_sent_still_asks_the_leader(connect: Connect, cluster: Cluster) -> None:
    first, second = (connect(cluster).get_lock("short wait") for _ in range(2))
    assert first._acquire_within(1e-9, shared=False)
    assert not second._acquire_within(1e-9, shared=False)
