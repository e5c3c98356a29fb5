"""The client in the workers of gunicorn and uWSGI, with the manual's Django view."""

import sys
from pathlib import Path

import pytest
from conftest import until
from harness import GUNICORN, Project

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

async def on_a_new_loop(request, name):
    async with async_locks.lock(name) as lock:
        return HttpResponse(str(lock.token))

urlpatterns = [path("rebuild/<name>", rebuild), path("keep/<name>", keep), path("async/<name>", on_a_new_loop)]
settings.configure(ROOT_URLCONF=__name__, SECRET_KEY="test", ALLOWED_HOSTS=["*"])
application = get_wsgi_application()
"""


@pytest.fixture
def project(tmp_path, cluster):
    project = Project(tmp_path, cluster)
    project.write("web.py", SITE)
    return project


@pytest.mark.parametrize("worker, preload, patch", [
    *((worker, preload, "") for worker in ["sync", "gthread", "gevent"] for preload in ["", "--preload"]),
    ("gevent", "--preload", "import gevent.monkey; gevent.monkey.patch_all()"),
    *(pytest.param("eventlet", preload, patch, marks=pytest.mark.nightly)
      for preload, patch in [("", ""), ("--preload", ""), ("--preload", "import eventlet; eventlet.monkey_patch()")]),
], ids=lambda value: "patched" if "import" in value else value)
def test_django_in_gunicorn(project, client, key, worker, preload, patch):
    if worker == "eventlet":
        project.use_packages("gunicorn-25.txt")
    project.env.update(USE_AT_IMPORT="1", PATCH=patch)
    with project.serving(f"{GUNICORN} --worker-class {worker} {preload} web") as server:
        assert server.fetch(f"GET /rebuild/{key}").startswith("rebuilt with token")
        with client.lock(f"report/{key}"):
            assert server.fetch(f"GET /rebuild/{key}") == "409"
        pid = server.fetch(f"GET /keep/{key}?lease=60")
        assert client.holders(key)[0].label.endswith(f"/{pid}")
        if worker in ("sync", "gthread"):
            assert int(server.fetch(f"GET /async/{key}-2")) < int(server.fetch(f"GET /async/{key}-2"))
    log = project.read("log")
    assert log.count("Booting worker") == 1 and "Traceback" not in log


UWSGI = f"{Path(sys.executable).with_name('pyuwsgi')} --master --http-socket fd://{{fd}} --module web --need-app"


def test_uwsgi_renews_between_requests(project, client, key):
    with project.serving(UWSGI) as server:
        server.fetch(f"GET /keep/{key}?lease=6")
        until(lambda: client.holders(key)[0].remaining < 5)
        until(lambda: client.holders(key)[0].remaining > 5)
