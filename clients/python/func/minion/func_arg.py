"""Check what a module's register_method_args returns."""

from __future__ import annotations

import inspect
from typing import Any


class IncompatibleTypesException(Exception):
    """The description of an argument breaks the rules."""


class NonExistingMethodRegistered(Exception):
    """The module lacks a method that it has registered."""


class ArgumentRegistrationError(Exception):
    """A method lacks an argument that the module has registered."""


_COMMON = {"type": str, "optional": bool, "default": object, "description": str, "order": int}
_NUMBER = {"range": (list, tuple), "min": (int, float), "max": (int, float)}
_MANY = {"validator": str}
# The keys that each type allows besides _COMMON, with the types of their values.
_KEYS: dict[str, dict[str, Any]] = {
    "int": _NUMBER,
    "float": _NUMBER,
    "string": {"options": (list, tuple), "min_length": int, "max_length": int, "validator": str},
    "boolean": {},
    "hash": _MANY,
    "list": _MANY,
    "list*": _MANY,
}


def check_registered(module: object, registered: dict[str, Any]) -> dict[str, Any]:
    """Return a copy of the registered methods in which each argument has its position as order."""
    checked = {}
    for name, method in registered.items():
        if not hasattr(module, name):
            raise NonExistingMethodRegistered(f"{name} is not in {type(module).__name__}")
        for key in method.keys() - {"args", "description"}:
            raise IncompatibleTypesException(f"{name} has the key {key}; only args and description are allowed")
        order = list(inspect.signature(getattr(module, name)).parameters)
        args = {}
        for arg, spec in method.get("args", {}).items():
            if arg not in order:
                raise ArgumentRegistrationError(f"The argument {arg} is not in the {name}")
            _check_argument(spec)
            args[arg] = {**spec, "order": order.index(arg)}
        checked[name] = {**method, "args": args}
    return checked


def _check_argument(spec: dict[str, Any]) -> None:
    kind = spec.get("type")
    if kind not in _KEYS:
        raise IncompatibleTypesException(f"the type {kind} is not one of {', '.join(_KEYS)}")
    allowed = {**_COMMON, **_KEYS[kind]}
    for key, value in spec.items():
        if key not in allowed:
            raise IncompatibleTypesException(f"There is no option like {key} in {kind}")
        if not isinstance(value, allowed[key]):
            raise IncompatibleTypesException(f"{key} cannot be a {type(value).__name__}")
    for alone in spec.keys() & {"range", "options"}:
        for other in spec.keys() & _KEYS[kind].keys() - {alone}:
            raise IncompatibleTypesException(f"{alone} and {other} exclude each other")
    if "range" in spec and (len(spec["range"]) != 2 or spec["range"][0] >= spec["range"][1]):
        raise IncompatibleTypesException("range must be [LOW, HIGH]")
