"""Both drivers through the conformance suite."""

import os
import shlex
import subprocess
import sys

import pytest
from conftest import PROJECT, ROOT


@pytest.mark.parametrize("adapter", ["adapter.py", "adapter_aio.py"])
def test_conformance(adapter: str) -> None:
    command = shlex.join([sys.executable, str(PROJECT / "conformance" / adapter)])
    subprocess.run([os.environ.get("GO", "go"), "test", "-tags", "hashicorpmetrics,integration", "-count=1",
                    "./client/conformance", "-run", "^TestConformance$", "-adapter", command], cwd=ROOT, check=True)
