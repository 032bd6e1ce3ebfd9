"""Func's exception for clients."""

import errno

from dominion.errors import _escape


class Func_Client_Exception(Exception):
    """The call failed as a whole. An error of one machine is a value: see func.utils.is_error."""

    def __init__(self, value: object = None) -> None:
        super().__init__(value)
        self.value = value

    def __str__(self) -> str:
        return _escape(super().__str__())


def canIgnoreSocketError(e: BaseException) -> bool:
    """Return whether an error only says that a connection was refused or reset."""
    return not e.args or e.args[0] in (errno.ECONNREFUSED, errno.ECONNRESET)


def canIgnoreSSLError(e: BaseException) -> bool:
    """Return whether an error of TLS only says that the other side is not there, or speaks no TLS."""
    text = str(e).lower()
    absent = any(words in text for words in ("no certificate returned", "wrong version number", "unexpected eof"))
    return absent or (bool(e.args) and canIgnoreSocketError(e))
