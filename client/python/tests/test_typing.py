"""The annotations, as mypy and pyright see them in a user's program."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from conftest import PROJECT

PROGRAM = PROJECT / "tests/typed/program.py"
CHECKERS = {"mypy": ["--strict"], "pyright": ["--pythonpath", sys.executable]}


@pytest.mark.parametrize("checker", CHECKERS)
def test_exactly_the_mistakes_are_reported(tmp_path: Path, checker: str) -> None:
    shutil.copy(PROGRAM, tmp_path)
    # Without the second variable, pyright's launcher asks the registry for a newer version.
    environment = {**os.environ, "PYTHONPATH": str(PROJECT / "src"), "PYRIGHT_PYTHON_IGNORE_WARNINGS": "1"}
    result = subprocess.run([sys.executable, "-m", checker, *CHECKERS[checker], PROGRAM.name], cwd=tmp_path,
                            env=environment, text=True, capture_output=True, timeout=300)

    lines = PROGRAM.read_text().splitlines()
    reported = {lines[int(number) - 1] for number in re.findall(r"program\.py:(\d+).*? error:", result.stdout)}
    assert reported == {line for line in lines if line.endswith("# rejected")}, result.stdout + result.stderr
