"""The exceptions of this package. Those of confd have Ganeti's names."""


def _escape(text: str) -> str:
    """Make a message safe for a traceback on a terminal. A machine or a stolen overlord may have written it."""
    return "".join(c if c.isprintable() or c in "\n\t" else ascii(c)[1:-1] for c in text)


class Error(Exception):
    """An order was not given, or not followed to its end. The text says which."""

    def __str__(self) -> str:
        return _escape(super().__str__())


class NoMatch(Error):
    """The target names no machine."""


class Incomplete(Error):
    """Some machines failed or did not answer."""


class GenericError(Exception):
    """The base of the errors of the confd client."""


class ProgrammerError(GenericError):
    """An argument has the wrong type."""


class ConfdClientError(GenericError):
    """A confd request cannot be sent."""


class ConfdMagicError(GenericError, ValueError):
    """A datagram does not begin as those of confd do."""


class SignatureError(GenericError, ValueError):
    """A datagram is not signed with the cluster's key."""


class UdpDataSizeError(GenericError):
    """A datagram is too large to be sent."""
