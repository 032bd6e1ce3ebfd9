#!/bin/sh
# Restarts the services that run, so that an upgrade takes effect. It starts no other.
set -eu
if [ ! -e /etc/dominion/overlord.yaml ] && [ ! -e /etc/dominion/minion.yaml ]; then
	echo "Dominion is installed. On the server, go on with: sudo dominion setup overlord"
fi
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload || true
for unit in dominion-overlord.service dominion-minion.service dominion-provisiond.service; do
	if grep -qF "/$unit" /proc/self/cgroup; then # a restart would kill the package manager
		echo "$unit runs this upgrade. Afterwards: systemctl restart --no-block $unit"
	else
		systemctl try-restart --no-block "$unit" || true
	fi
done
