"""The UDP socket of a ConfdClient, which asyncore.loop() serves where Python has that module."""

from __future__ import annotations

import functools
import importlib
import logging
import socket
import sys
import warnings
import weakref
from typing import TYPE_CHECKING

from dominion import constants
from dominion.errors import UdpDataSizeError

if TYPE_CHECKING:
    from dominion.confd.client import ConfdClient


@functools.cache
def _find_asyncore() -> tuple[dict[int, object], bool]:
    """Return asyncore's table of sockets, and whether the script had imported that module itself."""
    is_used = "asyncore" in sys.modules
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)
        try:
            return importlib.import_module("asyncore").socket_map, is_used
        except ImportError:  # Python 3.12 has removed it.
            return {}, False


class ConfdAsyncUDPClient:
    """Sends datagrams at once, and gives those that arrive to a client. It has the interface of a dispatcher."""

    accepting = False

    def __init__(self, client: ConfdClient, family: socket.AddressFamily) -> None:
        self.socket = socket.socket(family, socket.SOCK_DGRAM)
        self._table, is_loop_used = _find_asyncore()
        self._table[self.fileno()] = self

        # A script may leave its client to the loop. Otherwise a client that nobody uses must free its socket.
        self.client: ConfdClient = client if is_loop_used else weakref.proxy(client)
        self._finalizer = weakref.finalize(client, self.close)

    def fileno(self) -> int:
        """Return the socket's descriptor."""
        return self.socket.fileno()

    def close(self) -> None:
        """Leave the loop, and close the socket."""
        self._finalizer.detach()
        self._table.pop(self.fileno(), None)
        self.socket.close()

    def enqueue_send(self, ip: str, port: int, payload: bytes) -> None:
        """Send a datagram."""
        if len(payload) > constants.MAX_UDP_DATA_SIZE:
            raise UdpDataSizeError(f"a datagram can have at most {constants.MAX_UDP_DATA_SIZE} bytes")
        self.socket.settimeout(None)
        self.socket.sendto(payload, (ip, port))

    def process_next_packet(self, timeout: float | None = 0) -> bool:
        """Wait for one datagram and handle it. Return whether one came."""
        self.socket.settimeout(timeout)
        try:
            payload, sender = self.socket.recvfrom(1 << 16)
        except (socket.timeout, BlockingIOError):
            return False
        self.handle_datagram(payload, sender[0], sender[1])
        return True

    def handle_datagram(self, payload: bytes, ip: str, port: int) -> None:
        """Give a datagram to the client."""
        self.client.HandleResponse(payload, ip, port)

    def readable(self) -> bool:
        """Return True, because a reply may come at any time."""
        return True

    def writable(self) -> bool:
        """Return False, because no datagram waits to be sent."""
        return False

    def handle_read(self) -> None:
        """Handle a datagram that has arrived."""
        self.process_next_packet()

    def handle_write(self) -> None:
        """Do nothing: enqueue_send has sent everything."""

    def handle_read_event(self) -> None:
        """Serve the loop when the socket is readable."""
        self.handle_read()

    def handle_write_event(self) -> None:
        """Serve the loop when a subclass is writable."""
        self.handle_write()

    def handle_error(self) -> None:
        """Log a callback's exception. The loop goes on, for the replies of the other candidates."""
        logging.getLogger(__name__).exception("a confd reply was not handled")

    # With use_poll, the loop calls this when a callback raises a connection's error. UDP has no connection to close.
    handle_close = handle_error
