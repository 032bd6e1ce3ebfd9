"""Run the dominion program under Func's names."""

from __future__ import annotations

import base64
import contextlib
import json
import subprocess
import sys
from typing import Any
from xmlrpc.client import Binary, DateTime

from dominion import errors, program
from func.CommonErrors import Func_Client_Exception


def run(name: str, *words: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
    """Run one of Func's commands. It needs no link, since the program goes by its first argument."""
    try:
        return subprocess.run(
            [name, *words], executable=program.find(), input=stdin, capture_output=True, encoding="utf-8"
        )
    except (errors.Error, OSError) as e:
        raise Func_Client_Exception(str(e)) from None


def output(name: str, *words: str) -> str:
    """Return what a command prints. Raise if it fails."""
    done = run(name, *words)
    if done.returncode != program.DONE:
        raise Func_Client_Exception(done.stderr.strip())
    return done.stdout


def transmit(flags: list[str], document: dict[str, object]) -> Any:
    """Return func-transmit's answer to a document."""
    done = run("func-transmit", *flags, stdin=json.dumps(document, default=_encode))
    try:
        value = json.loads(done.stdout, object_hook=_decode)
    except ValueError:
        raise Func_Client_Exception(done.stderr.strip() or f"dominion ended with status {done.returncode}") from None
    sys.stderr.write(done.stderr)  # warnings, such as of a certificate that ends soon
    if done.returncode not in (program.DONE, program.INCOMPLETE):
        raise Func_Client_Exception(value["message"])
    return value


def _encode(value: object) -> object:
    if isinstance(value, Binary):
        value = value.data
    if isinstance(value, (bytes, bytearray)):
        return {"base64": base64.b64encode(value).decode()}
    if isinstance(value, DateTime):
        return str(value)
    raise TypeError(f"a {type(value).__name__} cannot be an argument of a method")


def _decode(members: dict[str, Any]) -> object:
    if members.keys() == {"base64"}:
        with contextlib.suppress(TypeError, ValueError):  # then it is a machine's own dictionary
            return Binary(base64.b64decode(members["base64"], validate=True))
    return members
