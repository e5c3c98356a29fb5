"""The package as a user installs it, and the examples of the manual."""

import os
import re
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest
from conftest import PROJECT, ROOT, Cluster

ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "GIT_"))}


def run(directory: Path, *command: str | Path) -> str:
    return subprocess.run(command, cwd=directory, env=ENVIRONMENT, check=True, text=True, stdout=subprocess.PIPE,
                          timeout=300).stdout


def examples(page: Path, cluster: Cluster) -> list[str]:
    text = page.read_text().replace("127.0.0.1:7420,127.0.0.1:7430,127.0.0.1:7440", ",".join(cluster.endpoints))
    return re.findall(r"```python\n(?!# )(.*?)```", text, re.DOTALL)  # test_servers.py runs those that name a file


def install(directory: Path, what: str | Path) -> Path:
    """Install into a new environment without a network, and return its interpreter."""
    run(directory, sys.executable, "-m", "venv", "--without-pip", "venv")
    packages, = directory.glob("venv/lib/*/site-packages")
    run(directory, sys.executable, "-m", "pip", "install", "--no-index", "--no-build-isolation", "--no-cache-dir",
        "--target", packages, what)
    return directory / "venv/bin/python"


@pytest.fixture
def source(tmp_path: Path) -> Path:
    ignore = shutil.ignore_patterns("__pycache__", "build", "dist", "*.egg-info", ".mypy_cache")
    return shutil.copytree(PROJECT, tmp_path / "repository/client/python", ignore=ignore)


def test_wheel_runs_the_manual(tmp_path: Path, source: Path, cluster: Cluster) -> None:
    run(tmp_path, sys.executable, "-m", "build", "--no-isolation", "--outdir", "dist", source)
    wheel, = tmp_path.glob("dist/holdfast_client-*.whl")
    with zipfile.ZipFile(wheel) as archive:
        assert "holdfast/py.typed" in archive.namelist()
        assert b"Requires-Dist" not in archive.read(next(n for n in archive.namelist() if n.endswith("METADATA")))
    first, *others = examples(PROJECT / "README.md", cluster)
    program = "\n".join([first, f"client = holdfast.Client({cluster.endpoints})", *others])
    output = run(tmp_path, install(tmp_path, wheel), "-W", "error", "-c", program)
    assert output.count("writing with token") == 2 and "the primary is at 10.0.0.5:5432" in output
    assert "exported ['row 1', 'row 2']" in output and output.count("sending") == 2
    assert "measured acquire report" in output


def test_git_url_runs_the_front_page(tmp_path: Path, source: Path, cluster: Cluster) -> None:
    repository = source.parents[1]
    run(repository, "git", "init", "-q")
    run(repository, "git", "add", ".")
    run(repository, "git", "-c", "user.name=test", "-c", "user.email=test@localhost", "commit", "-qm", "import")
    python = install(tmp_path, f"holdfast-client @ git+file://localhost{repository}#subdirectory=client/python")
    example, = examples(ROOT / "README.md", cluster)
    assert re.fullmatch(r"holding with token \d+\n", run(tmp_path, python, "-c", example))
