"""A script that makes a confd client for each query does not run out of descriptors."""

import gc
import os

from dominion.confd import ConfdClient

gc.disable()
before = len(os.listdir("/proc/self/fd"))
for _ in range(50):
    ConfdClient("key", ["127.0.0.1"], print).ReceiveReply(0)
print(len(os.listdir("/proc/self/fd")) - before)
