"""Answers come one by one, and refusals are exceptions."""

import os

import dominion

fleet = dominion.Client(delegate=True)
slow = f"until test $DOMINION_MACHINE = low-1 -o -e {os.getcwd()}/seen; do sleep 0.1; done; wc -c"
for answer in fleet.call("top-1,low-1", "command.run", {"argv": ["sh", "-c", slow], "stdin": b"\xff\0"}, timeout=600):
    print(answer.machine, answer.ok, answer.result["stdout"].strip())
    os.makedirs("seen", exist_ok=True)
print(fleet.call("*-1", "test.add", {"a": 1, "b": 2}, exclude="mid-1").results())
print(sorted((a.machine, a.status) for a in fleet.call("low-1,gone", "test.ping")))
for target, method in ("x*", "test.ping"), ("low-1", "test.nothing"), ("gone,low-1", "test.ping"):
    try:
        fleet.call(target, method).results()
    except dominion.Error as e:
        print(type(e).__name__)
left = fleet.call("*-1", "test.ping")
left.close()
print(list(left))
