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
CONFD_UPCALL_TYPES = frozenset((UPCALL_REPLY, UPCALL_EXPIRE))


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


def _contradicts(one: ConfdReply, other: ConfdReply) -> bool:
    return one.serial == other.serial and bool(one.answer != other.answer)


class ConfdFilterCallback:
    """Passes on the first reply, and each newer one with another answer.

    consistent[salt] becomes False when two replies with one serial differ.
    """

    def __init__(self, callback: Callback, logger: Logger | None = None) -> None:
        self._callback = checked(callback)
        self._logger = logger
        self._answers: dict[str, ConfdReply] = {}
        self.consistent: dict[str, bool] = {}

    def __call__(self, up: ConfdUpcallPayload) -> None:
        if up.server_reply is None:
            self._HandleExpire(up)
        elif self._HandleReply(up):
            return
        self._callback(up)

    def _HandleExpire(self, up: ConfdUpcallPayload) -> None:
        self._answers.pop(up.salt, None)
        self.consistent.pop(up.salt, None)

    def _HandleReply(self, up: ConfdUpcallPayload) -> bool:
        """Record a reply, and return whether to withhold it."""
        reply, known = up.server_reply, self._answers.get(up.salt)
        assert reply is not None
        self.consistent.setdefault(up.salt, True)
        if known is None or reply.serial > known.serial:
            self._answers[up.salt] = reply
            if known is None or reply.answer != known.answer:
                return False
        if _contradicts(reply, known):
            self.consistent[up.salt] = False
        self._LogFilter(up.salt, reply, known)
        return True

    def _LogFilter(self, salt: str, new_reply: ConfdReply, old_reply: ConfdReply) -> None:
        if self._logger and _contradicts(new_reply, old_reply):
            self._logger.warning("candidates disagree on query %s at serial %s", salt, new_reply.serial)


class ConfdCountingCallback:
    """Passes everything on, and knows whether each registered query has a reply."""

    def __init__(self, callback: Callback, logger: Logger | None = None) -> None:
        self._callback = checked(callback)
        self._logger = logger
        self._answers: dict[str, int] = {}  # It counts the replies, by salt.

    def RegisterQuery(self, salt: str) -> None:
        """Begin to watch a query."""
        if salt in self._answers:
            raise ProgrammerError("query already registered")
        self._answers[salt] = 0

    def AllAnswered(self) -> bool:
        """Return whether each registered query has a reply or has expired."""
        return all(self._answers.values())

    def __call__(self, up: ConfdUpcallPayload) -> None:
        if up.type == UPCALL_EXPIRE:
            self._HandleExpire(up)
        else:
            self._HandleReply(up)
        self._callback(up)

    def _HandleExpire(self, up: ConfdUpcallPayload) -> None:
        self._answers.pop(up.salt, None)

    def _HandleReply(self, up: ConfdUpcallPayload) -> None:
        if up.salt in self._answers:
            self._answers[up.salt] += 1


class StoreResultCallback:
    """Keeps the last reply to each query."""

    def __init__(self) -> None:
        self._answers: dict[str, tuple[bool, ConfdUpcallPayload]] = {}

    def GetResponse(self, salt: str) -> tuple[bool, ConfdUpcallPayload | None]:
        """Return whether there is a reply, and the reply."""
        return self._answers.get(salt, (False, None))

    def __call__(self, up: ConfdUpcallPayload) -> None:
        if up.type == UPCALL_REPLY:
            self._HandleReply(up)
        else:
            self._HandleExpire(up)

    def _HandleExpire(self, up: ConfdUpcallPayload) -> None:
        """Keep the reply, which the script may not have read yet."""

    def _HandleReply(self, up: ConfdUpcallPayload) -> None:
        self._answers[up.salt] = True, up
