"""Tell errors from answers."""

REMOTE_ERROR = "REMOTE_ERROR"


def is_error(result: object) -> bool:
    """Return whether a machine's value is ["REMOTE_ERROR", TYPE, MESSAGE, TRACE]."""
    return isinstance(result, list) and result[:1] == [REMOTE_ERROR]
