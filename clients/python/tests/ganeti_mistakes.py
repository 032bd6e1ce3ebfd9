"""Survive a wrong key and wrong arguments. Arguments: KEYFILE PORT PEERS."""

import sys
from pathlib import Path
from types import SimpleNamespace

from ganeti import constants, errors
from ganeti.confd import client

key, port, peers = Path(sys.argv[1]).read_text(), int(sys.argv[2]), sys.argv[3].split(",")
constants.CONFD_CLIENT_EXPIRE_TIMEOUT = 600
confd = client.ConfdClient("wrong key", peers, lambda up: print(up.type, up.server_reply, up.extra_args), port)
ping = client.ConfdClientRequest(type=constants.CONFD_REQ_PING)
confd.SendRequest(ping, coverage=1, async_=False)
print(confd.WaitForReply(ping.rsalt, timeout=0.1), confd.WaitForReply("unknown"), confd.ReceiveReply(0))
for mistake in (
    lambda: confd.SendRequest(ping),
    lambda: confd.SendRequest(ping, coverage=99),
    lambda: confd.SendRequest(client.ConfdClientRequest(type=1, query="x" * 70000)),
    lambda: client.ConfdClientRequest(type=12),
    lambda: client.ConfdClient(key, [], print),
    lambda: client.ConfdClient(key, ["m01"], print),
    lambda: client.ConfdClient(key, ["127.0.0.1", "::1"], print),
    lambda: client.ConfdClient(key, tuple(peers), print),
    lambda: client.ConfdClient(key, peers, None),
):
    try:
        mistake()
    except errors.GenericError as e:
        print(type(e).__name__, e)
constants.CONFD_CLIENT_EXPIRE_TIMEOUT = 0
confd.SendRequest(client.ConfdClientRequest(type=constants.CONFD_REQ_PING), args="late")
confd.ExpireRequests()
print([confd._NeededReplies(n) for n in range(11)])

passed = []
newest = client.ConfdFilterCallback(lambda up: passed.append(up.server_reply.answer))
for serial, answer in (2, "a"), (1, "b"), (3, "a"), (3, "c"), (4, "d"):
    reply = SimpleNamespace(serial=serial, answer=answer)
    newest(client.ConfdUpcallPayload(salt="s", type=client.UPCALL_REPLY, server_reply=reply))
    print(passed, newest.consistent)
