"""Func's client: Overlord("web*").command.run("uptime") returns a value for each machine."""

from __future__ import annotations

import copy
import json
import math
import os
import sys
import time
from collections.abc import Callable, Iterable
from typing import Any

from dominion import program
from func import jobthing
from func.CommonErrors import Func_Client_Exception
from func.minion.facts.query import Q
from func.overlord import transmit

DEFAULT_PORT = 51234
DEFAULT_MAPLOC = "/var/lib/func/map"
_NOBODY = "Can't find any minions matching"


def _map_file(path: str | None) -> tuple[bool, str | None]:
    """Return whether delegation is possible, and by which file. None is the overlord's own map."""
    if path is None or os.access(path, os.R_OK):
        return True, path
    if path == DEFAULT_MAPLOC:
        return True, None
    print("mapfile load failed, switching delegation off", file=sys.stderr)
    return False, None


class Minions:
    """The machines that a target names."""

    def __init__(
        self,
        spec: str,
        port: int = DEFAULT_PORT,
        *,
        exclude_spec: str | None = None,
        delegate: bool | None = None,
        mapfile: str | None = DEFAULT_MAPLOC,
        **_unused: object,
    ) -> None:
        self.spec, self.port = spec, port
        self.delegate, mapfile = _map_file(mapfile) if delegate else (delegate, None)
        self.exclude_flags = program.flags(exclude=exclude_spec or None)
        self.map_flags = program.flags(delegate=self.delegate, map=mapfile)

    def get_all_hosts(self) -> list[str]:
        """Return the names. A target that names nobody gives an empty list."""
        try:
            document: dict[str, object] = {"clients": self.spec, "method": "list_minions"}
            return list(transmit.transmit(self.exclude_flags + self.map_flags, document))
        except Func_Client_Exception as e:
            if str(e).startswith(_NOBODY):
                return []
            raise

    def get_urls(self) -> list[str]:
        """Return the addresses that the machines would have with Func."""
        return [f"https://{name}:{self.port}" for name in self.get_all_hosts()]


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
        if self._name in _LOCAL:
            return _LOCAL[self._name](self._overlord, *args, **named)
        if self._name.startswith("local."):
            raise AttributeError(f"No such local method: {self._name.removeprefix('local.')}")
        if named:
            raise TypeError(f"{self._name}() takes no keyword arguments")
        return self._overlord.run(module, method, args)


class Overlord:
    """Calls methods on the machines of a target, each time as one signed order.

    All machines are called at once, through the overlord. So port, interactive, verbose, nforks,
    config and init_ssl have no effect.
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
        self.async_ = str(old.pop("async", async_) or "").lower() not in ("", "false", "f", "n", "0")
        if old:
            raise TypeError(f"Overlord() got an unexpected keyword argument {min(old)!r}")
        self.server_spec, self.noglobs, self.nforks, self.timeout = server_spec, noglobs, nforks, timeout
        self.minions_class = Minions(server_spec, port, exclude_spec=exclude_spec, delegate=delegate, mapfile=mapfile)
        self.minions = self.minions_class.get_urls()
        if not self.minions:
            raise Func_Client_Exception(f'{_NOBODY} "{server_spec}".')
        self._facts: Q | None = None

    def __getattr__(self, name: str) -> _Method:
        if name.startswith("_"):
            raise AttributeError(name)
        return _Method(self, name)

    def run(
        self, module: str, method: str, args: Iterable[object], nforks: int = 1, timeout: float | None = None
    ) -> Any:
        """Return the values by machine; with noglobs the first value, and with async_ the job's id."""
        minions = self.minions_class
        flags = program.flags(
            timeout=math.ceil(timeout or self.timeout or 0) or None,
            facts=json.dumps(self._facts.query()) if self._facts else None,
        )
        leave = self.async_ and not minions.delegate  # Func waits for delegated calls
        value = transmit.transmit(
            minions.exclude_flags + minions.map_flags + flags,
            {"clients": minions.spec, "module": module, "method": method, "parameters": list(args), "async": leave},
        )
        return next(iter(value.values()), None) if self.noglobs and not leave else value

    def list_minions(self, format: str = "list") -> list[str]:
        """Return the names of the machines."""
        return self.minions_class.get_all_hosts()

    def job_status(self, jobid: str | dict[str, Any]) -> tuple[int, Any]:
        """Return a code of func.jobthing, and the values that have come."""
        if isinstance(jobid, dict):  # a delegated call has returned its values in place of an id
            return jobthing.JOB_ID_FINISHED, jobid
        code, values = transmit.transmit([], {"method": "job_status", "parameters": [jobid]})
        return code, values

    def open_job_ids(self) -> dict[str, int]:
        """Return the codes of open jobs, and of those of the last hour."""
        return dict(transmit.transmit([], {"method": "open_job_ids"}))

    def tail_log(self, job_id: str, host: str | None = None, remove_old: object = None) -> tuple[None, bool]:
        """Return None, since machines keep no logs of methods, and whether the job has ended."""
        return None, self.job_status(job_id)[0] != jobthing.JOB_ID_PARTIAL

    check_progress = tail_log

    def set_complexq(self, q_object: Q, connector: str | None = None) -> Overlord:
        """Return an Overlord that calls only machines whose facts match. The connector joins earlier conditions."""
        narrowed = copy.copy(self)
        narrowed._facts = Q(self._facts, q_object).joined_by(connector or "AND") if self._facts else q_object
        return narrowed

    def and_and(self, *parts: Q, **facts: object) -> Overlord:
        """The earlier conditions, and all of these."""
        return self.set_complexq(Q(*parts, **facts))

    def and_or(self, *parts: Q, **facts: object) -> Overlord:
        """The earlier conditions, and one of these."""
        return self.set_complexq(Q(*parts, **facts).joined_by("OR"))

    def or_and(self, *parts: Q, **facts: object) -> Overlord:
        """The earlier conditions, or all of these."""
        return self.set_complexq(Q(*parts, **facts), "OR")

    def or_or(self, *parts: Q, **facts: object) -> Overlord:
        """The earlier conditions, or one of these."""
        return self.set_complexq(Q(*parts, **facts).joined_by("OR"), "OR")

    filter = and_and
    filter_or = or_or


class Client(Overlord):
    """The older name of Overlord."""


def _transfer(overlord: Overlord, command: str, **flags: object) -> bool:
    """Copy or fetch a file, and return whether that worked on all machines."""
    minions = overlord.minions_class
    spec, whole = minions.spec, True
    if overlord._facts:
        asking = copy.copy(overlord)
        asking.async_ = asking.noglobs = False
        answers = asking.run("test", "ping", [])
        spec = ";".join(name for name, value in answers.items() if value == 1)
        whole = all(value == 1 for value in answers.values())
        if not spec:
            return whole
    done = transmit.run("func", *minions.exclude_flags, spec, command, *minions.map_flags, *program.flags(**flags))
    if done.returncode not in (program.DONE, program.INCOMPLETE):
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
            raise Func_Client_Exception(f"there is no job {job_id}")
        if partial_func and (fresh := {name: value for name, value in values.items() if name not in seen}):
            partial_func(fresh)
        seen = values
        if code == jobthing.JOB_ID_FINISHED:
            return seen
        time.sleep(interval)


_LOCAL: dict[str, Callable[..., object]] = {
    "local.copyfile.send": _send,
    "local.getfile.get": _get,
    "local.utils.async_poll": _poll,
    "local.utils.list_minions": lambda overlord: overlord.minions_class.get_urls(),
    "local.test.return1": lambda overlord: 1,
}
