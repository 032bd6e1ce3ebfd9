"""Ask master candidates for facts about a cluster. In a script for Ganeti, import dominion in place of ganeti.

The modules constants and errors have only the names that concern confd. The client sends each
request immediately, and drops malformed replies without an exception. As in Ganeti, a request
expires only when the client sends or receives, or when you call ExpireRequests().
"""

from dominion.confd.client import *  # noqa: F403
from dominion.confd.wire import PackMagic as PackMagic
from dominion.confd.wire import UnpackMagic as UnpackMagic
