"""Run the dominion program under Func's names."""

from __future__ import annotations

import base64
import contextlib
import datetime
import json
import subprocess
import sys
from typing import Any
from xmlrpc.client import Binary, DateTime

from dominion import errors, program
from func.CommonErrors import Func_Client_Exception

_MAX_DOCUMENT = 4 << 20  # bytes that func-transmit reads


class Unsendable(TypeError):
    """The arguments of a call cannot be written into a document."""


def run(name: str, *words: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
    """Run one of Func's commands. It needs no link, since the program goes by its first argument."""
    try:
        return subprocess.run(
            [name, *words], executable=program.find(), input=stdin, capture_output=True, encoding="utf-8"
        )
    except (errors.Error, OSError) as e:
        raise Func_Client_Exception(str(e)) from None


def run_aloud(name: str, argv: list[str]) -> int:
    """Run a command on this process's own output, and return its exit status. argv may begin with a program's name."""
    words = argv[1:] if argv and not argv[0].startswith("-") else argv
    sys.stdout.flush()
    try:
        return subprocess.run([name, *words], executable=program.find()).returncode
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
    try:
        text = json.dumps(document, default=_encode, allow_nan=False)
    except (TypeError, ValueError) as e:
        raise Unsendable(str(e)) from None
    if len(text) > _MAX_DOCUMENT:
        raise Unsendable(f"the arguments are larger than {_MAX_DOCUMENT} bytes")
    done = run("func-transmit", *flags, stdin=text)
    try:
        value = json.loads(done.stdout, object_hook=_decode)
    except ValueError:
        raise Func_Client_Exception(done.stderr.strip() or f"dominion exited with status {done.returncode}") from None
    sys.stderr.write(done.stderr)  # warnings, such as of a certificate that ends soon
    if done.returncode not in (program.DONE, program.INCOMPLETE):
        raise Func_Client_Exception(value["message"])
    return value


def unsent_job(names: list[str], error: list[str]) -> str:
    """Return an id for which job_status gives each machine this error, as func-transmit writes such ids."""
    text = json.dumps([{"names": ",".join(names), "error": error[1:]}])
    return "unsent." + base64.urlsafe_b64encode(text.encode()).decode().rstrip("=")


def _encode(value: object) -> object:
    if isinstance(value, Binary):
        value = value.data
    if isinstance(value, (bytes, bytearray)):
        return {"base64": base64.b64encode(value).decode()}
    if isinstance(value, datetime.datetime):
        value = DateTime(value)
    if isinstance(value, DateTime):
        return str(value)
    raise TypeError(f"a {type(value).__name__} cannot be an argument of a method")


def _decode(members: dict[str, Any]) -> object:
    if members.keys() == {"base64"}:
        with contextlib.suppress(TypeError, ValueError):  # then it is a machine's own dictionary
            return Binary(base64.b64decode(members["base64"], validate=True))
    return members
