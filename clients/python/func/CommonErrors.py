"""Func's exception for clients."""


class Func_Client_Exception(Exception):
    """The call failed as a whole. An error of one machine is a value: see func.utils.is_error."""

    def __init__(self, value: object = None) -> None:
        super().__init__(value)
        self.value = value
