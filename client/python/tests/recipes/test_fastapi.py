"""The manual's views and downloads in FastAPI."""

import http.client

import pytest
from conftest import start_cluster, until
from harness import GUNICORN, UVICORN, Project, answer, await_release, frozen_leader, paused_node

import holdfast

# Without the garbage collector, which would sooner or later free a key that a recipe has left held.
SITE = """
import gc
gc.disable()
from downloads import download
from exports import app
app.get("/prepared")(download)
"""
MIDDLEWARE = """
@app.middleware("http")
async def passing(request, call_next):
    return await call_next(request)
"""
SERVER = f"{UVICORN} web:app"
ROWS = "row 0\nrow 1\nrow 2\n"
REPORT = "POST /reports/daily"
PREPARED = "GET /prepared"
each_recipe = pytest.mark.parametrize("request_line, key, jobs, body", [
    (REPORT, "report/daily", 1, '{"token"'),
    ("GET /export", "export", 3, ROWS),
    (PREPARED, "export", 1, "exported with token"),
], ids=["view", "download", "prepared"])


def site(directory, cluster, job="import anyio; await anyio.to_thread.run_sync(work.run)"):
    project = Project(directory, cluster)
    project.insert("api.py", job, before='return {"token"')
    project.insert("exports.py", "work.run()", before='yield f"row')
    project.insert("downloads.py", "work.run()", before="data = io")
    project.write("web.py", SITE)
    return project


def yield_from_the_view(project):
    project.replace("exports.py", '"/export")\nasync def', '"/export", response_class=StreamingResponse)\ndef')
    project.replace("exports.py", "return StreamingResponse(rows())", "yield from rows()")


def yield_from_an_async_view(project):
    project.replace("exports.py", '"/export")', '"/export", response_class=StreamingResponse)')
    project.replace("exports.py", "return StreamingResponse(rows())",
                    "async for row in StreamingResponse(rows()).body_iterator: yield row")


def add_middleware(project):
    """Add middleware that runs the request in a cancel scope of its own."""
    project.write("web.py", SITE + MIDDLEWARE)


def as_printed(project):
    pass


@pytest.mark.parametrize("change", [
    as_printed,
    *(pytest.param(change, marks=pytest.mark.nightly)
      for change in [add_middleware, yield_from_the_view, yield_from_an_async_view]),
])
def test_a_disconnect_frees_the_key_after_the_current_item(tmp_path, cluster, client, change):
    project = site(tmp_path, cluster)
    project.replace("exports.py", "range(3)", "range(10 ** 9)")
    change(project)
    with project.serving(SERVER) as server:
        with project.blocked():
            download = server.send("GET /export")
            project.await_job()
            download.close()
            assert server.fetch("GET /absent") == "404"  # by now, the server has seen the disconnect
            assert client.holders("export")
        await_release(client, "export")
        project.assert_jobs(project.events().count("start"))


@pytest.mark.nightly
def test_a_dependency_cleans_up_under_the_lock_after_a_disconnect(tmp_path, cluster, client):
    project = site(tmp_path, cluster)
    project.replace("exports.py", "range(3)", "range(10 ** 9)")
    project.replace("exports.py", "yield lock", "yield lock; import work; work.record(f'held={lock.held}')")
    with project.serving(SERVER) as server:
        download = server.send("GET /export")
        project.await_job()
        download.close()
        await_release(client, "export")
    assert "held=True" in project.events()


@pytest.mark.nightly
@pytest.mark.parametrize("change", [as_printed, yield_from_the_view])
def test_more_downloads_than_threads(tmp_path, cluster, client, change):
    project = site(tmp_path, cluster)
    change(project)
    with project.serving(SERVER) as server:
        with client.lock("export"):
            downloads = [server.send("GET /export") for _ in range(60)]
            until(lambda: client.holders("export").waiters >= 40)
        assert [answer(download) for download in downloads] == [ROWS] * 60
        await_release(client, "export")
    project.assert_jobs(60 * 3)


@pytest.mark.nightly
def test_more_prepared_downloads_than_threads(tmp_path, cluster, client):
    project = site(tmp_path, cluster)
    with project.serving(SERVER) as server:
        with client.lock("export"):
            downloads = [server.send(PREPARED) for _ in range(60)]
            until(lambda: client.holders("export").waiters >= 40)
        assert all(answer(download).startswith("exported") for download in downloads)
        assert not client.holders("export")
    project.assert_jobs(60)


@pytest.mark.nightly
@pytest.mark.parametrize("request_line, key", [(REPORT, "report/daily"), (PREPARED, "export")],
                         ids=["view", "prepared"])
def test_a_job_keeps_its_key_when_its_caller_leaves(tmp_path, cluster, client, request_line, key):
    project = site(tmp_path, cluster)
    with project.serving(SERVER) as server:
        with project.blocked():
            first = server.send(request_line)
            project.await_job()
            first.close()
            second = server.send(request_line)
            until(lambda: client.holders(key).waiters == 1)
        assert "token" in answer(second)
        await_release(client, key)
    project.assert_jobs(2)


@pytest.mark.nightly
def test_fastapi_0_117_sends_no_item_without_the_lock(tmp_path, cluster, client):
    project = site(tmp_path, cluster)
    project.use_packages("fastapi-0.117.txt")
    with project.serving(SERVER) as server:
        with pytest.raises(http.client.IncompleteRead):
            server.fetch("GET /export")
        project.await_log("LockLost: the lock was released")
    assert not client.holders("export")
    project.assert_jobs(0)


def test_the_test_client(tmp_path, cluster, client, key):
    project = site(tmp_path, cluster)
    program = f"""
from fastapi.testclient import TestClient
from web import app

def visit(visitor):
    responses = visitor.post("/reports/{key}"), visitor.get("/export"), visitor.get("/prepared")
    print(*(response.status_code for response in responses))

for _ in range(2):
    visit(TestClient(app))
    with TestClient(app) as visitor:
        visit(visitor)
"""
    assert project.run("-c", program) == "200 200 200\n" * 4
    assert not client.holders(f"report/{key}") and not client.holders("export")


def test_only_the_views_own_key_is_a_conflict(tmp_path, cluster, client, key):
    project = site(tmp_path, cluster, job="await locks.acquire(name, wait=0)")
    project.replace("api.py", "wait=30", "wait=0")
    with project.serving(SERVER) as server:
        with client.lock(f"report/{key}"):
            assert server.fetch(f"POST /reports/{key}") == "409"
        with client.lock(key):
            assert server.fetch(f"POST /reports/{key}") == "500"


@pytest.mark.nightly
def test_other_requests_are_served_while_some_wait_or_leave(tmp_path, cluster, client, key):
    project = site(tmp_path, cluster)
    with project.serving(SERVER) as server:
        with client.lock(f"report/{key}"):
            requests = [server.send(f"POST /reports/{key}") for _ in range(60)]
            until(lambda: client.holders(f"report/{key}").waiters == 60)
            assert "token" in server.fetch(f"POST /reports/{key}-other")
            for request in requests[::2]:
                request.close()
        assert all("token" in answer(request) for request in requests[1::2])
        await_release(client, f"report/{key}")
    project.assert_jobs(61)  # FastAPI does not cancel a view whose caller has left


@pytest.mark.nightly
@pytest.mark.parametrize("command", [SERVER, f"{GUNICORN} --worker-class asgi web:app"], ids=["uvicorn", "gunicorn"])
@each_recipe
def test_sigterm_lets_all_requests_finish(tmp_path, cluster, client, command, request_line, key, jobs, body):
    project = site(tmp_path, cluster)
    with project.serving(command) as server:
        with project.blocked():
            requests = [server.send(request_line) for _ in range(4)]
            until(lambda: client.holders(key).waiters == 3, 120)
            server.process.terminate()
            project.await_log("Waiting for connections" if command == SERVER else "Handling signal: term")
        assert all(answer(request).startswith(body) for request in requests)
        server.process.wait(60)
    assert not client.holders(key)
    project.assert_jobs(4 * jobs)


@pytest.mark.nightly
@each_recipe
def test_requests_continue_while_the_leader_is_frozen(tmp_path, request_line, key, jobs, body):
    with start_cluster(tmp_path) as cluster, holdfast.Client(cluster.endpoints) as client:
        project = site(tmp_path, cluster)
        with project.serving(SERVER) as server:
            with client.lock(key) as first:
                requests = [server.send(request_line) for _ in range(10)]
                until(lambda: client.holders(key).waiters == 10, 120)
                with frozen_leader(cluster):
                    first.release(delay=1)
                    assert all(answer(request).startswith(body) for request in requests)
            await_release(client, key)
    project.assert_jobs(10 * jobs)


@pytest.mark.nightly
def test_a_pause_of_grants_fails_before_the_response_starts(tmp_path):
    with paused_node(tmp_path) as node:
        project = site(tmp_path, node)
        with project.serving(SERVER) as server:
            requests = [server.send(REPORT), server.send("GET /export"), server.send(PREPARED)]
            assert [answer(request) for request in requests] == ["500"] * 3
    project.assert_jobs(0)


def test_a_prepared_download_is_sent_after_the_release(tmp_path, cluster):
    program = """
import asyncio
from downloads import download, locks
response = download()
print(len(locks.holders("export")), asyncio.run(anext(response.body_iterator)).decode())
"""
    assert Project(tmp_path, cluster).run("-c", program).startswith("0 exported with token")
