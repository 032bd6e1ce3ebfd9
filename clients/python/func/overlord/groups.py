"""Func's class for groups, over the groups that the overlord keeps."""

from __future__ import annotations

import functools
import re
from collections.abc import Callable, Iterable
from fnmatch import fnmatchcase
from typing import Any, TypeVar, cast

from func.overlord import transmit
from func.overlord.client import Minions, _refuse_group_files

_F = TypeVar("_F", bound=Callable[..., Any])


def _also(**ours: str) -> Callable[[_F], _F]:
    """Let a method also take Func's names for its parameters."""

    def decorate(method: _F) -> _F:
        @functools.wraps(method)
        def renamed(*args: object, **named: object) -> object:
            return method(*args, **{ours.get(name, name): value for name, value in named.items()})

        return cast(_F, renamed)

    return decorate


def _words(text: str | None) -> list[str]:
    return re.findall(r"[^;,\s]+", (text or "").lower())


def _matching(names: Iterable[str], globs: str, but: str | None = None) -> list[str]:
    def fits(name: str, text: str | None) -> bool:
        return any(fnmatchcase(name, glob.lstrip("@")) for glob in _words(text))

    return [name for name in names if fits(name, globs) and not fits(name, but)]


def _named(
    names: Iterable[str], pattern: str | Iterable[str] | None, exact: bool, exclude: Iterable[str] | None
) -> list[str]:
    wanted = [word.lower() for word in ([pattern] if isinstance(pattern, str) else pattern or ()) if word]
    found = {n for n in names if not wanted or (n in wanted if exact else any(word in n for word in wanted))}
    return sorted(found - set(exclude or ()))


def _all() -> dict[str, list[str]]:
    groups: dict[str, list[str]] = {}
    for kind, name in re.findall(r"(Group|Host) : (\S+)", transmit.output("func-group", "--list_all")):
        if kind == "Group":
            members = groups[name] = []
        else:
            members.append(name)
    return groups


def _change(verb: str, group: str, hosts: Iterable[str]) -> None:
    names = list(hosts)
    for first in range(0, len(names), 400):  # an argument has at most 128 KiB
        transmit.output("dominion", "group", verb, "--", group.lower(), ",".join(names[first : first + 400]))


def get_hosts_spec(spec: str) -> set[str]:
    """Return the machines that a target names."""
    return set(Minions(spec).get_all_hosts())


class Groups:
    """Each change takes effect at once, whatever save says. Single changes return (done, why not)."""

    def __init__(self, *_backend: object, **options: Any) -> None:
        self.get_hosts_for_spec = options.pop("get_hosts_for_spec", None) or get_hosts_spec
        options.pop("backend", None)
        files = [file for file in _backend if file not in ("conf", "sqlite", None)]
        _refuse_group_files(options | {repr(file): file for file in files})

    @_also(group_name="name")
    def add_group(self, name: str, save: bool = True) -> tuple[bool, str]:
        """Make an empty group."""
        if name.lower() in _all():
            return False, f"Group name : {name} already exists"
        transmit.output("func-group", f"--add_group={name}")
        return True, ""

    def remove_group(self, group: str, save: bool = True) -> tuple[bool, str]:
        """Forget a group."""
        if group.lower() not in _all():
            return False, f"Group name : {group} doesnt exist"
        transmit.output("dominion", "group", "delete", "--", group.lower())
        return True, ""

    @_also(group_list="groups")
    def remove_group_list(self, groups: Iterable[str]) -> None:
        """Forget several groups."""
        for group in groups:
            self.remove_group(group)

    @_also(group_str="glob")
    def remove_group_glob(self, glob: str) -> None:
        """Forget the groups whose names match."""
        self.remove_group_list(self.get_groups_glob(glob))

    def add_host_to_group(self, group: str, host: str, save: bool = True) -> tuple[bool, str]:
        """Add a machine. The group is made if need be."""
        if self.get_hosts(host, group):
            return False, f"Host is already in database : {host}"
        _change("add", group, [host])
        return True, ""

    @_also(host_list="hosts")
    def add_host_list(self, group: str, hosts: Iterable[str]) -> None:
        """Add several machines."""
        _change("add", group, hosts)

    def add_hosts_to_group(self, group: str, hoststring: str) -> None:
        """Add machines with commas or semicolons between them."""
        _change("add", group, _words(hoststring))

    def add_hosts_to_group_glob(self, group: str, hoststring: str, exclude_string: str | None = None) -> None:
        """Add the machines that match now."""
        hosts = Minions(hoststring, exclude_spec=exclude_string)._resolve(hoststring)
        if self.get_hosts_for_spec is not get_hosts_spec:
            allowed = {host for glob in _words(hoststring) for host in self.get_hosts_for_spec(glob)}
            hosts = [host for host in hosts if host in allowed]
        _change("add", group, hosts)

    @_also(group_name="group")
    def remove_host(self, group: str, host: str, save: bool = True) -> tuple[bool, str]:
        """Take a machine out."""
        if not self.get_hosts(host, group):
            return False, "Non existing group or name"
        _change("remove", group, [host])
        return True, ""

    @_also(host_list="hosts")
    def remove_host_list(self, group: str, hosts: Iterable[str]) -> None:
        """Take several machines out."""
        _change("remove", group, hosts)

    @_also(group_name="group", host_str="glob")
    def remove_host_glob(self, group: str, glob: str, exclude_string: str | None = None) -> None:
        """Take the members out that match."""
        _change("remove", group, _matching(self.get_hosts(group=group), glob, exclude_string))

    def get_groups(
        self, pattern: str | None = None, exact: bool = True, exclude: Iterable[str] | None = None
    ) -> list[str]:
        """Return names of groups. Without exact, the pattern may be a part of a name."""
        return _named(_all(), pattern, exact, exclude)

    @_also(group_string="glob")
    def get_groups_glob(self, glob: str, exclude_string: str | None = None) -> list[str]:
        """Return the names of the groups that match."""
        return _matching(_all(), glob, exclude_string)

    def get_hosts(
        self,
        pattern: str | Iterable[str] | None = None,
        group: str | None = None,
        exact: bool = True,
        exclude: Iterable[str] | None = None,
    ) -> list[str]:
        """Return members of a group."""
        return _named(_all().get((group or "").lower(), ()), pattern, exact, exclude)

    @_also(host_string="spec")
    def get_hosts_glob(self, spec: str, exclude_string: str | None = None) -> list[str]:
        """Return the members that "@group:glob;@other" names."""
        groups = _all()

        def members(text: str) -> set[str]:
            parts = (part.strip().lstrip("@").partition(":") for part in text.lower().split(";"))
            return {host for group, _, glob in parts for host in _matching(groups.get(group, ()), glob or "*")}

        return sorted(members(spec) - members(exclude_string or ""))

    def get_group_names(self) -> list[str]:
        """Return the names of all groups."""
        return self.get_groups()

    def get_hosts_by_group_glob(self, group_glob_str: str) -> list[str]:
        """Do as get_hosts_glob."""
        return self.get_hosts_glob(group_glob_str)

    def show(self) -> None:
        """Print all groups with their members."""
        print(transmit.output("func-group", "--list_all"), end="")

    def save_changes(self) -> None:
        """Do nothing: the overlord has every change already."""
