"""The client for new scripts."""

from __future__ import annotations

import base64
import contextlib
import json
import subprocess
import tempfile
from collections.abc import Generator, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Literal

from dominion import program
from dominion.errors import Error, Incomplete, NoMatch


@dataclass(frozen=True)
class Answer:
    """What became of an order on one machine."""

    machine: str
    status: Literal["answered", "failed", "unreachable", "skipped"]
    reason: str  # empty if the machine answered
    result: Any  # as "dominion modules METHOD" describes it; None if there is none
    cut: int = 0  # bytes of the result that the overlord did not keep

    @property
    def ok(self) -> bool:
        """Whether the method succeeded."""
        return self.status == "answered"


class Answers(Iterator[Answer]):
    """The answers to one order, as they come. Each machine has exactly one."""

    def __init__(self, source: Generator[Answer, None, None]) -> None:
        self._source = source
        self._first = next(source, None)  # gives the order now, even if nobody iterates

    def __next__(self) -> Answer:
        first, self._first = self._first, None
        return first or next(self._source)

    def results(self) -> dict[str, Any]:
        """Wait for the remaining results, and return them by machine. Raise Incomplete if one is missing."""
        answers = sorted(self, key=lambda a: a.machine)
        missing = [f"{a.machine}: {a.reason or 'the result was not kept'}" for a in answers if not a.ok or a.cut]
        if missing:
            raise Incomplete("; ".join(missing))
        return {a.machine: a.result for a in answers}

    def close(self) -> None:
        """Stop following the job. It goes on at the overlord."""
        self._first = None
        self._source.close()


class Client:
    """Gives orders as the user who runs the script. The arguments are the flags of the same names."""

    def __init__(
        self,
        *,
        context: str | None = None,
        state: str | None = None,
        overlord: str | None = None,
        delegate: bool | None = None,
    ) -> None:
        self._flags = program.flags(context=context, state=state, overlord=overlord, delegate=delegate)

    def call(
        self,
        target: str,
        method: str,
        args: Mapping[str, object] | None = None,
        *,
        exclude: str | None = None,
        where: str | None = None,
        timeout: float | None = None,
        wait_for: float | None = None,
        yes_count: int | None = None,
    ) -> Answers:
        """Call a method, and return when the first machine has answered. Times are seconds.

        A machine that fails is an Answer. An order that is refused raises Error.
        """
        flags = program.flags(
            exclude=exclude, where=where, timeout=_duration(timeout), wait_for=_duration(wait_for), yes_count=yes_count
        )
        words = ["call", "--output=jsonl", "--args=-", *self._flags, *flags, "--", target, method]
        return Answers(_follow(words, json.dumps(dict(args or {}), default=_encode).encode()))


def _duration(seconds: float | None) -> str | None:
    return None if seconds is None else f"{seconds:f}s"


def _encode(value: object) -> object:
    if isinstance(value, (bytes, bytearray)):
        return {"base64": base64.b64encode(value).decode()}
    raise TypeError(f"a {type(value).__name__} cannot be an argument of a method")


def _follow(words: list[str], arguments: bytes) -> Generator[Answer, None, None]:
    """Run the program. The arguments go through a pipe, since they may be secret."""
    with tempfile.TemporaryFile() as messages:
        child = subprocess.Popen(
            [program.find(), *words], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=messages
        )
        assert child.stdin is not None and child.stdout is not None
        try:
            with contextlib.suppress(BrokenPipeError), child.stdin:  # its message says why it ended early
                child.stdin.write(arguments)
            for line in child.stdout:
                if line.endswith(b"\n"):
                    doc = json.loads(line)
                    yield Answer(doc["machine"], doc["status"], doc["reason"], doc["result"], doc.get("cut", 0))
            status = child.wait()
        finally:
            child.kill()  # a gentler signal would cancel the job
            child.wait()
            child.stdout.close()
        if status not in (program.DONE, program.INCOMPLETE):
            messages.seek(0)
            text = messages.read().decode(errors="replace").strip() or f"dominion ended with status {status}"
            raise NoMatch(text) if status == program.NO_MATCH else Error(text)
