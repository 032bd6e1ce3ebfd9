"""Give orders to a fleet. The dominion program signs and sends them; this package holds no key."""

from dominion.client import Answer, Answers, Client
from dominion.errors import Error, Incomplete, NoMatch

__all__ = ["Answer", "Answers", "Client", "Error", "Incomplete", "NoMatch"]
