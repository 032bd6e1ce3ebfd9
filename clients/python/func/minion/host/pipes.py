"""Find modules that may expect text from subprocess, whose pipes carry bytes since Python 3."""

from __future__ import annotations

import ast
import sys
from pathlib import Path

from func.minion.host.loader import PACKAGE

# With this attribute, a class says whether the bytes in its results are text.
CHOICE = "dominion_text"


def warn_of_bytes(module: object, files: dict[str, str]) -> str:
    """Return a warning if one of the site's loaded files imports subprocess, unless the module has made its choice."""
    if hasattr(module, CHOICE):
        return ""
    for name, path in files.items():
        if f"{PACKAGE}.{name}" not in sys.modules:
            continue
        lines = [node.lineno for node in _list_imports(path) if _names_subprocess(node)]
        if lines:
            return (
                f"line {min(lines)} of {Path(path).name} imports subprocess, whose pipes carry bytes; "
                f"use sub_process.Popen for text, or set {CHOICE}, see docs/func-modules.md"
            )
    return ""


def _list_imports(path: str) -> list[ast.Import | ast.ImportFrom]:
    tree = ast.parse(Path(path).read_bytes())
    return [node for node in ast.walk(tree) if isinstance(node, (ast.Import, ast.ImportFrom))]


def _names_subprocess(node: ast.Import | ast.ImportFrom) -> bool:
    if isinstance(node, ast.ImportFrom):
        return node.module == "subprocess"
    return any(alias.name == "subprocess" for alias in node.names)
