"""Go by a map file of one's own."""

from pathlib import Path

from func.overlord.client import Minions, Overlord

Path("own.map").write_text("---\nmid:\n    low:\n        low-1: {}\n")
mapped = Overlord("*-1", delegate=True, mapfile="own.map", nforks=3)
print(mapped.test.ping(), mapped.list_minions(), mapped.local.utils.list_minions())
print(Overlord("*-1", delegate=True, mapfile="missing.map").test.ping())
print(Minions("*").get_all_hosts())
