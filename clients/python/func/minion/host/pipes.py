"""Find modules that may expect text from subprocess, whose pipes carry bytes since Python 3."""

from __future__ import annotations

import ast
import sys
from collections.abc import Iterator
from pathlib import Path

from func.minion.host.loader import PACKAGE

# With this attribute, a class says whether the bytes in its results are text.
CHOICE = "dominion_text"

# sub_process takes these functions from subprocess unchanged.
_BINARY = {"check_output", "run"}


def warn_of_bytes(module: object, files: dict[str, str]) -> str:
    """Return a warning if one of the site's loaded files imports subprocess, unless the module has made its choice."""
    if hasattr(module, CHOICE):
        return ""
    for name, path in files.items():
        if f"{PACKAGE}.{name}" not in sys.modules:
            continue
        for line, what in _find_binary_pipes(ast.parse(Path(path).read_bytes())):
            return (
                f"line {line} of {Path(path).name} {what}, whose pipes carry bytes; "
                f"use sub_process.Popen for text, or set {CHOICE}, see docs/migrate/func.md"
            )
    return ""


def _find_binary_pipes(tree: ast.AST) -> Iterator[tuple[int, str]]:
    """Yield the line and a description of each use of subprocess, also by way of sub_process."""
    aliases = {"sub_process"}
    for node in ast.walk(tree):
        if isinstance(node, (ast.Import, ast.ImportFrom)):
            aliases |= {alias.asname for alias in node.names if alias.asname and alias.name.endswith("sub_process")}
            if _imports_subprocess(node):
                yield node.lineno, "imports subprocess"
    for node in ast.walk(tree):
        if isinstance(node, ast.Attribute) and node.attr in _BINARY and ast.unparse(node.value) in aliases:
            yield node.lineno, f"calls {node.attr}"


def _imports_subprocess(node: ast.Import | ast.ImportFrom) -> bool:
    names = {alias.name for alias in node.names}
    if isinstance(node, ast.Import):
        return "subprocess" in names
    return node.module == "subprocess" or (str(node.module).endswith("sub_process") and bool(names & _BINARY))
