#!/bin/sh
# small-host.sh COMMAND...: runs a command with TMPDIR in memory, on a host that seems to have only apt, the essential
# packages and no package lists. Otherwise the inventory of each agent in each test would read them all.
set -eu
if [ "$1" != --inside ]; then
	exec unshare -m "$0" --inside "$@"
fi
shift

mount -t tmpfs tmpfs "$TMPDIR"
if [ -d /var/lib/apt/lists ] && [ -f /var/lib/dpkg/status ]; then
	mount -t tmpfs tmpfs /var/lib/apt/lists
	awk -v RS= -v ORS='\n\n' '/\nEssential: yes|^Package: apt\n/' /var/lib/dpkg/status |
		grep -vE '^(Pre-)?Depends:' >"$TMPDIR/dpkg-status"
	mount --bind -o ro "$TMPDIR/dpkg-status" /var/lib/dpkg/status
fi
exec "$@"
