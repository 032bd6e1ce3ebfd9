"""What a ConfdClient tells its callback, and ready callbacks."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from logging import Logger
from typing import Any

from dominion.confd.wire import ConfdClientRequest, ConfdReply
from dominion.errors import ProgrammerError

UPCALL_REPLY = 1
UPCALL_EXPIRE = 2


@dataclass
class ConfdUpcallPayload:
    """A reply, or the end of a request. At the end the three server_ members are None."""

    salt: str
    type: int
    orig_request: ConfdClientRequest | None = None
    server_reply: ConfdReply | None = None
    server_ip: str | None = None
    server_port: int | None = None
    extra_args: Any = None
    client: Any = None


Callback = Callable[[ConfdUpcallPayload], object]


def checked(callback: Callback) -> Callback:
    """Return the callback, so that a wrong one fails now and not with the first reply."""
    if not callable(callback):
        raise ProgrammerError("callback must be callable")
    return callback


class ConfdFilterCallback:
    """Passes on the first reply, and each newer one with another answer.

    consistent[salt] becomes False when two replies with one serial differ.
    """

    def __init__(self, callback: Callback, logger: Logger | None = None) -> None:
        self._next = checked(callback)
        self._logger = logger
        self._newest: dict[str, ConfdReply] = {}
        self.consistent: dict[str, bool] = {}

    def __call__(self, up: ConfdUpcallPayload) -> None:
        if up.server_reply is None:
            self._newest.pop(up.salt, None)
            self.consistent.pop(up.salt, None)
        elif not self._is_news(up.salt, up.server_reply):
            return
        self._next(up)

    def _is_news(self, salt: str, reply: ConfdReply) -> bool:
        self.consistent.setdefault(salt, True)
        known = self._newest.get(salt)
        if known is None or reply.serial > known.serial:
            self._newest[salt] = reply
            return known is None or bool(reply.answer != known.answer)
        if reply.serial == known.serial and reply.answer != known.answer:
            self.consistent[salt] = False
            if self._logger:
                self._logger.warning("candidates disagree on query %s at serial %s", salt, reply.serial)
        return False


class ConfdCountingCallback:
    """Passes everything on, and knows whether each registered query has a reply."""

    def __init__(self, callback: Callback, logger: Logger | None = None) -> None:
        self._next = checked(callback)
        self._answered: dict[str, bool] = {}

    def RegisterQuery(self, salt: str) -> None:
        """Begin to watch a query."""
        if salt in self._answered:
            raise ProgrammerError("query already registered")
        self._answered[salt] = False

    def AllAnswered(self) -> bool:
        """Return whether each registered query has a reply or has expired."""
        return all(self._answered.values())

    def __call__(self, up: ConfdUpcallPayload) -> None:
        if up.type == UPCALL_EXPIRE:
            self._answered.pop(up.salt, None)
        elif up.salt in self._answered:
            self._answered[up.salt] = True
        self._next(up)


class StoreResultCallback:
    """Keeps the last reply to each query."""

    def __init__(self) -> None:
        self._last: dict[str, ConfdUpcallPayload] = {}

    def GetResponse(self, salt: str) -> tuple[bool, ConfdUpcallPayload | None]:
        """Return whether there is a reply, and the reply."""
        return salt in self._last, self._last.get(salt)

    def __call__(self, up: ConfdUpcallPayload) -> None:
        if up.type == UPCALL_REPLY:
            self._last[up.salt] = up
