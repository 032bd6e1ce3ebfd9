"""Keep a group, and call it."""

from func.overlord.client import Overlord
from func.overlord.groups import Groups

groups = Groups()
print(groups.add_group("Webs"), groups.add_group("webs"))
groups.add_hosts_to_group("webs", "low-1; mid-1")
groups.add_hosts_to_group_glob("webs", "*", exclude_string="mid")
print(groups.add_host_to_group("webs", "low-1"), groups.get_hosts(group="webs"))
print(Overlord("@webs:low*;top-1", delegate=True).test.ping())
print(groups.get_hosts_glob("@webs", "@webs:t*"), groups.get_groups("eb", exact=False))
groups.remove_host_glob("webs", "*", "low*,mid*")
print(groups.remove_host("webs", "mid-1"), groups.remove_host("webs", "mid-1"))
groups.show()
groups.remove_group_glob("w*")
print(groups.get_groups())
