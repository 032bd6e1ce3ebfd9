"""A confd client with the methods and error texts of Ganeti's."""

from __future__ import annotations

import ipaddress
import os
import random
import socket
import time
import weakref
from dataclasses import dataclass, field
from logging import Logger
from pathlib import Path
from typing import Any

from dominion import constants
from dominion.confd import wire
from dominion.confd.callbacks import (
    UPCALL_EXPIRE,
    UPCALL_REPLY,
    Callback,
    ConfdCountingCallback,
    ConfdFilterCallback,
    ConfdUpcallPayload,
    StoreResultCallback,
    checked,
)
from dominion.confd.wire import ConfdClientRequest
from dominion.errors import ConfdClientError, ProgrammerError

__all__ = [
    "UPCALL_EXPIRE",
    "UPCALL_REPLY",
    "ConfdClient",
    "ConfdClientRequest",
    "ConfdCountingCallback",
    "ConfdFilterCallback",
    "ConfdUpcallPayload",
    "GetConfdClient",
    "StoreResultCallback",
]


@dataclass
class _Open:
    request: ConfdClientRequest
    args: object
    expiry: float  # by the monotonic clock
    asked: int
    answered: set[str] = field(default_factory=set)


def _family(peers: list[str]) -> socket.AddressFamily:
    versions = set()
    for peer in peers:
        try:
            versions.add(ipaddress.ip_address(str(peer)).version)
        except ValueError:
            raise ConfdClientError(f"Peer address {peer} invalid") from None
    if len(versions) != 1:
        raise ConfdClientError("Peers must be of same address family" if versions else "Peer list empty")
    return socket.AF_INET6 if 6 in versions else socket.AF_INET


def _default_port() -> int:
    try:
        return socket.getservbyname(constants.CONFD, "udp")
    except OSError:
        return constants.DEFAULT_CONFD_PORT


class ConfdClient:
    """Sends each request to several candidates, and gives the replies to a callback.

    hmac_key is the whole content of the key file, with its line end. peers are IP addresses.
    """

    def __init__(
        self,
        hmac_key: str | bytes,
        peers: list[str],
        callback: Callback,
        port: int | None = None,
        logger: Logger | None = None,
    ) -> None:
        self._callback = checked(callback)
        self.UpdatePeerList(peers)
        self._key = hmac_key.encode() if isinstance(hmac_key, str) else hmac_key
        self._port = port or _default_port()
        self._logger = logger
        self._open: dict[str, _Open] = {}
        self._socket = socket.socket(_family(peers), socket.SOCK_DGRAM)
        weakref.finalize(self, self._socket.close)

    def fileno(self) -> int:
        """Return the socket, for select or asyncio. Call ReceiveReply(0) when it is readable."""
        return self._socket.fileno()

    def UpdatePeerList(self, peers: list[str]) -> None:
        """Replace the candidates."""
        if not isinstance(peers, list):
            raise ProgrammerError("peers must be a list")
        self._peers = peers.copy()

    def SendRequest(
        self, request: ConfdClientRequest, args: object = None, coverage: int = 0, async_: bool = True, **old: bool
    ) -> None:
        """Send a request at once to so many candidates: 0 means up to six, and -1 all."""
        if unknown := old.keys() - {"async"}:
            raise TypeError(f"SendRequest() got an unexpected keyword argument {min(unknown)!r}")
        known = len(self._peers)
        coverage = {0: min(known, constants.CONFD_DEFAULT_REQ_COVERAGE), -1: known}.get(coverage, coverage)
        self.ExpireRequests()
        datagram = wire.pack(self._key, str(int(time.time())), request.ToDict())
        for wrong, text in (
            (coverage > known, "Not enough MCs known to provide the desired coverage"),
            (not request.rsalt, "Missing request rsalt"),
            (request.rsalt in self._open, "Duplicate request rsalt"),
            (request.type not in constants.CONFD_REQS, "Invalid request type"),
            (len(datagram) > constants.MAX_UDP_DATA_SIZE, "Request too big"),
        ):
            if wrong:
                raise ConfdClientError(text)
        targets = set(random.sample(self._peers, known)[:coverage])
        expiry = time.monotonic() + constants.CONFD_CLIENT_EXPIRE_TIMEOUT
        self._open[request.rsalt] = _Open(request, args, expiry, len(targets))
        self._socket.settimeout(None)
        for target in targets:
            try:
                self._socket.sendto(datagram, (target, self._port))
            except OSError as e:  # the others may still make a quorum
                if self._logger:
                    self._logger.warning("request not sent to %s: %s", target, e)

    def FlushSendQueue(self) -> None:
        """Do nothing: SendRequest has sent everything."""

    def ExpireRequests(self) -> None:
        """Forget the requests whose time is over, and tell the callback of each."""
        now = time.monotonic()
        for salt in [salt for salt, entry in self._open.items() if entry.expiry <= now]:
            if entry := self._open.pop(salt, None):  # the callback may have come here again
                self._tell(salt, UPCALL_EXPIRE, entry)

    def _tell(self, salt: str, kind: int, entry: _Open, **server: Any) -> None:
        self._callback(ConfdUpcallPayload(salt, kind, entry.request, extra_args=entry.args, client=self, **server))

    def HandleResponse(self, payload: bytes, ip: str, port: int) -> None:
        """Give a datagram to the callback if it is a signed reply to an open request."""
        try:
            salt, reply = wire.unpack(self._key, payload)
        except ValueError as e:
            if self._logger:
                self._logger.debug("datagram from %s dropped: %s", ip, e)
        else:
            if entry := self._open.get(salt):
                entry.answered.add(ip)
                self._tell(salt, UPCALL_REPLY, entry, server_reply=reply, server_ip=ip, server_port=port)
        self.ExpireRequests()

    def ReceiveReply(self, timeout: float | None = 1) -> bool:
        """Wait for one datagram and handle it. Return whether one came."""
        self._socket.settimeout(timeout)
        try:
            payload, sender = self._socket.recvfrom(1 << 16)
        except (socket.timeout, BlockingIOError):
            return False
        self.HandleResponse(payload, sender[0], sender[1])
        return True

    @staticmethod
    def _NeededReplies(asked: int) -> int:
        return min(asked, asked // 2 + 1)

    def WaitForReply(self, salt: str, timeout: float = constants.CONFD_CLIENT_EXPIRE_TIMEOUT) -> tuple[bool, int, int]:
        """Wait for replies of a majority. Return whether time ran out, how many were asked, and how many replied."""
        deadline = time.monotonic() + timeout
        if entry := self._open.get(salt):
            entry.expiry += timeout
        while entry := self._open.get(salt):
            left = deadline - time.monotonic()
            missing = len(entry.answered) < self._NeededReplies(entry.asked)
            if not missing or left <= 0:
                return missing, entry.asked, len(entry.answered)
            self.ReceiveReply(left)
        return True, 0, 0


def GetConfdClient(callback: Callback) -> ConfdClient:
    """Return a client with the key and the candidates from Ganeti's files on this machine."""
    data = Path(os.environ.get("GANETI_ROOTDIR") or "/", "var/lib/ganeti")
    peers = (data / "ssconf_master_candidates_ips").read_text(encoding="utf-8-sig").split()
    return ConfdClient((data / "hmac.key").read_bytes(), peers, callback)
