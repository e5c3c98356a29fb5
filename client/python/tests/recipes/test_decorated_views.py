"""Streaming views under the lock's decorator, as the manual advises for Django and Flask."""

import pytest
from conftest import start_cluster, until
from harness import GUNICORN, UVICORN, Project, answer, await_release, frozen_leader, paused_node

import holdfast

# Without the garbage collector, which would sooner or later free a key that a view has left held.
SITE = """
import gc
import django.core.asgi, django.core.wsgi, flask, holdfast, work
from django.conf import settings
from django.http import StreamingHttpResponse
from django.urls import path

gc.disable()
exporting = holdfast.Client.from_env().lock("export")

def rows():
    with work.recorded():
        for _ in range(3):
            work.block()
            yield "row "

urlpatterns = [path("", exporting(lambda request: StreamingHttpResponse(rows())))]
settings.configure(ROOT_URLCONF=__name__, SECRET_KEY="test", ALLOWED_HOSTS=["*"])
wsgi = django.core.wsgi.get_wsgi_application()
asgi = django.core.asgi.get_asgi_application()

app = flask.Flask(__name__)
app.get("/")(exporting(lambda: flask.Response(rows())))
"""
ROWS = "row " * 3

pytestmark = [pytest.mark.nightly, pytest.mark.parametrize("command", [
    f"{GUNICORN} --threads 4 web:wsgi", f"{UVICORN} web:asgi", f"{GUNICORN} --threads 4 web:app",
], ids=["django-gunicorn", "django-uvicorn", "flask"])]


def site(directory, cluster):
    project = Project(directory, cluster)
    project.write("web.py", SITE)
    return project


def test_more_callers_than_threads_of_which_the_first_leaves(tmp_path, cluster, client, command):
    project = site(tmp_path, cluster)
    with project.serving(command) as server:
        with project.blocked():
            first = server.send("GET /")
            project.await_job()
            first.close()
            downloads = [server.send("GET /") for _ in range(60)]
            until(lambda: client.holders("export").waiters >= 3)
        assert [answer(download) for download in downloads] == [ROWS] * 60
        await_release(client, "export")
    project.assert_jobs(61)


def test_sigterm_lets_all_downloads_finish(tmp_path, cluster, client, command):
    project = site(tmp_path, cluster)
    with project.serving(command) as server:
        with project.blocked():
            downloads = [server.send("GET /") for _ in range(3)]
            until(lambda: client.holders("export").waiters == 2, 120)
            server.process.terminate()
            project.await_log("Waiting for" if "uvicorn" in command else "Handling signal: term")
        assert [answer(download) for download in downloads] == [ROWS] * 3
        server.process.wait(60)
    assert not client.holders("export")
    project.assert_jobs(3)


def test_downloads_continue_while_the_leader_is_frozen(tmp_path, command):
    with start_cluster(tmp_path) as cluster, holdfast.Client(cluster.endpoints) as client:
        project = site(tmp_path, cluster)
        with project.serving(command) as server, client.lock("export") as first:
            downloads = [server.send("GET /") for _ in range(3)]
            until(lambda: client.holders("export").waiters == 3, 120)
            with frozen_leader(cluster):
                first.release(delay=1)
                assert [answer(download) for download in downloads] == [ROWS] * 3
            await_release(client, "export")
    project.assert_jobs(3)


def test_a_pause_of_grants_fails_before_the_response_starts(tmp_path, command):
    with paused_node(tmp_path) as node:
        project = site(tmp_path, node)
        with project.serving(command) as server:
            assert server.fetch("GET /") == "500"
    project.assert_jobs(0)
