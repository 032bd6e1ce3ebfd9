"""A copy is checked and applied, and a bad one is undone."""

import pathlib

import dominion

fleet = dominion.Client(delegate=True)
source = pathlib.Path("app.conf")
copied = pathlib.Path("copied.conf").absolute()
for text in "good", "good", "bad":
    source.write_text(text)
    for answer in fleet.copy(source, "low-1", str(copied), validate=f"grep good {copied}", apply="true"):
        print(answer.status, answer.result["changed"], answer.result.get("undone"), copied.read_text())
try:
    fleet.copy(source, "low-1", str(copied), reload=["nginx", "nftables"])
except dominion.Error as error:
    print("--must-reconnect" in str(error))
