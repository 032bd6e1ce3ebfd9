"""Answer one request of the agent."""

from __future__ import annotations

import json
import os
import sys
import traceback
from typing import Any

from func.minion.host import loader, methods, pipes, values, wrappers
from func.minion.modules.func_module import public_methods


def answer(request: dict[str, Any]) -> dict[str, object]:
    """Return the answer to a request, whatever the module raises."""
    files, name = request["files"], request.get("method")
    try:
        module = loader.load(request["module"], files, request.get("unsafe") or {})
        if module is None:
            return {"helper": True}
        if not name:
            return {"module": methods.describe(module), "warning": pipes.warn_of_bytes(module, files)}
        value = methods.call(public_methods(module)[name], request.get("arguments") or {})
        return {"value": values.encode(value, text=bool(getattr(module, pipes.CHOICE, False)))}
    except BaseException as e:
        traceback.print_exc()
        place = find_place(e, files)
        if not name:
            return {"problem": explain(e, place)}
        return {"raised": {"type": name_type(e), "message": str(e), "place": place}}


def find_place(e: BaseException, files: dict[str, str]) -> str:
    """Return the last line of the site's own code that an exception passed, as FILE:LINE."""
    lines: list[tuple[str | None, int | None]] = [(f.filename, f.lineno) for f in traceback.extract_tb(e.__traceback__)]
    if isinstance(e, SyntaxError):
        lines.append((e.filename, e.lineno))
    short = {}
    for name, path in files.items():
        short[path] = name.replace(".", "/") + ("/__init__.py" if path.endswith("/__init__.py") else ".py")
    return next((f"{short[path]}:{line}" for path, line in reversed(lines) if path in short), "")


def name_type(e: BaseException) -> str:
    """Return the name of an exception's type, as Func gave it."""
    home = type(e).__module__
    return f"{'exceptions' if home == 'builtins' else home}.{type(e).__name__}"


def explain(e: BaseException, place: str) -> str:
    """Return why a module cannot be loaded, and the next step."""
    at = f"{place}: " if place else ""
    if isinstance(e, SyntaxError):
        advice = "convert Python 2 with 2to3 or fissix, see docs/migrate/func.md"
        return f"{at}this is not Python 3 ({e.msg}); {advice}"
    if isinstance(e, ModuleNotFoundError):
        return f"{at}{e}; install it for {sys.executable} and reload the agent, or use its name in Python 3"
    return f"{at}{type(e).__name__}: {str(e)[:180]}; fix that, and reload the agent"


def main() -> None:
    """Read the request, and keep standard output for the answer alone."""
    request = json.load(sys.stdin, object_hook=values.decode)
    host = os.getpid()
    wrappers.connect(request.get("built_in") or {}, request.get("key", ""))
    with open(os.dup(1), "w", encoding="utf-8", errors="replace") as out:
        os.dup2(2, 1)
        sys.stdout = sys.stderr
        result = answer(request)
        if os.getpid() == host:  # A child that the module has forked also returns here.
            json.dump(result, out, ensure_ascii=False, separators=(",", ":"))


if __name__ == "__main__":
    main()
