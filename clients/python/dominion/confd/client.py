"""A confd client with the methods and error texts of Ganeti's.

Subclasses and tests use the members with an underscore too, and replace this module's time and ConfdAsyncUDPClient.
"""

from __future__ import annotations

import ipaddress
import os
import random
import socket
import time
from dataclasses import dataclass, field
from logging import Logger
from pathlib import Path
from time import monotonic
from typing import Any

from dominion import constants
from dominion.confd import wire
from dominion.confd.callbacks import (
    CONFD_UPCALL_TYPES,
    UPCALL_EXPIRE,
    UPCALL_REPLY,
    Callback,
    ConfdCountingCallback,
    ConfdFilterCallback,
    ConfdUpcallPayload,
    StoreResultCallback,
    checked,
)
from dominion.confd.channel import ConfdAsyncUDPClient
from dominion.confd.wire import ConfdClientRequest
from dominion.errors import ConfdClientError, ProgrammerError, UdpDataSizeError

__all__ = [
    "CONFD_UPCALL_TYPES",
    "UPCALL_EXPIRE",
    "UPCALL_REPLY",
    "ConfdAsyncUDPClient",
    "ConfdClient",
    "ConfdClientRequest",
    "ConfdCountingCallback",
    "ConfdFilterCallback",
    "ConfdUpcallPayload",
    "GetConfdClient",
    "StoreResultCallback",
]


@dataclass
class _Request:
    request: ConfdClientRequest
    args: object
    expiry: float  # It is a value of time.time().
    sent: frozenset[str]
    rcvd: set[str] = field(default_factory=set)


def _find_family(peers: list[str]) -> socket.AddressFamily:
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
        self._SetPeersAddressFamily()
        self._hmac_key = hmac_key
        self._confd_port = port or _default_port()
        self._logger = logger
        self._requests: dict[str, _Request] = {}
        self._socket = ConfdAsyncUDPClient(self, self._family)

    def close(self) -> None:
        """Close the socket. asyncore.loop() returns when it has none left."""
        self._socket.close()

    def fileno(self) -> int:
        """Return the socket, for select or asyncio. Call ReceiveReply(0) when it is readable."""
        return self._socket.fileno()

    def UpdatePeerList(self, peers: list[str]) -> None:
        """Replace the candidates."""
        if not isinstance(peers, list):
            raise ProgrammerError("peers must be a list")
        self._peers = peers.copy()

    def _SetPeersAddressFamily(self) -> None:
        self._family = _find_family(self._peers)

    def _encode_key(self) -> bytes:
        return self._hmac_key.encode() if isinstance(self._hmac_key, str) else self._hmac_key

    def _PackRequest(self, request: ConfdClientRequest, now: float | None = None) -> bytes:
        """Return a request's datagram. Candidates compare now with their own clocks."""
        salt = str(int(time.time() if now is None else now))
        return wire.pack(self._encode_key(), salt, request.ToDict())

    def _UnpackReply(self, payload: bytes) -> tuple[wire.ConfdReply, str]:
        """Return a reply and its salt. Raise ConfdMagicError, SignatureError or another ValueError."""
        salt, reply = wire.unpack(self._encode_key(), payload)
        return reply, salt

    def SendRequest(
        self, request: ConfdClientRequest, args: object = None, coverage: int = 0, async_: bool = True, **old: bool
    ) -> None:
        """Send a request at once to so many candidates: 0 means up to six, and -1 all."""
        if unknown := old.keys() - {"async"}:
            raise TypeError(f"SendRequest() got an unexpected keyword argument {min(unknown)!r}")
        known = len(self._peers)
        coverage = {0: min(known, constants.CONFD_DEFAULT_REQ_COVERAGE), -1: known}.get(coverage, coverage)
        self.ExpireRequests()
        for wrong, text in (
            (coverage > known, "Not enough MCs known to provide the desired coverage"),
            (not request.rsalt, "Missing request rsalt"),
            (request.rsalt in self._requests, "Duplicate request rsalt"),
            (request.type not in constants.CONFD_REQS, "Invalid request type"),
        ):
            if wrong:
                raise ConfdClientError(text)

        now = time.time()
        targets = frozenset(random.sample(self._peers, known)[:coverage])
        datagram = self._PackRequest(request, now=now)
        self._requests[request.rsalt] = _Request(request, args, now + constants.CONFD_CLIENT_EXPIRE_TIMEOUT, targets)
        try:
            self._send_datagram(datagram, targets)
        except UdpDataSizeError:
            del self._requests[request.rsalt]
            raise ConfdClientError("Request too big") from None
        if not old.get("async", async_):
            self.FlushSendQueue()

    def _send_datagram(self, datagram: bytes, targets: frozenset[str]) -> None:
        for target in targets:
            try:
                self._socket.enqueue_send(target, self._confd_port, datagram)
            except OSError as e:  # the others may still make a quorum
                if self._logger:
                    self._logger.warning("request not sent to %s: %s", target, e)

    def FlushSendQueue(self) -> None:
        """Send what a replaced socket has queued. The usual one sends at once."""
        while self._socket.writable():
            self._socket.handle_write()

    def ExpireRequests(self) -> None:
        """Forget the requests whose time is over, and tell the callback of each."""
        now = time.time()
        for salt in [salt for salt, entry in self._requests.items() if entry.expiry <= now]:
            if entry := self._requests.pop(salt, None):  # the callback may have come here again
                self._tell(salt, UPCALL_EXPIRE, entry)

    def _tell(self, salt: str, kind: int, entry: _Request, **server: Any) -> None:
        self._callback(ConfdUpcallPayload(salt, kind, entry.request, extra_args=entry.args, client=self, **server))

    def HandleResponse(self, payload: bytes, ip: str, port: int) -> None:
        """Give a datagram to the callback if it is a signed reply to an open request."""
        try:
            reply, salt = self._UnpackReply(payload)
        except ValueError as e:
            if self._logger:
                self._logger.debug("datagram from %s dropped: %s", ip, e)
        else:
            if entry := self._requests.get(salt):
                entry.rcvd.add(ip)
                self._tell(salt, UPCALL_REPLY, entry, server_reply=reply, server_ip=ip, server_port=port)
        self.ExpireRequests()

    def ReceiveReply(self, timeout: float | None = 1) -> bool:
        """Wait for one datagram and handle it. Return whether one came."""
        return self._socket.process_next_packet(timeout=timeout)

    @staticmethod
    def _NeededReplies(peer_cnt: int) -> int:
        """Return the quorum, which is more than half of the peers.

        Four peers need three replies and six need four, as in Ganeti's code, although the example in its
        documentation says two and three. With only half, both sides of a split network would have a quorum, and
        could name two masters.
        """
        return min(peer_cnt, peer_cnt // 2 + 1)

    def WaitForReply(self, salt: str, timeout: float = constants.CONFD_CLIENT_EXPIRE_TIMEOUT) -> tuple[bool, int, int]:
        """Wait for replies of a majority. Return whether time ran out, how many were asked, and how many replied."""
        deadline = monotonic() + timeout
        if entry := self._requests.get(salt):
            entry.expiry += timeout
        while entry := self._requests.get(salt):
            left = deadline - monotonic()
            missing = len(entry.rcvd) < self._NeededReplies(len(entry.sent))
            if not missing or left <= 0:
                return missing, len(entry.sent), len(entry.rcvd)
            self.ReceiveReply(left)
        return True, 0, 0


def GetConfdClient(callback: Callback) -> ConfdClient:
    """Return a client with the key and the candidates from Ganeti's files on this machine."""
    data = Path(os.environ.get("GANETI_ROOTDIR") or "/", "var/lib/ganeti")
    peers = (data / "ssconf_master_candidates_ips").read_text(encoding="utf-8-sig").split()
    return ConfdClient((data / "hmac.key").read_bytes(), peers, callback)
