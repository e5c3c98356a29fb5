"""The package as a user installs it, and the examples of the manual."""

import os
import re
import shlex
import shutil
import subprocess
import sys
import tarfile
import zipfile
from pathlib import Path

import pytest
from conftest import PROJECT, Cluster, finish, start_cluster

import holdfast

ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "GIT_"))}
PAGES = ["README.md", "frameworks.md", "reference.md"]


def run(directory: Path, *command: str | Path) -> str:
    return subprocess.run(command, cwd=directory, env=ENVIRONMENT, check=True, text=True, stdout=subprocess.PIPE,
                          timeout=300).stdout


def examples(page: str) -> list[str]:
    text = (PROJECT / page).read_text()
    return re.findall(r"```python\n(?!# )(.*?)```", text, re.DOTALL)  # tests/recipes runs those that name a file


def install(directory: Path, what: str | Path) -> Path:
    """Install into a new environment without a network, and return its interpreter."""
    run(directory, sys.executable, "-m", "venv", "--without-pip", "venv")
    packages, = directory.glob("venv/lib/*/site-packages")
    run(directory, sys.executable, "-m", "pip", "install", "--no-index", "--no-build-isolation", "--no-cache-dir",
        "--target", packages, what)
    return directory / "venv/bin/python"


def copy_source(directory: Path) -> Path:
    ignore = shutil.ignore_patterns("__pycache__", "build", "dist", "*.egg-info", ".*_cache", "*venv")
    return shutil.copytree(PROJECT, directory / "repository/client/python", ignore=ignore)


def export_endpoints(cluster: Cluster) -> str:
    return f"import os; os.environ['HOLDFAST_ENDPOINTS'] = {','.join(cluster.endpoints)!r}\n"


def test_wheel_runs_the_manual(tmp_path: Path, cluster: Cluster) -> None:
    run(tmp_path, sys.executable, "-m", "build", "--no-isolation", "--outdir", "dist", copy_source(tmp_path))
    wheel, = tmp_path.glob("dist/holdfast_client-*.whl")
    with zipfile.ZipFile(wheel) as archive:
        assert "holdfast/py.typed" in archive.namelist()
        assert b"Requires-Dist" not in archive.read(next(n for n in archive.namelist() if n.endswith("METADATA")))
    sdist, = tmp_path.glob("dist/*.tar.gz")
    with tarfile.open(sdist) as source:
        assert set(PAGES) <= {Path(name).name for name in source.getnames()}

    first, *others = (example for page in PAGES for example in examples(page))
    program = "\n".join([export_endpoints(cluster), first, f"client = holdfast.Client({cluster.endpoints})", *others])
    output = run(tmp_path, install(tmp_path, wheel), "-W", "error", "-c", program)
    assert output.count("writing with token") == 2 and output.count("sending") == 2
    promises = re.findall(r"# prints: ([^…\n]*)", program)
    assert len(promises) >= 10 and [promise for promise in promises if promise not in output] == []


def install_as_the_readme_says(directory: Path, source: str, offline: bool) -> Path:
    """Run the README's command for a source, and return the new interpreter. As printed, that downloads setuptools."""
    repository = copy_source(directory).parents[1]
    run(repository, "git", "init", "-q")
    run(repository, "git", "add", ".")
    run(repository, "git", "-c", "user.name=test", "-c", "user.email=test@localhost", "commit", "-qm", "import")

    sources = {"clone": ("~/holdfast", str(repository)), "git": ("URL", f"file://localhost{repository}")}
    placeholder, location = sources[source]
    command, = re.findall(rf"(?m)^pip install .*{placeholder}.*", (PROJECT / "README.md").read_text())
    command = command.replace(placeholder, location)
    if offline:
        return install(directory, shlex.split(command, comments=True)[2])
    run(directory, sys.executable, "-m", "venv", "venv")
    run(directory, "sh", "-c", f". venv/bin/activate && {command}")
    return directory / "venv/bin/python"


offline_and_as_printed = pytest.mark.parametrize(
    "offline", [pytest.param(True, id="offline"), pytest.param(False, id="as printed", marks=pytest.mark.nightly)])


@offline_and_as_printed
def test_git_url_runs_the_first_example(tmp_path: Path, cluster: Cluster, offline: bool) -> None:
    installed = install_as_the_readme_says(tmp_path, "git", offline)
    example = export_endpoints(cluster) + examples("README.md")[0]
    shown, = re.findall(r"\$ python report.py\n(.*?)```", (PROJECT / "README.md").read_text(), re.DOTALL)
    assert re.sub(r"\d+", "TOKEN", run(tmp_path, installed, "-c", example)) == re.sub(r"\d+", "TOKEN", shown)


HOLDER = """
import asyncio, sys
import holdfast, holdfast.aio

async def renewal(lock):
    lease, = lock._call.leases
    before = lease.valid_until
    while lease.valid_until == before:
        await asyncio.sleep(0.05)
        lock.check()

async def main():
    async with holdfast.aio.Client(sys.argv[1]) as async_client, async_client.lock("asyncio") as second:
        print(first.token, second.token, flush=True)
        await asyncio.to_thread(input)
        await asyncio.gather(renewal(first), renewal(second))
        print("renewed", flush=True)
        await asyncio.to_thread(sys.stdin.read)

assert holdfast.__file__.startswith(sys.prefix)
with holdfast.Client(sys.argv[1]) as client, client.lock("threads") as first:
    asyncio.run(main())
"""


@offline_and_as_printed
def test_installed_client_keeps_its_locks_when_the_leader_crashes(tmp_path: Path, offline: bool) -> None:
    installed = install_as_the_readme_says(tmp_path, "clone", offline)
    with start_cluster(tmp_path) as cluster, holdfast.Client(cluster.endpoints) as rival:
        with subprocess.Popen([installed, "-W", "error", "-c", HOLDER, ",".join(cluster.endpoints)], cwd=tmp_path,
                              env=ENVIRONMENT, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
            tokens = dict(zip(["threads", "asyncio"], map(int, holder.stdout.readline().split()), strict=True))
            cluster.kill(cluster.leader())
            print("crashed", file=holder.stdin, flush=True)
            assert holder.stdout.readline() == "renewed\n"

            for key, token in tokens.items():
                assert [each.token for each in rival.holders(key)] == [token]
                with pytest.raises(holdfast.Timeout):
                    rival.acquire(key, wait=0)
            finish(holder)

        for key, token in tokens.items():
            with rival.lock(key, wait=0) as successor:
                assert successor.token > token
