"""A report over all layers, with errors as values."""

import func.overlord.client as fc
from func.CommonErrors import Func_Client_Exception
from func.utils import is_error

fleet = fc.Overlord("*-1;gone", delegate=True, nforks=10)
for host, result in sorted(fleet.command.run("echo grüß $DOMINION_MACHINE; exit 2").items()):
    print(host, result[0] if is_error(result) else result)
print(fleet.no.such.method()["low-1"][0])
print(fc.Client("low-1", noglobs=True, delegate=True).test.add(1, 2))
print(fc.Overlord("*-1", delegate=True, exclude_spec="mid*").run("test", "echo", [{"a": [1.0, True, "x"]}]))
print(is_error(fc.Overlord("low-1", delegate=True, timeout=0.5).test.sleep(600)["low-1"]))
for spec in "nobody*", "nobody":
    try:
        fc.Overlord(spec)
    except Func_Client_Exception as e:
        print(e)
