"""Ask several questions at once. Arguments: KEYFILE PORT PEERS."""

import sys
from pathlib import Path

from ganeti import constants
from ganeti.confd import client

key, port, peers = Path(sys.argv[1]).read_text(), int(sys.argv[2]), sys.argv[3].split(",")
lines = []


def note(up):
    if up.type == client.UPCALL_REPLY:
        lines.append((up.extra_args, up.orig_request.query, up.server_reply.status, up.server_reply.answer))


counter = client.ConfdCountingCallback(note)
confd = client.ConfdClient(key, peers, client.ConfdFilterCallback(counter), port, None)
for number, node in enumerate(["m01", "m02", "unknown"]):
    request = client.ConfdClientRequest(type=constants.CONFD_REQ_NODE_ROLE_BYNAME, query=node)
    counter.RegisterQuery(request.rsalt)
    confd.SendRequest(request, args=number, coverage=-1)
confd.FlushSendQueue()
while not counter.AllAnswered():
    confd.ReceiveReply()
print(sorted(lines))
