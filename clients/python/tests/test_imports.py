"""The structure of the package."""

import ast
import graphlib
from importlib import import_module
from pathlib import Path

import scribe_ledger


def test_imports_have_no_cycle() -> None:
    """Imports for type checkers and imports inside functions count, too."""
    imports = {}
    for path in Path(scribe_ledger.__file__).parent.glob("*.py"):
        relative = [node for node in ast.walk(ast.parse(path.read_bytes())) if isinstance(node, ast.ImportFrom) and node.level]
        imports[path.stem] = {node.module or alias.name for node in relative for alias in node.names}
    # `static_order` raises `CycleError`, which names the modules of a cycle.
    order = list(graphlib.TopologicalSorter(imports).static_order())
    assert order.index("errors") < order.index("core") < order.index("blocking")


def test_records_keep_their_released_modules() -> None:
    """Programs and stored pickles name these classes by module."""
    released = {"entries": ["Entry", "Included"], "erasure": ["Erasure"], "forget": ["OrderStatus", "WaitingRequests"]}
    for module, names in released.items():
        for name in names:
            assert getattr(import_module(f"scribe_ledger.{module}"), name) is getattr(scribe_ledger.records, name)
