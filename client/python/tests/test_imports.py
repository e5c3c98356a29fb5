"""No module depends on itself, not even through an import in a function or for type checkers."""

import ast
from collections.abc import Iterator
from graphlib import TopologicalSorter
from importlib.util import resolve_name
from pathlib import Path

from conftest import PROJECT

SOURCE = PROJECT / "src"
MODULES = {".".join(path.relative_to(SOURCE).with_suffix("").parts).removesuffix(".__init__"): path
           for path in (SOURCE / "holdfast").rglob("*.py")}


def imports(path: Path) -> Iterator[str]:
    package = ".".join(path.parent.relative_to(SOURCE).parts)
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            origin = resolve_name("." * node.level + (node.module or ""), package)
            for alias in node.names:
                submodule = f"{origin}.{alias.name}"
                yield submodule if submodule in MODULES else origin


def test_there_is_no_import_cycle() -> None:
    graph = {name: set(imports(path)) for name, path in MODULES.items()}
    assert {"holdfast._core.wire", "holdfast.errors"} <= graph["holdfast._core.engine"]
    TopologicalSorter(graph).prepare()  # raises CycleError, which lists the modules
