"""The client side of Func."""
