"""Send a file in both of Func's ways, and fetch it."""

import os
from pathlib import Path
from xmlrpc.client import Binary

from func.overlord.client import Overlord

far, data = Overlord("*-1", exclude_spec="top*;mid*", delegate=True), bytes(range(256))
print(far.copyfile.copyfile(os.path.abspath("a file"), Binary(data), 0o600, os.getuid(), os.getgid()))
print(far.local.copyfile.send("a file", os.path.abspath("sent")))
print(far.local.getfile.get(os.path.abspath("sent"), "back"), os.listdir("back"))
print(Path("back/low-1/sent").read_bytes() == data, far.test.echo(Binary(data))["low-1"].data == data)
print(far.local.getfile.get("/no/such/file", "back")[0])
far.filter(kernel="none").local.copyfile.send("a file", os.path.abspath("unwanted"))
print(os.path.exists("unwanted"))
