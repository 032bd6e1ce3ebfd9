"""Steps come from a list or a file, and schedules take them too."""

import pathlib
import warnings

import dominion

fleet = dominion.Client(delegate=True)
steps = [{"id": "sum", "call": "test.add", "with": {"a": 1, "b": 2}}, {"run": ["echo", "\N{GRINNING FACE}"]}]
for machine, result in fleet.steps("top-1,low-1", steps, batch="1").results().items():
    print(machine, [step["status"] for step in result["steps"]], ascii(result["steps"][1]["result"]["stdout"]))
apart = fleet.steps("top-1,low-1", steps, one_per="facts.os", not_after="+1h")
print([a.machine for a in apart])
try:
    fleet.steps("top-1", steps, not_after="+1h")
except dominion.Error as e:
    print("--not-after needs stages" in str(e))
file = pathlib.Path("steps.yaml")
file.write_text("- run: exit 3\n")
print([(a.status, a.reason) for a in fleet.steps("low-1", file)])
print(fleet.set_schedule("sum", "top-*", steps, cron="0 3 * * *", zone="Asia/Tokyo")["machines"])
warnings.filterwarnings("ignore", "dominion schedule list: left out the data that is kept at low,mid")
print([(s["name"], s["when"]) for s in fleet.schedules()])
print(fleet.sign_schedule("sum", until="2y")["state"], fleet.stop_schedule("sum")["state"])
