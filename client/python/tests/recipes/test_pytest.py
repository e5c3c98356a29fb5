"""The README's plugin for pytest, in a project whose application creates its client at import."""

import socket

import pytest
from conftest import until
from harness import Project

MODELS = """
import holdfast
locks = holdfast.Client.from_env()
"""
TEST = """
import subprocess
import holdfast, pytest
from shop.models import locks

def test_the_application_and_the_command_use_the_same_node():
    with pytest.raises(holdfast.LockLost), locks.lock("report", wait=0):
        subprocess.run(["holdfast", "break", "--now", "report"], check=True)
"""
ENDLESS_TEST = """
import os, pathlib, work

def test_job(locks):
    pathlib.Path("endpoint").write_text(os.environ["HOLDFAST_ENDPOINTS"])
    with locks.lock("report"):
        work.run()
"""
SETTINGS = 'INSTALLED_APPS = ["shop"]\nSECRET_KEY = "test"\n'


@pytest.mark.parametrize("importer, shell", [
    pytest.param(importer, shell, marks=[] if (importer, shell) == ("django", "cluster") else pytest.mark.nightly)
    for importer in ["test", "conftest", "django"] for shell in ["cluster", "credentials", "empty"]
])
def test_a_suite_leaves_the_shells_cluster_alone(tmp_path, cluster, client, importer, shell):
    project = Project(tmp_path, cluster)
    (project.directory / "shop").mkdir()
    project.write("shop/__init__.py", "")
    project.write("shop/models.py", MODELS)
    project.write("test_shop.py", TEST)
    if importer == "conftest":
        project.write("conftest.py", "import shop.models\n" + project.read("conftest.py"))
    if importer == "django":
        project.write("settings.py", SETTINGS)
        project.env["DJANGO_SETTINGS_MODULE"] = "settings"

    if shell == "empty":
        del project.env["HOLDFAST_ENDPOINTS"]
    else:
        project.env["HOLDFAST_ADMIN_ENDPOINTS"] = f"127.0.0.1:{cluster.base + 2}"
    if shell == "credentials":
        project.env.update(HOLDFAST_CLUSTER_NAME="production", HOLDFAST_TLS_CA="system")

    # The suite's tests fail if they ask this cluster for the key, and end this lock if they break the key here.
    with client.lock("report"):
        # As the command pytest does, -P keeps the current directory off the import path.
        assert "2 passed" in project.run("-P", "-m", "pytest", "-W", "error")


@pytest.mark.nightly
def test_sigterm_leaves_no_node_running(tmp_path, cluster):
    project = Project(tmp_path, cluster)
    project.write("test_job.py", ENDLESS_TEST)

    def listens():
        host, port = project.read("endpoint").split(":")
        with socket.socket() as probe:
            return probe.connect_ex((host, int(port))) == 0

    with project.blocked(), project.started("{python} -m pytest test_job.py") as suite:
        project.await_job()
        assert listens()
        suite.terminate()
        until(lambda: not listens())
