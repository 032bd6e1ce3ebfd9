"""A damaged datagram is a ValueError, or says what the whole one said."""

import contextlib
import random

from dominion.confd import wire

chance = random.Random(1)
members = {"protocol": 1, "status": 0, "answer": ["ü"], "serial": 7}
whole = wire.pack(b"key", "salt", members)
damaged = [b"plj0" + b"[" * 60000, b"plj0[]", b'plj0{"hmac":1}', wire.pack(b"other", "forged", members)]
damaged += [wire.pack(b"key", "s", m) for m in (None, [], {}, {**members, "serial": float("inf")})]
for _ in range(20000):
    at = chance.randrange(len(whole))
    damaged.append(whole[:at] + chance.randbytes(chance.randrange(3)) + whole[at + chance.randrange(9) :])
accepted = set()
for datagram in damaged:
    with contextlib.suppress(ValueError):
        accepted.add(repr(wire.unpack(b"key", datagram)))
print(*accepted)
