"""Func's built-in modules, for custom modules to import. The agent carries out their methods."""

from __future__ import annotations

import base64
import contextlib
import json
import os
import shlex
import threading
from collections.abc import Callable
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any

from func.minion import codes
from func.minion.host import values
from func.minion.modules.func_module import FuncModule

# The methods of each module, as the agent has named them.
METHODS: dict[str, list[str]] = {}

# The classes in Func's files. Every other one has the name of its module, with a capital.
_CLASSES = {
    "certmastermod": "CertMasterModule",
    "copyfile": "CopyFile",
    "cpu": "CpuModule",
    "delegation": "DelegationModule",
    "disk": "DiskModule",
    "echo": "EchoTest",
    "fact": "FactsModule",
    "filetracker": "FileTracker",
    "func_getargs": "getArgs",
    "getfile": "GetFile",
    "hardware": "HardwareModule",
    "jobs": "JobsModule",
    "mount": "MountModule",
    "nagios_check": "NagiosCheck",
    "networktest": "NetworkTest",
    "overlord": "OverlordModule",
    "portinfo": "PortinfoModule",
    "process": "ProcessModule",
    "pullfile": "PullFile",
    "rpms": "RpmModule",
    "sysctl": "SysctlModule",
    "users": "UsersModule",
    "yumcmd": "Yum",
}

_REQUESTS, _ANSWERS = 3, 4  # file descriptors
_ELSE = "use sub_process.Popen"


def _describe_rights() -> object:
    """Return what a process changes to confine itself. The agent would carry out its calls unconfined."""
    root = os.stat("/")
    return os.getresuid(), os.getresgid(), os.getgroups(), root.st_dev, root.st_ino


def _read_umask() -> int:
    """Return the umask without changing it, which os.umask would do to other threads."""
    with contextlib.suppress(OSError), open("/proc/self/status", encoding="utf-8", errors="replace") as status:
        for line in status:
            if line.startswith("Umask:"):
                return int(line.split()[1], 8)
    return 0o022


class _Agent:
    """The pipes to the agent, and the state in which it has started this process."""

    def __init__(self, key: str) -> None:
        self.key = key
        self.pid, self.rights, self.environ = os.getpid(), _describe_rights(), dict(os.environ)
        self.place = os.getcwd(), _read_umask()
        self.lock = threading.Lock()
        self.pipes = [_REQUESTS, _ANSWERS]
        for fd in self.pipes:
            os.set_inheritable(fd, False)
        os.register_at_fork(after_in_child=self.close)

    def close(self) -> None:
        """Close the pipes, once."""
        while self.pipes:
            os.close(self.pipes.pop())

    def call(self, method: str, args: list[object]) -> Any:
        """Return what a method returns, or raise what it raises."""
        if os.getpid() != self.pid:
            raise codes.FuncException(f"{method} cannot be called in a forked process; {_ELSE}")
        if _describe_rights() != self.rights:
            raise codes.FuncException(f"{method} cannot be called after a change of user, group or root; {_ELSE}")
        if method != "command.run" and (os.getcwd(), _read_umask()) != self.place:
            raise codes.FuncException(f"{method} cannot be called after a change of directory or umask; {_ELSE}")

        request = json.dumps({"key": self.key, "method": method, "args": values.encode(args)}).encode() + b"\n"
        with self.lock:
            if not self.pipes:
                raise codes.FuncException(f"{method} cannot be called after a call that was interrupted")
            try:
                with open(_REQUESTS, "wb", closefd=False) as out, open(_ANSWERS, "rb", closefd=False) as answers:
                    out.write(request)
                    out.flush()
                    answer = json.loads(answers.readline(), object_hook=_decode_text)
            except BaseException:
                self.close()  # Otherwise the next call would get this one's answer.
                raise
        if "error" not in answer:
            return answer["value"]
        kind, _, message = answer["error"].partition(": ")
        if kind == "exceptions.TypeError":
            raise TypeError(message)
        raise codes.FuncException(message if kind.startswith(("func.", "exceptions.")) else answer["error"])

    def run_command(self, command: str, env: dict[str, str] | None = None) -> tuple[object, ...]:
        """Call command.run with this process's directory, umask and variables, which Func's command inherited."""
        if (os.getcwd(), _read_umask()) != self.place:
            command = f"umask {_read_umask():o}; cd {shlex.quote(os.getcwd())} || exit\n{command}"
        env = env or {name: value for name, value in os.environ.items() if self.environ.get(name) != value}
        return tuple(self.call("command.run", [command, env]))


_agent: _Agent


def connect(methods: dict[str, list[str] | None], key: str) -> None:
    """Offer the modules that the agent has named. Call it before any of the site's code runs."""
    global _agent
    if methods:
        METHODS.update({module: names or [] for module, names in methods.items()})
        _agent = _Agent(key)


def _decode_text(members: dict[str, Any]) -> object:
    """Return output that is not UTF-8 as sub_process does."""
    if members.keys() == {"base64"}:
        return base64.b64decode(members["base64"]).decode(errors="surrogateescape")
    return members


def _make_method(module: str, name: str) -> Callable[..., Any]:
    def method(self: object, /, *args: Any, **named: Any) -> Any:
        if (module, name) == ("command", "run"):
            return _agent.run_command(*args, **named)
        given = list(args)
        for parameter in _agent.call("func_getargs.get", [module, name])[len(args) :] if named else ():
            if named:
                given.append(named.pop(parameter, None))
        if named:
            raise TypeError(f"{name}() got an unexpected keyword argument {min(named)!r}")
        return _agent.call(f"{module}.{name}", given)

    method.__name__ = name
    vars(method)["wraps_built_in"] = True
    return method


def is_wrapper(cls: type) -> bool:
    """Return whether a class is one of the built-in ones, and not a site's class on it."""
    return "_built_in" in vars(cls)


class Loader:
    """Makes a built-in module."""

    def create_module(self, spec: ModuleSpec) -> None:
        """Leave the creation of the module to Python."""

    def exec_module(self, module: ModuleType) -> None:
        """Give the module its class."""
        own = module.__name__.rpartition(".")[2]
        name = _CLASSES.get(own, own.capitalize())
        members: dict[str, object] = {method: _make_method(own, method) for method in METHODS[own]}
        setattr(module, name, type(name, (FuncModule,), members | {"__module__": module.__name__, "_built_in": True}))
