"""python_site.py DESTDIR PREFIX: print Python's folder for packages, relative to PREFIX, and the names to link there.

A name is left out if Python has another package of that name. Reasons go to standard error.
"""

import importlib.util
import os
import site
import sys

OLDEST = (3, 9)


def find_other(name: str, folder: str) -> str:
    """Return the place of a package that has this name already, or an empty text."""
    if os.path.lexists(f"{folder}/{name}"):
        return f"{folder}/{name}"
    spec = importlib.util.find_spec(name)
    return (spec.origin or "") if spec else ""


def main() -> None:
    """Fail if no name can be linked."""
    dest, prefix = sys.argv[1], os.path.abspath(sys.argv[2])
    if sys.version_info < OLDEST:
        sys.exit(f"{sys.executable} is older than Python 3.9; make install takes another as PYTHON=PATH.")
    folders = [f for f in (*site.getsitepackages(), site.getusersitepackages()) if f.startswith(f"{prefix}/lib")]
    if not folders:
        sys.exit(f"{sys.executable} reads no packages below {prefix}.")

    sys.path = [dest + path for path in sys.path[1:]]
    others = {name: find_other(name, dest + folders[0]) for name in ("dominion", "certmaster", "func")}
    for name, place in others.items():
        if place:
            print(f"Left the Python package {name} to {place}.", file=sys.stderr)
    if others["dominion"]:
        sys.exit(1)
    # The packages func and certmaster work only together.
    print(os.path.relpath(folders[0], prefix), *(["dominion"] if any(others.values()) else others))


if __name__ == "__main__":
    main()
