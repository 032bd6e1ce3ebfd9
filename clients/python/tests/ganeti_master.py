"""Ask a quorum who the master is. Arguments: KEYFILE PORT PEERS."""

import sys
from pathlib import Path

from ganeti import constants
from ganeti.confd import client

key, port, peers = Path(sys.argv[1]).read_text(), int(sys.argv[2]), sys.argv[3].split(",")
store = client.StoreResultCallback()
newest = client.ConfdFilterCallback(store)
confd = client.ConfdClient(key, peers, newest, port=port)
fields = {constants.CONFD_REQQ_FIELDS: [constants.CONFD_REQFIELD_NAME, constants.CONFD_REQFIELD_MNODE_PIP]}
for query in None, fields:
    request = client.ConfdClientRequest(type=constants.CONFD_REQ_CLUSTER_MASTER, query=query)
    confd.SendRequest(request, async_=False)
    print(confd.WaitForReply(request.rsalt, timeout=60), newest.consistent[request.rsalt])
    have, up = store.GetResponse(request.rsalt)
    print(have, up.server_reply.status, up.server_reply.answer, up.server_ip in peers, up.client is confd)
