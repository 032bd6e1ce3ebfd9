"""A list that leaves out the machines below sub-overlords warns of that. The summary of a job is no warning."""

import warnings

import dominion

fleet = dominion.Client()
for ask in (
    dominion.Client(delegate=False).machines,
    dominion.Client(delegate=False).inventory,
    lambda: fleet.machines("top-1"),
    lambda: list(dominion.Client(delegate=True).call("low-1,gone", "test.ping")),
):
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        ask()
    print(any("--delegate" in str(w.message) for w in caught) if caught else "no warning")

with warnings.catch_warnings(record=True) as caught:
    warnings.simplefilter("always")
    answers = list(fleet.call("top-1", "track.check"))
print([a.warning for a in answers], [str(w.message) for w in caught])
