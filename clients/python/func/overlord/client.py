"""Func's client: Overlord("web*").command.run("uptime") returns a value for each machine."""

from __future__ import annotations

import copy
import json
import math
import os
import re
import sys
import time
from collections.abc import Callable, Iterable
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

from certmaster import commonconfig as certmaster_config
from certmaster.config import read_config
from dominion import program
from func import commonconfig, jobthing
from func.CommonErrors import Func_Client_Exception
from func.minion.facts.overlord_query import OverlordQuery
from func.minion.facts.query import FuncLogicQuery, Q
from func.overlord import transmit
from func.utils import REMOTE_ERROR

if TYPE_CHECKING:
    from func.overlord.groups import Groups

DEFAULT_PORT = 51234
DEFAULT_TIMEOUT = None
DEFAULT_MAPLOC = "/var/lib/func/map"
_NOBODY = "Can't find any minions matching"
_NO_MAP = "has no map yet"
_DENIED = " may not call "
_DOWN_GROUP = "func-hosts-down"
_UNKNOWN_GROUP = re.compile(r'group "([^"]+)" not found; see: dominion group list$')
_CM_FILE = "/etc/certmaster/certmaster.conf"
_GROUP_FILES = ("/etc/func/groups", "/var/lib/certmaster/groups.db")

# With these keys of a config, a script chose its own machines or groups, or an identity with fewer rights.
_NARROWING_KEYS = ["backend", "group_db", "certroot", "key_file", "cert_file"]
_NARROWING_KEYS += ["puppet_minions", "puppet_inventory", "puppet_signed_certs_dir", "puppet_crl"]


def smart_bool(s: object) -> bool:
    """Return the truth of a value that may be a text such as "False"."""
    return str(s or "").strip().lower() not in ("", "false", "f", "n", "0")


def _has_only_func_map() -> bool:
    """Return whether a site has brought a map along from Func, and its default overlord has none yet."""
    if os.environ.get("DOMINION_STATE") or os.environ.get("DOMINION_CONTEXT"):
        return False
    if os.path.exists(f"{DEFAULT_MAPLOC}.fleet") or not os.access(DEFAULT_MAPLOC, os.R_OK):
        return False
    return _NO_MAP in transmit.run("dominion", "map", "show", "--built").stderr


def _map_file(path: str | None) -> tuple[bool, str | None]:
    """Return whether delegation is possible, and by which file. None is the overlord's own map."""
    if path is None:
        return True, None
    if os.path.abspath(path) == DEFAULT_MAPLOC:
        if not _has_only_func_map():
            return True, None
        print(f"the overlord has no map, and {path} may be incomplete; run func-build-map", file=sys.stderr)
    if os.access(path, os.R_OK):
        return True, path
    print("mapfile load failed, switching delegation off", file=sys.stderr)
    return False, None


def _refuse_group_files(options: dict[str, object]) -> None:
    """Raise if an option names a script's own file of groups, where the same name may mean fewer machines."""
    for key, value in options.items():
        if value and value not in _GROUP_FILES:
            raise Func_Client_Exception(f"{key} is not supported: the overlord keeps the groups, and the map")


def _refuse_narrowing_keys(config: object) -> None:
    """Raise if a config differs from the site's files, which were imported, in a key that we cannot follow."""
    files = {commonconfig.OVERLORD_CONFIG_FILE: commonconfig.OverlordConfig, _CM_FILE: certmaster_config.CMConfig}
    for file, kind in files.items():
        for key in filter(kind.isoption, _NARROWING_KEYS):
            value = getattr(config, key, None)
            if value and value != getattr(kind(), key) and value != getattr(read_config(file, kind), key):
                raise Func_Client_Exception(f"config.{key} is not supported; use a target, or an operator's policy")


def _read_hosts_down(config: object) -> set[str]:
    """Return the names in a config's own host_down_list. The group func-hosts-down replaces the default one."""
    path = getattr(config, "host_down_list", None)
    if not path or path == commonconfig.OverlordConfig().host_down_list or not os.path.exists(path):
        return set()
    lines = Path(path).read_text(encoding="utf-8-sig").lower().splitlines()
    return {line.partition("#")[0].strip() for line in lines}


class Minions:
    """The machines that a target names."""

    def __init__(
        self,
        spec: str,
        port: int = DEFAULT_PORT,
        noglobs: bool | None = None,
        verbose: bool | None = None,
        just_fqdns: bool = False,
        groups_backend: str = "conf",
        *,
        exclude_spec: str | None = None,
        delegate: bool | None = None,
        mapfile: str | None = DEFAULT_MAPLOC,
        **files: object,
    ) -> None:
        _refuse_group_files(files)
        if delegate is None and mapfile and os.path.abspath(mapfile) != DEFAULT_MAPLOC:
            raise Func_Client_Exception("mapfile requires delegate=True or delegate=False")
        self.spec, self.port, self.exclude_spec = spec, port, exclude_spec
        self.noglobs, self.verbose, self.just_fqdns = noglobs, verbose, just_fqdns
        self.delegate, mapfile = _map_file(mapfile) if delegate else (delegate, None)
        self._mapfile = mapfile
        self.exclude_flags = program.flags(exclude=exclude_spec or None)
        self.map_flags = program.flags(delegate=self.delegate, map=mapfile)

    def _describe_map(self) -> str:
        """Return the sentence that an error adds about the map in use, if there is one."""
        if self._mapfile:
            return f" The map is {self._mapfile}."
        return " The map is the overlord's; func-build-map updates it." if self.delegate else ""

    def get_all_hosts(self) -> list[str]:
        """Return the names. An unknown group names nobody, but in an exclusion it raises."""
        parts = [part for part in self.spec.split(";") if part.strip()]
        while True:
            try:
                return self._resolve(";".join(parts))
            except Func_Client_Exception as e:
                unknown = _UNKNOWN_GROUP.search(str(e))
                if not unknown or re.search("[!&,]", self.spec):
                    raise
                known = [part for part in parts if part.strip().lower().partition(":")[0] != f"@{unknown[1]}"]
                if known == parts:
                    raise
                if not known:
                    return []
                parts = known

    def _resolve(self, spec: str) -> list[str]:
        """Return the names for a change, which an unknown group must stop."""
        try:
            document: dict[str, object] = {"clients": spec, "method": "list_minions"}
            return list(transmit.transmit(self.exclude_flags + self.map_flags, document))
        except Func_Client_Exception as e:
            if str(e).startswith(_NOBODY):
                return []
            raise

    def get_all_up_hosts(self) -> list[str]:
        """Return the names that calls go to: all but downed_hosts."""
        down = set(self.downed_hosts)
        return [name for name in self.get_all_hosts() if name not in down]

    def get_hosts_for_spec(self, spec: str) -> set[str]:
        """Return the names of another target."""
        return set(Minions(spec, delegate=self.delegate, mapfile=self._mapfile).get_all_hosts())

    def get_urls(self, hosts: Iterable[str] = ()) -> list[str]:
        """Return the addresses that the machines would have with Func, but for downed_hosts."""
        down = set(self.downed_hosts)
        names = [name for name in dict.fromkeys(hosts or self.get_all_hosts()) if name not in down]
        return names if self.just_fqdns else [f"https://{name}:{self.port}" for name in names]

    def is_minion(self) -> bool:
        """Return whether the target names a machine."""
        return bool(self.get_all_hosts())

    @property
    def all_hosts(self) -> set[str]:
        """The names."""
        return set(self.get_all_hosts())

    @cached_property
    def downed_hosts(self) -> list[str]:
        """The members of the group that takes the place of hosts_down.lst."""
        return self.group_class.get_hosts(group=_DOWN_GROUP)

    @cached_property
    def group_class(self) -> Groups:
        """The overlord's groups."""
        from func.overlord.groups import Groups  # that module imports this one

        return Groups()

    @cached_property
    def minionmap(self) -> dict[str, Any]:
        """With delegate=True the map: for each name, the map of the machines below it."""
        tree: dict[str, Any] = {}
        if self.delegate:
            flags = program.flags(map=self._mapfile, output="jsonl")
            for line in transmit.output("dominion", "map", "show", "--built", *flags).splitlines():
                level = tree
                for name in json.loads(line).get("path") or ():
                    level = level.setdefault(name, {})
        return tree


def is_minion(minion_string: str) -> bool:
    """Return whether a target names a machine."""
    return Minions(minion_string).is_minion()


class _Method:
    """The dotted name of a method, as far as it has been written."""

    def __init__(self, overlord: Overlord, name: str) -> None:
        self._overlord, self._name = overlord, name

    def __getattr__(self, name: str) -> _Method:
        if name.startswith("_"):
            raise AttributeError(name)
        return _Method(self._overlord, f"{self._name}.{name}")

    def __call__(self, *args: object, **named: object) -> Any:
        module, _, method = self._name.rpartition(".")
        if not module:
            raise AttributeError(f"no method called: {method}")
        if self._name.startswith("local."):
            return _local(self._name)(self._overlord, *args, **named)
        if named:
            raise TypeError(f"{self._name}() takes no keyword arguments")
        return self._overlord.run(module, method, args)


class CommandAutomagic(_Method):
    """A module or method of an Overlord, by the parts of its name."""

    def __init__(self, clientref: Overlord, base: Iterable[str], nforks: int = 1) -> None:
        super().__init__(clientref, ".".join(base))


class Overlord:
    """Calls methods on the machines of a target, each time as one signed order.

    All machines are called at once, through the overlord. So port, interactive, verbose, nforks and
    init_ssl have no effect. Of config, socket_timeout, host_down_list and delegate=False apply.
    """

    def __init__(
        self,
        server_spec: str,
        port: int = DEFAULT_PORT,
        interactive: bool = False,
        verbose: bool = False,
        noglobs: bool = False,
        nforks: int = 1,
        config: object = None,
        async_: object = False,
        init_ssl: bool = True,
        delegate: bool | None = None,
        mapfile: str | None = DEFAULT_MAPLOC,
        timeout: float | None = None,
        exclude_spec: str | None = None,
        **old: object,
    ) -> None:
        self.async_ = smart_bool(old.pop("async", async_))
        if old:
            raise TypeError(f"Overlord() got an unexpected keyword argument {min(old)!r}")
        self.server_spec, self.exclude_spec, self.port, self.mapfile = server_spec, exclude_spec, port, mapfile
        self.interactive, self.verbose, self.noglobs, self.nforks = interactive, verbose, noglobs, nforks
        self.timeout = timeout or getattr(config, "socket_timeout", None) or DEFAULT_TIMEOUT
        self._config = config
        _refuse_narrowing_keys(config)
        self._down = _read_hosts_down(config)
        if delegate is None and not getattr(config, "delegate", True):
            delegate = False
        self.minions_class = Minions(
            server_spec, port, noglobs, verbose, exclude_spec=exclude_spec, delegate=delegate, mapfile=mapfile
        )
        self.overlord_query = OverlordQuery()
        self._names = self.minions_class._resolve(server_spec)
        if not self._names:
            raise Func_Client_Exception(f'{_NOBODY} "{server_spec}".{self.minions_class._describe_map()}')

    @property
    def delegate(self) -> bool | None:
        """Whether calls reach the machines of sub-overlords. Func let scripts change that between calls."""
        return self.minions_class.delegate

    @delegate.setter
    def delegate(self, value: bool | None) -> None:
        spec = self.minions_class.spec
        self.minions_class = Minions(
            spec, self.port, exclude_spec=self.exclude_spec, delegate=bool(value), mapfile=self.mapfile
        )
        self._names = self.minions_class._resolve(spec)

    @cached_property
    def minions(self) -> list[str]:
        """The addresses that the machines would have with Func. If a script removes some, they are not called."""
        names = [name for name in self._names if name not in self._down]
        return self.minions_class.get_urls(names) if names else []

    def _choose_target(self) -> tuple[str, list[str]]:
        """Return the target of an order, and its flags for exclusions. Raise if it could reach too many machines."""
        machines, names = self.minions_class, self._names
        if "minions" in vars(self) or self._down or (self.noglobs and len(names) > 1):
            listed = {urlsplit(url).hostname or url for url in self.minions}
            names = [name for name in names if name in listed]
            is_whole = len(names) == len(set(self._names) - set(machines.downed_hosts))
        else:
            is_whole = True
        if is_whole and not self._down and not self.noglobs:
            return machines.spec, machines.exclude_flags
        if not names:
            raise Func_Client_Exception(f'{_NOBODY} "{machines.spec}".')
        if self.noglobs and len(names) > 1:
            raise Func_Client_Exception(f'noglobs=True allows one machine, but "{machines.spec}" matches {len(names)}')
        return ";".join(names), []

    @property
    def minionmap(self) -> dict[str, Any]:
        """The map, as Minions has it."""
        return self.minions_class.minionmap

    @cached_property
    def config(self) -> Any:
        """The given configuration, or what Func's file says."""
        return self._config or read_config(commonconfig.OVERLORD_CONFIG_FILE, commonconfig.OverlordConfig)

    @cached_property
    def overlord_config(self) -> Any:
        """The older name of config."""
        return self.config

    @cached_property
    def funcd_config(self) -> Any:
        """What the file of Func's daemon says."""
        return read_config(commonconfig.FUNCD_CONFIG_FILE, commonconfig.FuncdConfig)

    @cached_property
    def cm_config(self) -> Any:
        """What certmaster's file says."""
        return read_config(_CM_FILE, certmaster_config.CMConfig)

    def __getattr__(self, name: str) -> _Method:
        if name.startswith("_"):
            raise AttributeError(name)
        return _Method(self, name)

    def run(
        self, module: str, method: str, args: Iterable[object], nforks: int = 1, timeout: float | None = None
    ) -> Any:
        """Return the values by machine; with noglobs the one value, and with async_ the job's id."""
        if module.partition(".")[0] == "local":
            return _local(f"{module}.{method}")(self, *args)
        minions, query = self.minions_class, self.overlord_query
        flags = program.flags(
            timeout=math.ceil(timeout or self.timeout or 0) or None,
            facts=json.dumps(query.serialize_query()) if query.fact_query else None,
        )
        leave = self.async_ and not minions.delegate  # Func waits for delegated calls
        spec, exclude_flags = self._choose_target()
        call = {"clients": spec, "module": module, "method": method, "parameters": list(args), "async": leave}
        try:
            value = transmit.transmit(exclude_flags + minions.map_flags + flags, call)
        except transmit.Unsendable as e:
            names, error = (
                minions.get_all_up_hosts() if spec == minions.spec else spec.split(";"),
                [REMOTE_ERROR, "exceptions.TypeError", str(e), "nothing was sent"],
            )
            value = transmit.unsent_job(names, error) if leave else {name: list(error) for name in names}
        return next(iter(value.values()), None) if self.noglobs and not leave else value

    def run_direct(self, module: str, method: str, args: Iterable[object], nforks: int = 1) -> Any:
        """Do as run, but only on the machines directly below the overlord."""
        direct = copy.copy(self)
        direct.delegate = False
        return direct.run(module, method, args)

    def cli_return(self, results: dict[str, object]) -> int:
        """Return the greatest whole number among the values, or 0."""
        return max((value for value in results.values() if type(value) is int), default=0)

    def list_minions(self, format: str = "list") -> list[str]:
        """Return the names of the machines."""
        return self.minions_class.get_all_hosts()

    def job_status(self, jobid: str | dict[str, Any]) -> tuple[int, Any]:
        """Return a code of func.jobthing, and the values that have come."""
        return jobthing.job_status(jobid)

    def open_job_ids(self) -> dict[str, int]:
        """Return the codes of open jobs, and of those of the last hour."""
        return jobthing.get_open_ids()

    def tail_log(self, job_id: str, host: str | None = None, remove_old: object = None) -> tuple[None, bool]:
        """Return None, since machines keep no logs of methods, and whether the job has ended."""
        return None, self.job_status(job_id)[0] != jobthing.JOB_ID_PARTIAL

    check_progress = tail_log

    def set_complexq(self, q_object: Q, connector: str | None = None) -> Overlord:
        """Return an Overlord that calls only machines whose facts match. The connector joins earlier conditions."""
        return self._narrowed(self.overlord_query.fact_query.set_compexq(q_object, connector))

    def and_and(self, *parts: Q, **facts: object) -> Overlord:
        """The earlier conditions, and all of these."""
        return self._narrowed(self.overlord_query.fact_query.and_and(*parts, **facts))

    def and_or(self, *parts: Q, **facts: object) -> Overlord:
        """The earlier conditions, and one of these."""
        return self._narrowed(self.overlord_query.fact_query.and_or(*parts, **facts))

    def or_and(self, *parts: Q, **facts: object) -> Overlord:
        """The earlier conditions, or all of these."""
        return self._narrowed(self.overlord_query.fact_query.or_and(*parts, **facts))

    def or_or(self, *parts: Q, **facts: object) -> Overlord:
        """The earlier conditions, or one of these."""
        return self._narrowed(self.overlord_query.fact_query.or_or(*parts, **facts))

    filter = and_and
    filter_or = or_or

    def _narrowed(self, query: FuncLogicQuery) -> Overlord:
        narrowed = copy.copy(self)
        narrowed.overlord_query = OverlordQuery(fact_query=query)
        return narrowed


class Client(Overlord):
    """The older name of Overlord."""


def _transfer(overlord: Overlord, command: str, **flags: object) -> bool:
    """Copy or fetch a file, and return whether that worked on all machines."""
    minions = overlord.minions_class
    spec, exclude_flags = overlord._choose_target()
    whole = True
    if overlord.overlord_query.fact_query:
        asking = copy.copy(overlord)
        asking.async_ = False
        answers = asking.run("test", "ping", [])
        if overlord.noglobs:
            answers = {} if answers is None else {spec: answers}
        spec = ";".join(name for name, value in answers.items() if value == 1)
        whole = all(value == 1 for value in answers.values())
        if not spec:
            return whole
    done = transmit.run("func", *exclude_flags, spec, command, *minions.map_flags, *program.flags(**flags))
    if done.returncode not in (program.DONE, program.INCOMPLETE) and _DENIED not in done.stderr:
        raise Func_Client_Exception(done.stderr.strip())
    sys.stderr.write(done.stderr)
    return whole and done.returncode == program.DONE


def _send(overlord: Overlord, localpath: str, remotepath: str, bufsize: int = 0) -> bool:
    return _transfer(overlord, "copyfile", file=localpath, remotepath=remotepath, force=True)


def _get(overlord: Overlord, source: str, folder: str) -> tuple[int, str]:
    if _transfer(overlord, "getfile", remotesource=source, localdir=folder):
        return 0, folder
    return 1, "Unable to open the file on the minion(s)"


def _poll(
    overlord: Overlord,
    job_id: str,
    partial_func: Callable[[dict[str, Any]], object] | None = None,
    interval: float = 0.5,
) -> dict[str, Any]:
    seen: dict[str, Any] = {}
    while True:
        code, values = overlord.job_status(job_id)
        if code == jobthing.JOB_ID_LOST_IN_SPACE:
            raise Func_Client_Exception(f"job {job_id} not found")
        if partial_func and (fresh := {name: value for name, value in values.items() if name not in seen}):
            partial_func(fresh)
        seen = values
        if code == jobthing.JOB_ID_FINISHED:
            return seen
        time.sleep(interval)


def _local(name: str) -> Callable[..., object]:
    if name not in _LOCAL:
        raise AttributeError(f"No such local method: {name.removeprefix('local.')}")
    return _LOCAL[name]


_LOCAL: dict[str, Callable[..., object]] = {
    "local.copyfile.send": _send,
    "local.getfile.get": _get,
    "local.utils.async_poll": _poll,
    "local.utils.list_minions": lambda overlord: overlord.minions_class.get_urls(),
    "local.test.return1": lambda overlord: 1,
}
