"""A copy is checked and applied, and a bad one is undone. Templates get their variables."""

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
    fleet.copy(source, "low-1", str(copied), apply="reboot", max_machines=1)
except dominion.Error as error:
    print("stops the agent" in str(error))

source.write_text("{{ .name }} {{ .vars.word }}")
variables = {"all": {"word": "general"}, "machines": {"low-1": {"word": "special"}}}
machines = fleet.render(source, "low-1", "/etc/", "out", variables=variables)
print(machines, pathlib.Path("out/low-1/etc/app.conf").read_text())
fleet.copy(source, "low-1", str(copied), template=True, variables={"all": {"word": "a"}}).results()
print(copied.read_text())
step = {"copy": str(source.absolute()), "to": str(copied), "template": True}
fleet.steps("low-1", [step], variables={"all": {"word": "b"}}).results()
print(copied.read_text())
