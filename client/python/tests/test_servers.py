"""The README's examples for pytest, Django, FastAPI, Starlette and Celery, in the real servers."""

import importlib.metadata
import os
import re
import signal
import socket
import subprocess
import sys
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from conftest import BINARY, PROJECT, Cluster, finish, until
from packaging.version import Version

from holdfast import Client

SITE = """
import os
exec(os.environ.get("PATCH", ""))
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path
import holdfast.aio
from views import locks, rebuild

if os.environ.get("USE_AT_IMPORT"):
    locks.ping()
kept, async_locks = [], holdfast.aio.Client.from_env()

def keep(request, name):
    kept.append(locks.acquire(name, lease=int(request.GET["lease"])))
    return HttpResponse(str(os.getpid()))

def state(request):
    return HttpResponse(str(kept[0]._call.failure()))

async def on_a_new_loop(request, name):
    async with async_locks.lock(name) as lock:
        return HttpResponse(str(lock.token))

urlpatterns = [path("rebuild/<name>", rebuild), path("keep/<name>", keep), path("state", state),
               path("async/<name>", on_a_new_loop)]
settings.configure(ROOT_URLCONF=__name__, SECRET_KEY="test", ALLOWED_HOSTS=["*"])
application = get_wsgi_application()
"""


@pytest.fixture
def project(tmp_path: Path) -> Path:
    for text, name in re.findall(r"```python\n(# (\w+\.py).*?)```", (PROJECT / "README.md").read_text(), re.DOTALL):
        (tmp_path / name).write_text(text)
    (tmp_path / "web.py").write_text(SITE)
    return tmp_path


@contextmanager
def started(project: Path, command: list[str], env: dict[str, str], *fds: int) -> Iterator[None]:
    with (project / "log").open("w") as log:
        process = subprocess.Popen(command, cwd=project, env=env, stdout=log, stderr=log, pass_fds=fds,
                                   stdin=subprocess.DEVNULL, start_new_session=True)
    try:
        yield
    finally:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        print((project / "log").read_text())


@contextmanager
def serving(project: Path, command: str, env: dict[str, str]) -> Iterator[Callable[[str], str]]:
    """Run a server on a socket that is already listening, and yield a function that requests a path."""
    def get(path: str) -> str:
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url + path, timeout=60) as reply:
                return reply.read().decode()
        except urllib.error.HTTPError as error:
            with error:
                return str(error.code)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        url, fd = f"http://127.0.0.1:{listener.getsockname()[1]}/", listener.fileno()
        with started(project, [word.format(fd=fd, python=sys.executable) for word in command.split()], env, fd):
            yield get


def test_a_download_is_sent_after_the_release(project: Path, cluster: Cluster) -> None:
    program = (project / "downloads.py").read_text() + """
import asyncio
response = download()
print(len(locks.holders("export")), asyncio.run(anext(response.body_iterator)).decode())
"""
    assert finish(cluster.python(program)).startswith("0 exported with token")


def test_fastapi_serves_other_requests_while_one_waits(project: Path, cluster: Cluster, key: str) -> None:
    program = (project / "api.py").read_text() + """
import asyncio

async def post(name):
    sent = asyncio.Queue()
    scope = dict(type="http", method="POST", path=f"/reports/{name}", headers=[], query_string=b"")
    await app(scope, asyncio.Queue().get, sent.put)
    return sent.get_nowait()["status"]

async def main(name):
    async with lifespan(app):
        async with locks.lock(f"report/{name}"):
            waiting = asyncio.create_task(post(name))
            while not waiting.done() and not (await locks.holders(f"report/{name}")).waiters:
                pass
            print(await post(f"{name}-other"), waiting.done())
        print(await waiting)

        lock = locks.lock
        locks.lock = lambda key, wait: lock(key, wait=0)
        async with lock(f"report/{name}"):
            print(await post(name))

asyncio.run(main(sys.argv[1]))
"""
    assert finish(cluster.python(program, key)) == "200 False\n200\n409\n"


@pytest.mark.parametrize("worker, preload, patch", [
    *((worker, preload, "") for worker in ["sync", "gthread", "gevent", "eventlet"] for preload in ["", "--preload"]),
    ("gevent", "--preload", "import gevent.monkey; gevent.monkey.patch_all()"),
    ("eventlet", "--preload", "import eventlet; eventlet.monkey_patch()"),
], ids=lambda value: "patched" if "import" in value else value)
def test_django_in_gunicorn(project: Path, cluster: Cluster, client: Client, key: str, worker: str, preload: str,
                            patch: str) -> None:
    command = f"{{python}} -m gunicorn --bind fd://{{fd}} --worker-class {worker} {preload} web"
    with serving(project, command, {**cluster.environment(), "USE_AT_IMPORT": "1", "PATCH": patch}) as get:
        assert get(f"rebuild/{key}").startswith("rebuilt with token")
        with client.lock(f"report/{key}"):
            assert get(f"rebuild/{key}") == "409"
        pid = get(f"keep/{key}?lease=60")
        assert client.holders(key)[0].label.endswith(f"/{pid}")
        if worker in ("sync", "gthread"):
            assert int(get(f"async/{key}-2")) < int(get(f"async/{key}-2"))
    log = (project / "log").read_text()
    assert log.count("Booting worker") == 1 and "Traceback" not in log


UWSGI = f"{Path(sys.executable).with_name('pyuwsgi')} --master --http-socket fd://{{fd}} --module web --need-app "
# From 2.0.27 on, uWSGI always runs threads. requirements/test.txt gives the oldest Python an earlier version.
THREADS_ARE_OPTIONAL = Version(importlib.metadata.version("pyuwsgi")) < Version("2.0.27")

if THREADS_ARE_OPTIONAL:
    def test_uwsgi_without_threads_is_reported(project: Path, cluster: Cluster, client: Client, key: str) -> None:
        with serving(project, UWSGI, cluster.environment()) as get:
            assert get(f"rebuild/{key}").startswith("rebuilt with token")
            assert "RuntimeWarning: holdfast: uWSGI runs without --enable-threads" in (project / "log").read_text()
            get(f"keep/{key}?lease=3")
            until(lambda: not client.holders(key))
            assert "add --enable-threads" in get("state")


def test_uwsgi_with_threads_renews_between_requests(project: Path, cluster: Cluster, client: Client, key: str) -> None:
    with serving(project, UWSGI + ("--enable-threads" if THREADS_ARE_OPTIONAL else ""), cluster.environment()) as get:
        get(f"keep/{key}?lease=6")
        until(lambda: client.holders(key)[0].remaining < 5)
        until(lambda: client.holders(key)[0].remaining > 5)
    assert "RuntimeWarning" not in (project / "log").read_text()


def test_celery_retries_in_its_prefork_pool(project: Path, cluster: Cluster, client: Client, key: str) -> None:
    (project / "queue").mkdir()
    (project / "celeryconfig.py").write_text(f"""
import celery.signals

broker_transport_options = dict(data_folder_in="queue", data_folder_out="queue", polling_interval=0.05)

@celery.signals.worker_init.connect
def before_the_fork(**_):
    import tasks
    tasks.locks.ping()

@celery.signals.worker_ready.connect
def submit(**_):
    import tasks
    tasks.sync_account.delay({key!r})
""")
    command = [sys.executable, *"-m celery -A tasks --broker filesystem:// --config celeryconfig worker".split(),
               *"--pool prefork -c 2 -l info --without-mingle --without-gossip".split()]
    lock = client.acquire(f"account/{key}")
    with started(project, command, cluster.environment()):
        until(lambda: "Retry in" in (project / "log").read_text(), 120)
        lock.release()
        until(lambda: f"synced {key} with token" in (project / "log").read_text(), 120)


def test_the_pytest_fixture(project: Path, cluster: Cluster) -> None:
    env = {**cluster.environment(), "PATH": f"{BINARY.parent}:{os.environ['PATH']}", "HOLDFAST_ENDPOINTS": ""}
    subprocess.run([sys.executable, "-m", "pytest", "-q", "test_report.py"], cwd=project, env=env, check=True,
                   timeout=300)
