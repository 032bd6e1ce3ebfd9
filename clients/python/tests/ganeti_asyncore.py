"""Get replies from asyncore's loop, with select and with poll. Arguments: KEYFILE PORT PEERS."""

import asyncore
import gc
import sys
from pathlib import Path

from ganeti import constants
from ganeti.confd import client

key, port, peers = Path(sys.argv[1]).read_text(), int(sys.argv[2]), sys.argv[3].split(",")
constants.CONFD_CLIENT_EXPIRE_TIMEOUT = 600
answers = []


def collect(up):
    answers.append(up.server_reply.answer)
    if len(answers) == 1:
        raise RuntimeError("a broken callback must not cost the other replies")
    if len(answers) == len(peers):
        asyncore.close_all()


for use_poll in False, True:
    request = client.ConfdClientRequest(type=constants.CONFD_REQ_CLUSTER_MASTER)
    client.ConfdClient(key, peers, collect, port).SendRequest(request)
    gc.collect()  # Only the loop knows the client.
    asyncore.loop(use_poll=use_poll)
    print(answers)
    answers.clear()
