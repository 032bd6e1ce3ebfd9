"""An inventory plugin for Ansible: the machines, groups and facts of a Dominion overlord."""

from __future__ import annotations

import json
import re
import subprocess
from typing import Any

from ansible.errors import AnsibleParserError
from ansible.plugins.inventory import BaseInventoryPlugin, Constructable
from ansible.utils.unsafe_proxy import wrap_var

DOCUMENTATION = """
name: dominion
short_description: Machines, groups and facts of a Dominion overlord
description:
  - Runs C(dominion machines) with your login.
  - Includes the machines below sub-overlords.
  - The name of the inventory file must end in C(dominion.yml) or C(dominion.yaml).
  - Each host has the variables C(dominion_facts), C(dominion_labels) and C(dominion_connected).
extends_documentation_fragment: [constructed]
options:
  plugin:
    description: The name of this plugin.
    required: true
    choices: [dominion]
  target:
    description: The machines, as a Dominion target.
    type: str
    default: "*"
  where:
    description: A condition on facts and labels, as for C(--where).
    type: str
  context:
    description: The operator's context, as for C(--context).
    type: str
  program:
    description: The path of the dominion program.
    type: str
    default: dominion
"""

EXAMPLES = """
# fleet.dominion.yml
plugin: dominion
target: "@web,@db"
keyed_groups:
  - {key: dominion_facts.os, prefix: os}
  - {key: dominion_labels.rack, prefix: rack}
"""

# Ansible runs a template in a host's name, so no name is trusted.
_LABEL = r"[A-Za-z0-9](?:[A-Za-z0-9-]{0,61}[A-Za-z0-9])?"
_MACHINE_NAME = re.compile(rf"(?=.{{1,253}}\Z){_LABEL}(?:\.{_LABEL})*")
_GROUP_NAME = re.compile(r"[A-Za-z0-9._-]{1,64}(?:/[A-Za-z0-9._-]{1,64})?")
_INCOMPLETE = 3  # the program's exit status if some machines are missing


class HostsAsChildren:
    """An inventory whose add_child adds a host. Ansible's own takes a group of that name first."""

    def __init__(self, inventory: Any) -> None:
        self._inventory = inventory

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inventory, name)

    def add_child(self, group: str, host: str) -> None:
        self._inventory.add_host(host, group=group)


class InventoryModule(BaseInventoryPlugin, Constructable):
    """Fills Ansible's inventory from the output of the dominion program."""

    NAME = "dominion"
    inventory: Any

    def verify_file(self, path: str) -> bool:
        return bool(super().verify_file(path)) and path.endswith(("dominion.yml", "dominion.yaml"))

    def parse(self, inventory: Any, loader: Any, path: str, cache: bool = True) -> None:
        super().parse(inventory, loader, path, cache)
        self._read_config_data(path)
        listed = self._list_machines("--facts", may_be_incomplete=False)
        # A sub-overlord has not said whether the target includes these machines. A warning has named them.
        rows = [row for row in listed if not row.get("undecided")]
        groups = {
            row["name"]: [group for group in row["groups"] if self._accepts("group", _GROUP_NAME, group)]
            for row in self._list_machines("--fields=name,groups", may_be_incomplete=len(rows) < len(listed))
        }
        self._warn_of_merged_groups({group for names in groups.values() for group in names})
        for row in rows:
            self._add(row, groups.get(row["name"], []))

    def _accepts(self, what: str, shape: re.Pattern[str], name: object) -> bool:
        """Return whether a name is valid, and warn if it is not."""
        if isinstance(name, str) and shape.fullmatch(name):
            return True
        self.display.warning(f"left out a {what} whose name is invalid: {name!a:.80}")
        return False

    def _warn_of_merged_groups(self, groups: set[str]) -> None:
        first = {"all": "Ansible's group all"}
        for group in sorted(groups):
            name = self._sanitize_group_name(group)
            if name in first:
                self.display.warning(f"Dominion's group {group} is merged with {first[name]}; rename it")
            first.setdefault(name, f"the group {group}")

    def _run(self, command: str, *words: str) -> subprocess.CompletedProcess[bytes]:
        context = [f"--context={self.get_option('context')}"] if self.get_option("context") else []
        argv = [self.get_option("program"), command, *context, *words]
        try:
            return subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, check=False)
        except OSError as error:
            raise AnsibleParserError(f"run {argv[0]}: {error.strerror}; install it, or set program") from error

    def _list_machines(self, columns: str, *, may_be_incomplete: bool) -> list[dict[str, Any]]:
        """Return the rows of the target. An incomplete list is an error, unless undecided machines explain it."""
        where = [f"--where={self.get_option('where')}"] if self.get_option("where") else []
        done = self._run("machines", "--output=jsonl", columns, *where, "--", self.get_option("target"))
        messages = done.stderr.decode(errors="replace").strip()
        rows = [json.loads(line) for line in done.stdout.splitlines()] if done.returncode in (0, _INCOMPLETE) else []
        is_explained = may_be_incomplete or any(row.get("undecided") for row in rows)
        if done.returncode != 0 and not (done.returncode == _INCOMPLETE and is_explained):
            raise AnsibleParserError(messages)
        for message in messages.splitlines():
            self.display.warning(message)
        return [row for row in rows if self._accepts("machine", _MACHINE_NAME, row.get("name"))]

    def _add(self, row: dict[str, Any], groups: list[str]) -> None:
        host = self.inventory.add_host(row["name"])
        for group in groups:
            self.inventory.add_host(host, group=self.inventory.add_group(self._sanitize_group_name(group)))
        # A machine writes its own facts. Without wrap_var, Ansible would run templates in them on this computer.
        variables = {
            "dominion_facts": wrap_var(row.get("facts", {})),
            "dominion_labels": wrap_var(row.get("labels", {})),
            "dominion_connected": row["connected"] is True,
        }
        for name, value in variables.items():
            self.inventory.set_variable(host, name, value)
        strict = self.get_option("strict")
        self._set_composite_vars(self.get_option("compose"), variables, host, strict=strict)
        inventory = self.inventory
        self.inventory = HostsAsChildren(inventory)
        try:
            self._add_host_to_composed_groups(self.get_option("groups"), variables, host, strict=strict)
        finally:
            self.inventory = inventory
        self._add_host_to_keyed_groups(self.get_option("keyed_groups"), variables, host, strict=strict)
        # Ansible would do this with add_child. It takes the host out again if that has another group.
        self.inventory.add_host(host, group="ungrouped")
