"""Requests, replies and their signed datagrams. docs/protocol/confd.md has the format."""

from __future__ import annotations

import hmac
import json
import uuid
from dataclasses import asdict, dataclass
from typing import Any

from dominion import constants
from dominion.errors import ConfdClientError, ConfdMagicError, SignatureError

MAGIC = constants.CONFD_MAGIC_FOURCC_BYTES


@dataclass
class ConfdClientRequest:
    """One question. The replies carry its rsalt, which is random unless you give one."""

    type: int | None = None
    query: Any = None
    rsalt: str = ""
    protocol: int = 0

    def __post_init__(self) -> None:
        self.rsalt = self.rsalt or str(uuid.uuid4())
        self.protocol = self.protocol or constants.CONFD_PROTOCOL_VERSION
        if self.type not in constants.CONFD_REQS:
            raise ConfdClientError("Invalid request type")

    def ToDict(self) -> dict[str, Any]:
        """Return the members that are sent."""
        return {name: value for name, value in asdict(self).items() if value is not None}


@dataclass
class ConfdReply:
    """One candidate's answer. A higher serial is newer."""

    protocol: int
    status: int
    answer: Any
    serial: int

    def ToDict(self) -> dict[str, Any]:
        """Return the members."""
        return asdict(self)


def PackMagic(payload: bytes) -> bytes:
    """Return a datagram: the four bytes that mark the protocol, and the payload."""
    return MAGIC + payload


def UnpackMagic(payload: bytes) -> bytes:
    """Return a datagram without the four bytes that mark the protocol."""
    if not payload.startswith(MAGIC):
        raise ConfdMagicError("not a confd datagram")
    return payload[len(MAGIC) :]


def _signature(key: bytes, salt: str, message: str) -> str:
    return hmac.digest(key, (salt + message).encode(), "sha1").hex()


def pack(key: bytes, salt: str, members: object) -> bytes:
    """Return a signed datagram."""
    message = json.dumps(members)
    return PackMagic(json.dumps({"msg": message, "salt": salt, "hmac": _signature(key, salt, message)}).encode())


def unpack(key: bytes, datagram: bytes) -> tuple[str, ConfdReply]:
    """Return the salt and the reply. Raise ValueError for anything else."""
    try:
        outer = json.loads(UnpackMagic(datagram))
        if not hmac.compare_digest(outer["hmac"].lower(), _signature(key, outer["salt"], outer["msg"])):
            raise SignatureError("wrong signature")
        inner = json.loads(outer["msg"])
        numbers = {name: int(inner[name]) for name in ("protocol", "status", "serial")}
        return outer["salt"], ConfdReply(answer=inner.get("answer"), **numbers)
    except (AttributeError, KeyError, OverflowError, RecursionError, TypeError) as e:
        raise ValueError(f"malformed reply: {e!r}") from e
