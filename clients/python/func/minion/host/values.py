"""Convert between Python's values and the agent's JSON."""

from __future__ import annotations

import base64
import contextlib
import datetime
import math
import os
from collections.abc import Iterable, Mapping
from typing import Any

_MAX_DEPTH = 60  # XML-RPC's answers may nest 64 deep, with what Func's protocol adds.


def decode(members: dict[str, Any]) -> object:
    """Return the argument that a JSON object stands for."""
    if members == {"__nil__": True}:
        return None
    if members.keys() == {"base64"}:
        from xmlrpc.client import Binary  # It is slow to import.

        with contextlib.suppress(TypeError, ValueError):  # Then it is the caller's own dictionary.
            return Binary(base64.b64decode(members["base64"], validate=True))
    return members


def encode(value: Any, depth: int = 0, text: bool = False) -> object:
    """Return a result in the types of JSON, or raise if XML-RPC has no form for it. text decodes bytes of UTF-8."""
    if depth > _MAX_DEPTH:
        raise ValueError(f"the result contains itself, or nests deeper than {_MAX_DEPTH}")
    if text and isinstance(value, bytes):
        value = value.decode(errors="surrogateescape")
    if type(value).__module__ == "xmlrpc.client":
        value = getattr(value, "data", getattr(value, "value", value))  # It is a Binary or a DateTime.
    if isinstance(value, os.PathLike):
        value = os.fspath(value)
    if isinstance(value, str):
        try:
            value.encode()
            return value
        except UnicodeEncodeError:  # It is a file's name or a program's output in another encoding.
            value = value.encode(errors="surrogateescape")
    if isinstance(value, (bytes, bytearray, memoryview)):
        return {"base64": base64.b64encode(value).decode()}
    if isinstance(value, int) and not -(2**63) <= value < 2**63:
        raise OverflowError("int exceeds XML-RPC limits")
    if isinstance(value, float) and not math.isfinite(value):
        raise ValueError(f"the result has the number {value}, which cannot be sent")
    if value is None or isinstance(value, (int, float)):
        return value
    if isinstance(value, datetime.date):
        return value.strftime("%Y%m%dT%H:%M:%S")
    return _encode_container(value, depth + 1, text)


def _encode_container(value: Any, depth: int, text: bool) -> object:
    if isinstance(value, Mapping):
        return {_encode_key(key): encode(member, depth, text) for key, member in value.items()}
    if isinstance(value, (set, frozenset)):
        value = sorted(value, key=repr)  # Equal results of machines are folded.
    if isinstance(value, Iterable):  # keys(), map() and the like gave lists in Python 2.
        return [encode(item, depth, text) for item in value]
    if getattr(value, "__dict__", None) and not callable(value):
        return _encode_container(vars(value), depth, text)
    raise TypeError(f"cannot marshal {type(value)} objects")


def _encode_key(key: object) -> str:
    if isinstance(key, bytes):
        return key.decode(errors="backslashreplace")
    if not isinstance(key, (str, int)):
        raise TypeError("dictionary key must be string")
    return str(key).encode(errors="backslashreplace").decode()
