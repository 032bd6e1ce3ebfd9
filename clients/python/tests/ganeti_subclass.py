"""Override and read the private members, and replace socket and clock. Arguments: KEYFILE PORT PEERS."""

import json
import sys
from pathlib import Path
from types import SimpleNamespace

from ganeti import confd, constants, errors
from ganeti.confd import client

key, port, peers = Path(sys.argv[1]).read_text(), int(sys.argv[2]), sys.argv[3].split(",")
constants.CONFD_CLIENT_EXPIRE_TIMEOUT = 600
datagrams = []


class Tracing(client.ConfdClient):
    def _PackRequest(self, request, now=None):
        print("pack", request.rsalt, now is not None)
        return super()._PackRequest(request, now)

    def _UnpackReply(self, payload):
        datagrams.append(payload)
        reply, salt = super()._UnpackReply(payload)
        print("unpack", reply.answer, salt)
        return reply, salt

    @staticmethod
    def _NeededReplies(peer_cnt):
        return peer_cnt


class TracingFilter(client.ConfdFilterCallback):
    def _HandleReply(self, up):
        withheld = super()._HandleReply(up)
        print("withheld", withheld, self._answers[up.salt].answer)
        return withheld


store = client.StoreResultCallback()
counter = client.ConfdCountingCallback(TracingFilter(store))
counter.RegisterQuery("one")
tracing = Tracing(key, peers, counter, port)
request = client.ConfdClientRequest(type=constants.CONFD_REQ_CLUSTER_MASTER, rsalt="one")
tracing.SendRequest(request, args="extra", async_=False)
print(tracing.WaitForReply("one", 600), counter._answers, store._answers["one"][0])
entry = tracing._requests["one"]
print(entry.request is request, entry.args, sorted(entry.sent), sorted(entry.rcvd))
print(tracing._hmac_key == key, tracing._confd_port, tracing._family, sorted(tracing._peers))

tracing._hmac_key = "another key"
for datagram in datagrams[0], b"ping":
    try:
        tracing._UnpackReply(datagram)
    except errors.GenericError as e:
        print(type(e).__name__)


def show_datagram(ip, port, payload):
    print(ip, port, json.loads(confd.UnpackMagic(payload))["salt"])


clock = 1000.5
client.time = SimpleNamespace(time=lambda: clock)
client.ConfdAsyncUDPClient = lambda *_: SimpleNamespace(enqueue_send=show_datagram)
offline = client.ConfdClient(key, ["::1"], lambda up: print("upcall", up.type), port)
offline.SendRequest(request)
for clock in 1600, 1601:
    offline.ExpireRequests()
    print(clock, {salt: entry.expiry for salt, entry in offline._requests.items()})
