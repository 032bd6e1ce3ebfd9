"""Import a site's files under the names that they had in Func."""

from __future__ import annotations

import functools
import importlib
import os
import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec
from types import ModuleType

from func.minion.host import wrappers
from func.minion.modules.func_module import FuncModule

PACKAGE = "func.minion.modules"

# Func had its own directory on the search path.
_SHORT_NAMES = {
    "func_module": f"{PACKAGE}.func_module",
    "modules": PACKAGE,
    "codes": "func.minion.codes",
    "func_arg": "func.minion.func_arg",
    "sub_process": "func.minion.sub_process",
}


class Importer:
    """Imports only the files that the agent has checked, and never compiled code beside them."""

    def __init__(self, module: str, files: dict[str, str], unsafe: dict[str, str]) -> None:
        self.module, self.files, self.unsafe = module, files, unsafe

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        """Find a file by its full name, or by the short name by which Python 2 found a neighbour."""
        own = name.removeprefix(f"{PACKAGE}.")
        if own == name:
            real = self._full_name(name)
            return ModuleSpec(name, self, loader_state=real) if real else None  # type: ignore[arg-type]
        if own in self.unsafe:
            raise ImportError(self.unsafe[own])
        if own not in self.files:
            return ModuleSpec(name, wrappers.Loader()) if own in wrappers.METHODS else None  # type: ignore[arg-type]
        file = self.files[own]
        package = os.path.basename(file) == "__init__.py"
        spec = ModuleSpec(name, self, origin=file, is_package=package)  # type: ignore[arg-type]
        spec.has_location = True
        return spec

    def _full_name(self, name: str) -> str | None:
        first, _, rest = name.partition(".")
        if first in _SHORT_NAMES:
            return f"{_SHORT_NAMES[first]}.{rest}".rstrip(".")
        parts = self.module.split(".")
        for depth in range(len(parts), -1, -1):
            own = ".".join([*parts[:depth], name])
            # A module ldap that imports ldap means the library, even if that is missing.
            if own != self.module and (own in self.files or own in self.unsafe):
                return f"{PACKAGE}.{own}"
        return f"{PACKAGE}.{name}" if name in wrappers.METHODS else None

    def create_module(self, spec: ModuleSpec) -> None:
        """Leave the creation of the module to Python."""

    def exec_module(self, module: ModuleType) -> None:
        """Run a file, or make a short name stand for the module with the full name."""
        spec = module.__spec__
        assert spec is not None
        if spec.origin is None:
            sys.modules[spec.name] = importlib.import_module(spec.loader_state)
            return
        with open(spec.origin, "rb") as f:
            code = compile(f.read(), spec.origin, "exec", dont_inherit=True)
        exec(code, vars(module))


def _prefer_fork() -> None:
    """Restore the earlier default. Otherwise children import the module anew, and they lack our importer."""
    import multiprocessing

    # A module may still choose for itself, which is otherwise allowed only once.
    choose = functools.partial(multiprocessing.set_start_method, force=True)
    multiprocessing.set_start_method = choose
    choose("fork")


def load(name: str, files: dict[str, str], unsafe: dict[str, str]) -> FuncModule | None:
    """Return an instance of a file's class, or None if it has none."""
    if sys.version_info >= (3, 14):
        _prefer_fork()
    sys.meta_path.append(Importer(name, files, unsafe))  # It comes last, so that no file hides a library.
    code = importlib.import_module(f"{PACKAGE}.{name}")
    classes = [
        value
        for _, value in sorted(vars(code).items())
        if isinstance(value, type) and issubclass(value, FuncModule) and value is not FuncModule
    ]
    classes = [c for c in classes if not wrappers.is_wrapper(c)]  # A file that imports command is no second command.
    # Of several classes, Func took the last by name.
    classes = [c for c in classes if c.__module__ == code.__name__] or classes
    return classes[-1]() if classes else None
