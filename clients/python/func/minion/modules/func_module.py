"""The base class of custom modules."""

from __future__ import annotations

import contextlib
import functools
import inspect
import os
import shutil
import tempfile
from collections.abc import Callable
from typing import Any

from certmaster.config import BaseConfig, read_config
from func.commonconfig import FuncdConfig
from func.logger import LogFactory
from func.minion import func_arg

CONFIG_DIR = "/etc/func"


class FuncModule:
    """A module. Callers reach each method whose name does not begin with an underscore."""

    version = "0.0.0"
    api_version = "0.0.0"
    description = "No Description provided"
    logger = LogFactory.get_instance()

    class Config(BaseConfig):
        """The options in /etc/func/modules/CLASS.conf. Their values are in self.options."""

    def __init_subclass__(cls) -> None:
        # Methods write to the log of their call as self.METHOD.logger.
        for method in vars(cls).values():
            if inspect.isfunction(method):
                vars(method)["logger"] = FuncModule.logger

    def __init__(self) -> None:
        self.config = read_config(f"{CONFIG_DIR}/minion.conf", FuncdConfig)
        self.options_file = f"{CONFIG_DIR}/modules/{type(self).__name__}.conf"
        self.options = read_config(self.options_file, self.Config)

    def module_version(self) -> Any:
        """Returns the module's version."""
        return self.version

    def module_api_version(self) -> Any:
        """Returns the version of its interface."""
        return self.api_version

    def module_description(self) -> Any:
        """Returns its description."""
        return self.description

    def list_methods(self) -> list[str]:
        """Lists its methods."""
        return list(public_methods(self))

    def get_method_args(self) -> dict[str, Any]:
        """Describes the registered arguments."""
        return func_arg.check_registered(self, self.register_method_args() or {})

    def config_items(self) -> list[tuple[str, Any]]:
        """Lists its options and their values."""
        return self.options.items()

    def save_config(self) -> bool:
        """Writes its configuration file."""
        path = os.path.realpath(self.options_file)
        os.makedirs(os.path.dirname(path), mode=0o755, exist_ok=True)
        # Other calls read the file meanwhile, and a full disk must not empty it.
        fd, draft = tempfile.mkstemp(prefix=".", dir=os.path.dirname(path))
        try:
            with open(fd, "w", encoding="utf-8", errors="surrogateescape") as f:
                self.options.write(f)
                f.flush()
                os.fsync(fd)
            with contextlib.suppress(FileNotFoundError):
                old = os.stat(path)
                os.chown(draft, old.st_uid, old.st_gid)
                shutil.copymode(path, draft)
            os.replace(draft, path)
        except BaseException:
            os.unlink(draft)
            raise
        return True

    def grep(self, word: str) -> Any:
        """Searches the module's results for a word."""
        return {}

    def register_method_args(self) -> dict[str, Any]:
        """Return the descriptions of the methods' arguments. Modules override it."""
        return {}

    def register_rpc(self, handlers: dict[str, Any], module_name: str) -> None:
        """Add the public methods to a table, by their full names."""
        handlers.update({f"{module_name}.{name}": method for name, method in public_methods(self).items()})


def public_methods(module: FuncModule) -> dict[str, Callable[..., Any]]:
    """Return the methods that callers may reach, sorted by name."""
    found: dict[str, Callable[..., Any]] = {}
    for name in dir(module):
        if name.startswith("_") or name in ("register_rpc", "register_method_args"):
            continue
        if isinstance(inspect.getattr_static(module, name, None), (property, functools.cached_property)):
            continue  # Looking at it would run it.
        method = getattr(module, name, None)
        if getattr(method, "wraps_built_in", False):
            continue  # Callers need the built-in method's own name, for which policies and confirmations are written.
        if inspect.ismethod(method) and (method.__self__ is module or method.__self__ is type(module)):
            found[name] = method
    return found


def findout(fn: Callable[[Any, str], Any]) -> Callable[[Any, str], dict[str, Any]]:
    """Decorate a grep that returns its matches by method. It gets the word in lower case."""

    @functools.wraps(fn)
    def grep(self: Any, word: str) -> dict[str, Any]:
        matches = fn(self, word.strip().lower()) or {}
        return {f"{type(self).__module__}.{method.__name__}": found for method, found in matches.items() if found}

    return grep
