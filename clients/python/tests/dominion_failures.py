"""A failure counts after it was read, and output is readable whatever its bytes are."""

import dominion

fleet = dominion.Client(delegate=True)
answers = fleet.call("top-1,low-1", "command.shell", {"script": "test $DOMINION_MACHINE = top-1"})
print(sorted((a.machine, a.ok) for a in answers))
for _ in range(2):
    try:
        print(answers.results())
    except dominion.Incomplete as e:
        print(e)

answers = fleet.call("top-1", "test.ping")
print([a.stdout for a in answers], answers.results())

for script in r"printf 'caf\351'; printf plain >&2", r"printf plain; printf '\377' >&2; exit 1":
    (answer,) = fleet.call("top-1", "command.shell", {"script": script})
    print(answer.ok, answer.stdout, answer.stderr, sorted(key for key in answer.result if key.startswith("std")))
print([(a.status, a.code, a.stdout) for a in fleet.call("top-1,gone", "test.ping") if not a.ok])

argv = ["touch", b"caf\xe9".decode(errors="surrogateescape")]
for send in lambda: fleet.call("top-1", "command.run", {"argv": argv}), lambda: fleet.steps("top-1", [{"run": argv}]):
    try:
        send()
    except dominion.Error as e:
        print("not valid UTF-8" in str(e))
