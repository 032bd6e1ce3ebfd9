"""Ask master candidates for facts about a cluster. In a script for Ganeti, import dominion in place of ganeti."""

from dominion.confd.client import *  # noqa: F403
from dominion.confd.wire import PackMagic as PackMagic
from dominion.confd.wire import UnpackMagic as UnpackMagic
