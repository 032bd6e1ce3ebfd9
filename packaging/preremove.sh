#!/bin/sh
# Stops the services that run the program which goes away. dpkg says "remove", and rpm "0"; with
# anything else this is an upgrade. make uninstall adds its prefix.
set -eu
case $1 in remove | 0) ;; *) exit 0 ;; esac
case ${2:-} in /*) prefix=$2 ;; *) prefix=/usr ;; esac
[ -d /run/systemd/system ] || exit 0
for unit in map.timer provisiond.service minion.service overlord.service; do
	if systemctl show -p ExecStart "dominion-${unit%.*}.service" | grep -qF "path=$prefix/bin/dominion "; then
		systemctl disable --quiet --now "dominion-$unit" || true
	fi
done
