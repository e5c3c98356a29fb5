"""The manual's views in Django."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import start_cluster, until
from harness import GUNICORN, UVICORN, Project, answer, await_release, frozen_leader, paused_node

SITE = """
import django.core.asgi, django.core.signals, django.core.wsgi, work
from django.conf import settings
from django.urls import path
from views import rebuild, rebuild_async

urlpatterns = [path("sync/<name>", rebuild), path("async/<name>", rebuild_async)]
settings.configure(ROOT_URLCONF=__name__, SECRET_KEY="test", ALLOWED_HOSTS=["*"])
wsgi = django.core.wsgi.get_wsgi_application()

async def asgi(scope, receive, send, application=django.core.asgi.get_asgi_application()):
    async def observed():
        message = await receive()
        work.record(message["type"])
        return message

    await application(scope, observed, send)
"""
ASGI = f"{UVICORN} --interface asgi3 web:asgi"
WSGI = f"{GUNICORN} --workers 2 --threads 4 web:wsgi"
each_server = pytest.mark.parametrize("command, view", [(ASGI, "async"), (WSGI, "sync")], ids=["uvicorn", "gunicorn"])


def site(directory, cluster, job="work.run()"):
    project = Project(directory, cluster)
    project.insert("views.py", job, before='return HttpResponse(f"rebuilt')
    project.write("web.py", SITE)
    return project


def test_a_reload_starts_no_second_job(tmp_path, cluster, client, key):
    project = site(tmp_path, cluster)
    with project.serving(ASGI) as server:
        with project.blocked():
            first = server.send(f"GET /async/{key}")
            project.await_job()
            first.close()
            until(lambda: "http.disconnect" in project.events())
            assert server.fetch("GET /absent") == "404"  # by now, Django has cancelled the view
            assert client.holders(f"report/{key}")
            assert server.fetch(f"GET /async/{key}") == "409"
        await_release(client, f"report/{key}")
        assert server.fetch(f"GET /async/{key}").startswith("rebuilt")
    project.assert_jobs(2)


ORM_SITE = """
import django.core.asgi, holdfast.aio, work
from django.conf import settings
from django.db import connection, models
from django.http import HttpResponse
from django.urls import path

def sync_only(get_response):
    return lambda request: get_response(request)

settings.configure(ROOT_URLCONF=__name__, SECRET_KEY="test", ALLOWED_HOSTS=["*"], MIDDLEWARE={middleware},
                   DATABASES=dict(default=dict(ENGINE="django.db.backends.sqlite3", NAME="db")))
asgi = django.core.asgi.get_asgi_application()
locks = holdfast.aio.Client.from_env()

class Report(models.Model):
    class Meta:
        app_label = "reports"

def create_table():
    with connection.schema_editor() as editor:
        editor.create_model(Report)

models.signals.pre_save.connect(lambda **_: work.run(), weak=False)  # runs in the ORM's thread

async def create(request, name):
    try:
        async with locks.lock(name, wait=0):
            await Report.objects.acreate()
    except holdfast.Timeout:
        return HttpResponse(status=409)
    except BaseException as error:
        work.record(type(error).__name__)
        raise
    return HttpResponse("created")

urlpatterns = [path("<name>", create)]
"""


@pytest.mark.parametrize("middleware", [[], ["web.sync_only"]], ids=["async", "behind-sync-middleware"])
def test_a_cancelled_view_keeps_its_key_for_the_orms_thread(tmp_path, cluster, client, key, middleware):
    project = Project(tmp_path, cluster)
    project.write("web.py", ORM_SITE.format(middleware=middleware))
    project.run("-c", "import web; web.create_table()")
    with project.serving(ASGI) as server:
        with project.blocked():
            first = server.send(f"GET /{key}")
            project.await_job()
            first.close()
            until(lambda: "CancelledError" in project.events())
            assert client.holders(key)
            assert server.fetch(f"GET /{key}") == "409"
        await_release(client, key)
        assert server.fetch(f"GET /{key}") == "created"
    project.assert_jobs(2)


def test_the_timeout_of_an_inner_lock_is_no_conflict(tmp_path, cluster, client, key):
    project = site(tmp_path, cluster, job="locks.acquire(name, wait=0)")
    program = f"""
import asyncio, web
from django.test import AsyncClient, Client
options = dict(raise_request_exception=False)
print(Client(**options).get("/sync/{key}").status_code,
      asyncio.run(AsyncClient(**options).get("/async/{key}")).status_code)
"""
    with client.lock(key):
        assert project.run("-c", program).endswith("500 500\n")


@pytest.mark.nightly
def test_the_test_clients(tmp_path, cluster, client, key):
    project = site(tmp_path, cluster)
    program = f"""
import asyncio, web
from django.test import AsyncClient, Client
for path in ["/sync/{key}", "/async/{key}"] * 2:
    print(Client().get(path).status_code, asyncio.run(AsyncClient().get(path)).status_code)
"""
    assert project.run("-c", program) == "200 200\n" * 4
    assert not client.holders(f"report/{key}")
    project.assert_jobs(8)


@pytest.mark.nightly
@pytest.mark.parametrize("command, view, leaves", [
    (ASGI, "async", False), (ASGI, "async", True), (WSGI, "sync", False), (WSGI, "sync", True),
], ids=["uvicorn", "uvicorn-after-a-disconnect", "gunicorn", "gunicorn-after-a-disconnect"])
def test_sigterm_lets_the_job_finish(tmp_path, cluster, client, key, command, view, leaves):
    project = site(tmp_path, cluster)
    with project.serving(command) as server:
        with project.blocked():
            request = server.send(f"GET /{view}/{key}")
            project.await_job()
            if leaves:
                request.close()
                until(lambda: command == WSGI or "http.disconnect" in project.events())  # WSGI has no such event
            server.process.terminate()
            project.await_log("Waiting for" if command == ASGI else "Handling signal: term")
            assert client.holders(f"report/{key}")
        assert leaves or answer(request).startswith("rebuilt")
        server.process.wait(60)
    assert not client.holders(f"report/{key}")
    project.assert_jobs(1)


@pytest.mark.nightly
@each_server
def test_more_callers_than_threads(tmp_path, cluster, client, key, command, view):
    project = site(tmp_path, cluster)
    with project.serving(command) as server, ThreadPoolExecutor(60) as callers:
        answers = list(callers.map(server.fetch, [f"GET /{view}/{key}"] * 240))
    rebuilt = sum(text.startswith("rebuilt") for text in answers)
    assert rebuilt > 0 and rebuilt + answers.count("409") == 240
    assert not client.holders(f"report/{key}")
    project.assert_jobs(rebuilt)


@pytest.mark.nightly
@each_server
def test_a_job_keeps_its_key_while_the_leader_is_frozen(tmp_path, key, command, view):
    with start_cluster(tmp_path) as cluster:
        project = site(tmp_path, cluster)
        with project.serving(command) as server:
            with project.blocked():
                first = server.send(f"GET /{view}/{key}")
                project.await_job()
                with frozen_leader(cluster):
                    until(lambda: server.fetch(f"GET /{view}/{key}") == "409", 120)
            assert answer(first).startswith("rebuilt")
            until(lambda: server.fetch(f"GET /{view}/{key}").startswith("rebuilt"))
    project.assert_jobs(2)


@pytest.mark.nightly
@each_server
def test_a_pause_of_grants_is_no_conflict(tmp_path, key, command, view):
    with paused_node(tmp_path) as node:
        project = site(tmp_path, node)
        with project.serving(command) as server:
            assert server.fetch(f"GET /{view}/{key}") == "500"
    project.assert_jobs(0)
