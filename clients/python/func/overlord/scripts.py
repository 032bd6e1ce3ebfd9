"""The options that Func's small programs share."""

from __future__ import annotations

import sys
from optparse import OptionParser, Values
from pathlib import Path


def base_func_parser(
    opthosts: bool = True, outputpath: bool = True, forkdef: int = 40, timeoutdef: int = 300
) -> OptionParser:
    """Return a parser with --host, --hosts-from-file, --timeout, --forks, --delegate and --outputpath."""
    parser = OptionParser()
    add = parser.add_option
    if opthosts:
        add("--host", action="append", default=[], help="a target; may be repeated (default: all machines)")
        add("--hosts-from-file", dest="hostfile", help="a file with one target on each line; - is standard input")
    add("--timeout", type="int", default=timeoutdef, help="timeout for each machine, in seconds")
    add("--forks", type="int", default=forkdef, help="ignored: all machines are called at once")
    add("-d", "--delegate", action="store_true", help="also reach machines below sub-overlords")
    add("--no-delegate", action="store_false", dest="delegate", help="only machines directly below the overlord")
    if outputpath:
        add("--outputpath", default="/var/lib/func/data/", help="the directory for results")
    return parser


def handle_base_func_options(parser: OptionParser, opts: Values) -> Values:
    """Add the lines of --hosts-from-file to opts.host. Refuse a file without any, which would mean all machines."""
    path = getattr(opts, "hostfile", None)
    if path is None:
        return opts
    try:
        text = sys.stdin.read() if path == "-" else Path(path).read_text(encoding="utf-8-sig")
    except (OSError, UnicodeError) as e:
        parser.error(f"--hosts-from-file: {e}")
    hosts = [line for line in map(str.strip, text.splitlines()) if line and not line.startswith("#")]
    if not hosts:
        parser.error(f"--hosts-from-file {path}: the file lists no machines")
    opts.host = [*opts.host, *hosts]
    return opts


def errorprint(msg: object) -> None:
    """Print a line on standard error."""
    print(msg, file=sys.stderr)
