"""Find the dominion program."""

from __future__ import annotations

import os
import shutil

from dominion.errors import Error

DONE = 0
INCOMPLETE = 3
NO_MATCH = 4


def find() -> str:
    """Return the path of the program: DOMINION_PROGRAM, or dominion in PATH."""
    name = os.environ.get("DOMINION_PROGRAM") or "dominion"
    path = shutil.which(name) or shutil.which(name, path="/usr/local/bin:/usr/bin")  # cron has a short PATH
    if path is None:
        raise Error(f"the program {name} was not found; install Dominion, or set DOMINION_PROGRAM to its path")
    return path


def flags(**values: object) -> list[str]:
    """Return a flag for each value that is not None: yes_count=3 becomes --yes-count=3."""
    return [f"--{name.replace('_', '-')}={value}" for name, value in values.items() if value is not None]
