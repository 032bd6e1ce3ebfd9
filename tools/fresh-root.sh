#!/bin/sh
# fresh-root.sh SUITE [PACKAGE...]: prints the folder of a minimal Debian with systemd, curl, sudo
# and the packages. The first call makes it, in the user's cache. DEBIAN_MIRROR names another mirror.
set -eu
suite=$1
root=${XDG_CACHE_HOME:-$HOME/.cache}/dominion/roots/$(echo "$@" | tr ' ' +)
shift
mkdir -p "${root%/*}"
exec 9>"$root.lock"
flock 9
if [ ! -d "$root" ]; then
	echo "fresh-root: making $root; this takes a minute or two" >&2
	rm -rf --one-file-system "$root.new"
	# In a mount namespace, so that an interrupted run leaves nothing mounted.
	unshare -m debootstrap --variant=minbase --include="$(echo systemd systemd-sysv dbus curl sudo "$@" | tr ' ' ,)" \
		"$suite" "$root.new" ${DEBIAN_MIRROR:+"$DEBIAN_MIRROR"} >"$root.log" 2>&1 || { tail "$root.log" >&2; exit 1; }
	rm -f "$root.new"/var/cache/apt/archives/*.deb
	mv "$root.new" "$root"
fi
echo "$root"
