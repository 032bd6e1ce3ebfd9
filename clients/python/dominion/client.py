"""The client for new scripts."""

from __future__ import annotations

import base64
import contextlib
import json
import os
import re
import subprocess
import tempfile
import warnings
from collections.abc import Generator, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Literal, Union

from dominion import program
from dominion.errors import Error, Incomplete, NoMatch

Steps = Union[str, "os.PathLike[str]", Sequence[Mapping[str, object]]]  # a file, or the list that it would have
Variables = Union[str, "os.PathLike[str]", Mapping[str, object], None]  # a file, or the mapping that it would have

# These messages are no notices: a job's progress, its counts, and the reasons that its answers have too.
_SUMMARY = re.compile(
    r"""^[^:\n]+:\ (
        stage\ \d+\ of\ .*
        | \d+\ targeted:\ .*
        | \d[a-z\d,\ ]*\ of\ [\d,]+\ machines?[a-z\ ]*:.*(\n[\ \t].*)*
    )$""",
    re.MULTILINE | re.VERBOSE,
)


@dataclass(frozen=True)
class Answer:
    """What became of an order on one machine."""

    machine: str
    status: Literal["answered", "failed", "unreachable", "skipped"]
    reason: str  # empty if the machine answered
    result: Any  # as "dominion modules METHOD" describes it; None if there is none
    cut: int = 0  # bytes of the result that the overlord did not keep
    warning: str = ""  # what the machine warns of; it is also raised as a Python warning after the last answer
    code: str = ""  # the kind of failure, such as "no session"; unlike reason, it is never reworded

    @property
    def ok(self) -> bool:
        """Whether the method succeeded, and its whole result is here."""
        return self.status == "answered" and not self.cut

    @property
    def stdout(self) -> str:
        r"""A command's standard output, or "" if there is none. A byte that is not UTF-8 is written like \xe9."""
        return _read_output(self.result, "stdout")

    @property
    def stderr(self) -> str:
        """A command's standard error, in the same form as stdout."""
        return _read_output(self.result, "stderr")


class Answers(Iterator[Answer]):
    """The answers to one order, as they come. Each machine has exactly one."""

    def __init__(self, source: Generator[Answer, None, None]) -> None:
        self._source = source
        self._missing: dict[str, str] = {}  # the reasons, by machine
        self._first = next(source, None)  # gives the order now, even if nobody iterates

    def __next__(self) -> Answer:
        first, self._first = self._first, None
        answer = first or next(self._source)
        if not answer.ok:
            self._missing[answer.machine] = answer.reason or "the result was not kept"
        return answer

    def results(self) -> dict[str, Any]:
        """Wait for the remaining results, and return them by machine.

        Raise Incomplete if any machine has failed or lacks its result, even if its answer was read before.
        """
        answers = sorted(self, key=lambda a: a.machine)
        if self._missing:
            raise Incomplete("; ".join(f"{machine}: {reason}" for machine, reason in sorted(self._missing.items())))
        return {a.machine: a.result for a in answers}

    def close(self) -> None:
        """Stop following the job. It goes on at the overlord."""
        self._first = None
        self._source.close()


class Client:
    """Gives orders as the user who runs the script. The arguments are the flags of the same names."""

    def __init__(
        self,
        *,
        context: str | None = None,
        state: str | None = None,
        overlord: str | None = None,
        delegate: bool | None = None,
        force: bool = False,
    ) -> None:
        self._force = ["--force"] if force else []
        self._endpoint = program.flags(context=context, state=state, overlord=overlord)
        self._flags = self._endpoint + program.flags(delegate=delegate)

    def call(
        self,
        target: str,
        method: str,
        args: Mapping[str, object] | None = None,
        *,
        exclude: str | None = None,
        where: str | None = None,
        timeout: float | None = None,
        wait_for: float | None = None,
        max_machines: int | None = None,
        yes_count: int | None = None,
        during_maintenance: bool = False,
    ) -> Answers:
        """Call a method, and return when the first machine has answered. Times are seconds.

        A machine that fails is an Answer. An order that is refused raises Error. A machine that is left out for
        its maintenance has no Answer, and is named in a warning.
        """
        flags = program.flags(
            exclude=exclude, where=where, timeout=_duration(timeout), wait_for=_duration(wait_for), yes_count=yes_count
        )
        flags += program.flags(max_machines=max_machines)
        if during_maintenance:
            flags.append("--during-maintenance")
        words = ["call", "--output=jsonl", "--args=-", *self._flags, *self._force, *flags, "--", target, method]
        return Answers(_follow(words, json.dumps(dict(args or {}), default=_encode).encode()))

    def copy(
        self,
        source: str | os.PathLike[str],
        target: str,
        path: str,
        *,
        template: bool = False,
        per_machine: bool = False,
        variables: Variables = None,
        validate: str | None = None,
        reload: str | Sequence[str] = (),
        restart: str | Sequence[str] = (),
        apply: str | None = None,
        must_reconnect: bool | None = None,
        mode: str | None = None,
        owner: str | None = None,
        exclude: str | None = None,
        where: str | None = None,
        canary: str | None = None,
        batch: str | None = None,
        max_failures: int | None = None,
        max_machines: int | None = None,
        yes_count: int | None = None,
        dry_run: bool = False,
    ) -> Answers:
        """Copy a file or a directory to an absolute path. A result has "changed", and after a failure "undone".

        variables is a file, or the mapping that it would have, such as {"all": {"port": 80}}. A mapping counts as
        secret: a new file that uses it is readable only by its owner, unless you give mode.
        """
        flags = program.flags(validate=validate, apply=apply, must_reconnect=must_reconnect, max_machines=max_machines)
        for name, units in ("reload", reload), ("restart", restart):
            flags += [f"--{name}={unit}" for unit in ([units] if isinstance(units, str) else units)]
        flags += program.flags(mode=mode, owner=owner, exclude=exclude, where=where, yes_count=yes_count)
        flags += program.flags(canary=canary, batch=batch, max_failures=max_failures, dry_run=dry_run)
        flags += program.flags(template=template or None, per_machine=per_machine or None)
        words = ["--output=jsonl", *self._flags, *self._force, *flags, "--", os.fspath(source), f"{target}:{path}"]
        return Answers(_follow_with_variables("copy", variables, words, b""))

    def render(
        self,
        source: str | os.PathLike[str],
        target: str,
        path: str,
        directory: str | os.PathLike[str],
        *,
        template: bool = False,
        per_machine: bool = False,
        variables: Variables = None,
    ) -> list[str]:
        """Write the files that copy would send to directory/MACHINE/path, and return the machines."""
        flags = program.flags(template=template or not per_machine, per_machine=per_machine)
        flags += program.flags(render=os.fspath(directory))
        with _name_variables(variables) as named:
            return list(self._ask(["copy", *flags, *named], os.fspath(source), f"{target}:{path}")["machines"])

    def steps(
        self,
        target: str,
        steps: Steps,
        *,
        variables: Variables = None,
        exclude: str | None = None,
        where: str | None = None,
        canary: str | None = None,
        batch: str | None = None,
        one_per: str | None = None,
        not_after: str | None = None,
        max_failures: int | None = None,
        healthy_for: float | None = None,
        no_health_check: bool = False,
        max_machines: int | None = None,
        yes_count: int | None = None,
        dry_run: bool = False,
    ) -> Answers:
        """Run steps as call runs a method. A result has "changed", and under "steps" the outcome of each.

        one_per is a key such as "labels.pair", and not_after a time such as "04:00".
        """
        flags = program.flags(exclude=exclude, where=where, max_machines=max_machines, yes_count=yes_count)
        flags += program.flags(canary=canary, batch=batch, max_failures=max_failures)
        flags += program.flags(one_per=one_per, not_after=not_after, dry_run=dry_run)
        flags += program.flags(healthy_for=_duration(healthy_for), no_health_check=no_health_check or None)
        flags += self._force
        file, text = _read_steps(steps)
        words = ["--output=jsonl", *self._flags, *flags, "--", file, target]
        return Answers(_follow_with_variables("steps", variables, words, text))

    def set_schedule(
        self,
        name: str,
        target: str,
        steps: Steps,
        *,
        exclude: str | None = None,
        where: str | None = None,
        private: bool = False,
        cron: str | None = None,
        zone: str | None = None,
        every: float | None = None,
        spread: float | None = None,
        within: float | None = None,
        until: str | None = None,
        max_machines: int | None = None,
        yes_count: int | None = None,
        dry_run: bool = False,
        drift: bool = False,
    ) -> dict[str, Any]:
        """Add or replace a schedule, and return it with its "machines" and those that are "unable".

        With drift, its runs only report what they would change. dry_run is refused, because it would set a schedule.
        """
        if dry_run:
            raise TypeError("set_schedule has no dry run; for a schedule that only reports changes, use drift=True")
        file, text = _read_steps(steps)
        flags = program.flags(steps=file, cron=cron, zone=zone, until=until)
        flags += program.flags(max_machines=max_machines, yes_count=yes_count)
        flags += program.flags(every=_duration(every), spread=_duration(spread), within=_duration(within))
        flags += program.flags(exclude=exclude, where=where, private=private, drift=drift or None)
        return dict(self._ask(["schedule", "set", *self._force, *flags], name, target, given=text))

    def schedules(self) -> list[dict[str, Any]]:
        """Return the schedules, each with its "next" time and its last "runs"."""
        return list(self._ask(["schedule", "list"])["schedules"])

    def sign_schedule(
        self, name: str, *, until: str | None = None, yes_count: int | None = None, yes: bool = False
    ) -> dict[str, Any]:
        """Take over a schedule, or give it a new end. With a roster, a version from another computer needs yes."""
        flags = program.flags(until=until, yes_count=yes_count, yes=yes or None)
        return dict(self._ask(["schedule", "sign", *flags], name))

    def stop_schedule(self, name: str) -> dict[str, Any]:
        """End a schedule. The result's "may_run" names the machines that could not be told."""
        return dict(self._ask(["schedule", "remove"], name, partly=True))

    def machines(self, target: str = "*", *, where: str | None = None) -> dict[str, dict[str, Any]]:
        """Return what the overlord knows of each machine, such as "connected", "labels", "facts" and "maintenance"."""
        rows = self._ask(["machines", "--facts", *program.flags(where=where)], target)["minions"]
        return {row["name"]: {"labels": {}, "facts": {}, "maintenance": None, **row} for row in rows}

    def set_labels(self, target: str, labels: Mapping[str, str]) -> list[str]:
        """Give machines labels, and return the machines that have changed."""
        if any(value is None for value in labels.values()):
            raise TypeError("a label cannot be None; use remove_labels to remove it")
        words = [f"{key}={value}" for key, value in labels.items()]
        return list(self._ask(["label", "set", *self._force], target, *words)["changed"])

    def remove_labels(self, target: str, *keys: str) -> list[str]:
        """Take labels from machines, and return the machines that have changed."""
        return list(self._ask(["label", "remove", *self._force], target, *keys)["changed"])

    def begin_maintenance(self, target: str, seconds: float, reason: str = "", *, at: str | None = None) -> list[str]:
        """Keep changes and alerts from machines for a time, and return these machines. at plans it, as in "23:00"."""
        flags = [f"--for={_duration(seconds)}", f"--reason={reason}", *program.flags(at=at)]
        begun = self._ask(["maintenance", *self._force, *flags], target)
        return [row["machine"] for row in begun["maintenance"]]

    def end_maintenance(self, target: str, *, planned: bool = False) -> list[str]:
        """End the maintenance of machines, or cancel a planned one, and return those that had one."""
        ended = self._ask(["maintenance", *self._force, "--cancel" if planned else "--end"], target)
        return list(dict.fromkeys(row["machine"] for row in ended["maintenance"]))

    def inventory(
        self, target: str = "*", section: str = "packages", pattern: str = "", *, as_of: str | None = None
    ) -> dict[str, Any]:
        """Return the "items" of a section, and the machines that are "unknown" or "stale"."""
        return dict(self._ask(["inventory", *program.flags(as_of=as_of)], target, section, pattern, partly=True))

    def changes(
        self,
        target: str = "*",
        section: str = "",
        pattern: str = "",
        *,
        since: str | None = None,
        limit: int | None = None,
    ) -> dict[str, Any]:
        """Return the newest "changes", whether there are "more", and the machines that are "unknown" or "stale".

        A limit of 0 means all. The default is 1000, or all with since.
        """
        command = ["changes", *program.flags(since=since, limit=limit)]
        return dict(self._ask(command, target, section, pattern, partly=True))

    def _ask(self, command: list[str], *words: str, partly: bool = False, given: bytes = b"") -> Any:
        flags = self._endpoint if command[0] == "schedule" else self._flags  # schedules always cover the whole tree
        argv = [program.find(), *command, "--output=json", *flags, "--", *words]
        done = subprocess.run(argv, input=given, capture_output=True, check=False)
        _check(done.returncode, done.stderr, (program.DONE, program.INCOMPLETE) if partly else (program.DONE,))
        return json.loads(done.stdout)


def _check(status: int, messages: bytes, good: tuple[int, ...]) -> None:
    """Raise the program's error, or else pass on each of its notices as a warning."""
    text = messages.decode(errors="replace").strip()
    if status not in good:
        kind = {program.NO_MATCH: NoMatch, program.INCOMPLETE: Incomplete}.get(status, Error)
        reason = "not every machine was reached" if kind is Incomplete else f"dominion exited with status {status}"
        raise kind(text or reason)
    for line in filter(None, _SUMMARY.sub("", text).splitlines()):
        warnings.warn(line, stacklevel=4)


def _read_output(result: object, key: str) -> str:
    """Return an output as text. The result stays unchanged, because scripts test which of the keys it has."""
    if not isinstance(result, dict):
        return ""
    value = result.get(key, "")
    encoded = value.get("base64") if isinstance(value, dict) else result.get(f"{key}_base64")  # check.run has the first
    return base64.b64decode(encoded).decode(errors="backslashreplace") if encoded else str(value)


def _read_steps(steps: Steps) -> tuple[str, bytes]:
    """Return the file to name, and the program's standard input."""
    if isinstance(steps, (str, os.PathLike)):
        return os.fspath(steps), b""
    return "-", _encode_yaml([dict(step) for step in steps])


def _encode_yaml(value: object) -> bytes:
    """Return JSON that is also YAML, which has no escapes for surrogate pairs."""
    text = json.dumps(value, ensure_ascii=False, indent=1)
    return re.sub("[\x7f-\uffff]", lambda found: f"\\u{ord(found[0]):04x}", text).encode()


@contextlib.contextmanager
def _name_variables(variables: Variables) -> Iterator[list[str]]:
    """Yield the flag for some variables. A mapping goes through a private file, since it may be secret."""
    if not isinstance(variables, Mapping):
        yield [] if variables is None else program.flags(vars=os.fspath(variables))
        return
    with tempfile.NamedTemporaryFile(prefix="variables-") as file:
        file.write(_encode_yaml(dict(variables)))
        file.flush()
        yield program.flags(vars=file.name)


def _follow_with_variables(
    command: str, variables: Variables, words: list[str], arguments: bytes
) -> Generator[Answer, None, None]:
    with _name_variables(variables) as named:
        yield from _follow([command, *named, *words], arguments)


def _duration(seconds: float | None) -> str | None:
    return None if seconds is None else f"{seconds:f}s"


def _encode(value: object) -> object:
    if isinstance(value, (bytes, bytearray)):
        return {"base64": base64.b64encode(value).decode()}
    raise TypeError(f"a {type(value).__name__} cannot be an argument of a method")


def _follow(words: list[str], arguments: bytes) -> Generator[Answer, None, None]:
    """Run the program. The arguments go through a pipe, since they may be secret."""
    with tempfile.TemporaryFile() as messages:
        child = subprocess.Popen(
            [program.find(), *words], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=messages
        )
        assert child.stdin is not None and child.stdout is not None
        try:
            with contextlib.suppress(BrokenPipeError), child.stdin:  # its message says why it ended early
                child.stdin.write(arguments)
            for line in child.stdout:
                if line.endswith(b"\n"):
                    doc = json.loads(line)
                    cut = doc.get("cut", 0)
                    warning = doc.get("warning", "")
                    code = doc.get("code", "")
                    yield Answer(doc["machine"], doc["status"], doc["reason"], doc["result"], cut, warning, code)
            status = child.wait()
        finally:
            child.kill()  # a gentler signal would cancel the job
            child.wait()
            child.stdout.close()
        messages.seek(0)
        _check(status, messages.read(), (program.DONE, program.INCOMPLETE))
