"""What narrowed a call in Func narrows it here, or raises before anything is sent."""

import os
from collections.abc import Callable
from pathlib import Path

from func.commonconfig import OverlordConfig
from func.CommonErrors import Func_Client_Exception
from func.overlord.client import Minions, Overlord, is_minion
from func.overlord.groups import Groups


def show(case: str, function: Callable[[], object]) -> None:
    try:
        print(f"{case}: {function()}")
    except Func_Client_Exception as e:
        print(f"{case} raises: {e}")


def configure(**keys: object) -> OverlordConfig:
    config = OverlordConfig()
    for key, value in keys.items():
        setattr(config, key, value)
    return config


def call(spec: str, **options: object) -> Overlord:
    return Overlord(spec, delegate=True, **options)


mark, copy = os.path.abspath("mark"), os.path.abspath("copy")
Path("down").write_text("# away\nMID-1\nlow-1\ngone\n")
show("noglobs, a glob", lambda: call("*-1", noglobs=True).command.run(f"touch {mark}"))
show("noglobs, a list", lambda: call("low-1;mid-1", noglobs=True, async_=True).command.run(f"touch {mark}"))
show("noglobs, a copy", lambda: call("*-1", noglobs=True).local.copyfile.send("down", copy))
print("anything done:", os.path.exists(mark) or os.path.exists(copy))
show("noglobs, one match", lambda: call("low-?", noglobs=True).test.add(1, 2))
show("noglobs, one left", lambda: call("low-1;mid-1", noglobs=True, exclude_spec="mid-1").test.add(1, 2))
one = call("low-1", noglobs=True).filter(kernel=os.uname().release)
show("noglobs, a filtered copy", lambda: one.local.copyfile.send("down", copy) and os.path.exists(copy))

ALL = "top-1;mid-1;low-1"
show("host_down_list", lambda: call(ALL, config=configure(host_down_list="down")).test.ping())
show("all are down", lambda: call("low-1", config=configure(host_down_list="down")).test.ping())
show("a plain config", lambda: call(ALL, config=configure(socket_timeout=60)).test.ping())
show("config.delegate", lambda: Overlord("top-1", config=configure()).delegate)
show("another identity", lambda: call(ALL, config=configure(key_file="/srv/weak.pem")))
show("other groups", lambda: call(ALL, config=configure(group_db="/srv/mine.db")))
fleet = call(ALL)
fleet.minions = [url for url in fleet.minions if "mid" in url]
show("fewer minions", fleet.test.ping)
direct = call("*-1")
direct.delegate = False
show("delegate, set later", direct.test.ping)
show("mapfile", lambda: Overlord(ALL, mapfile="mine"))
show("minionmap", lambda: Minions("*", minionmap={"top-1": {}}))
show("a file of groups", lambda: Minions("@web", conf_file="mine"))
show("Groups with a file", lambda: Groups("conf", conf_file="mine"))
show("Func's defaults", lambda: Minions("top-1", minionmap={}, conf_file="/etc/func/groups").get_all_hosts())
groups = Groups(backend="conf", get_hosts_for_spec=lambda _: {"top-1"})
groups.add_hosts_to_group_glob("few", "*")
show("get_hosts_for_spec", lambda: groups.get_hosts(group="few"))
groups.remove_group("few")

show("unknown group", lambda: (Minions("@nosuch").get_all_hosts(), is_minion("@NoSuch:*"), Minions("@x").get_urls()))
show("beside a machine", lambda: Minions("@nosuch;top-1;@other").get_all_hosts())
show("in an exclusion", lambda: Minions("top-1;@nosuch", exclude_spec="@nosuch").get_all_hosts())
show("in an order", lambda: Overlord("top-1;@nosuch").test.ping())
show("in a change", lambda: Groups().add_hosts_to_group_glob("few", "@nosuch"))
