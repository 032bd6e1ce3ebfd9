#!/bin/sh
# Restarts the services that run, so that an upgrade takes effect, and brings back those that a removal has
# disabled. It starts no other, and restarts none that would not come back.
set -eu
if [ ! -e /etc/dominion/overlord.yaml ] && [ ! -e /etc/dominion/minion.yaml ]; then
	echo "Dominion is installed. On the server, go on with: sudo dominion setup overlord"
	echo "To bring back a lost server instead: sudo dominion restore FILE"
fi
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload || true

# is_allowed UNIT ACTION asks Debian's policy-rc.d. deb-systemd-invoke would also wait for the restart, and
# with it for an agent or overlord that waits for the order which runs this script.
is_allowed() {
	answer=0
	[ ! -x /usr/sbin/policy-rc.d ] || /usr/sbin/policy-rc.d "$1" "$2" || answer=$?
	[ $answer != 101 ] || { echo "policy-rc.d forbids the $2 of $1."; return 1; }
}

check="/usr/bin/dominion upgrade-step check"

# would_start UNIT warns and fails if the new program refuses the unit's configuration or policy.
would_start() {
	[ "$1" = dominion-provisiond.service ] || $check "$1"
}

# postpone_restart UNIT fails unless the unit has an agent with jobs. One of them may be this very upgrade, so a
# transient service waits for their end. It does nothing if the agent stops meanwhile. A job may break or fix a
# file, so the check comes last. After a downgrade the program lacks that command, and exits with 2.
postpone_restart() {
	pid=$(systemctl show -p MainPID --value "$1")
	agent=$(readlink "/proc/$pid/fd/"* | sed -n 's|/journal/journal$||p' | head -n 1)
	list="/usr/bin/dominion upgrade-step jobs"
	[ -n "$agent" ] && jobs=$($list "$agent") && [ -n "$jobs" ] || return 1
	systemd-run --quiet --collect --description="Restart $1 after its jobs" -p "WorkingDirectory=$agent" /bin/sh -c "
		while [ -d /proc/$pid ] && $list . | grep -q .; do sleep 1; done
		[ -d /proc/$pid ] || exit 0
		$check $1 || [ \$\$? = 2 ] || exit 0
		systemctl try-restart $1" || return 1
	echo "$1 restarts when its jobs have ended: $jobs"
}

bypassing=""
for unit in dominion-overlord.service dominion-minion.service dominion-provisiond.service; do
	if systemctl show -p ExecStart "$unit" | grep -qF "path=/usr/local/bin/dominion " &&
		[ "$(readlink -f /usr/local/bin/dominion)" != /usr/bin/dominion ]; then
		bypassing="$bypassing $unit"
	elif grep -qF "/$unit" /proc/self/cgroup; then # a restart would kill the package manager
		if would_start "$unit"; then
			echo "$unit runs this upgrade. Afterwards: systemctl restart --no-block $unit"
		fi
	elif systemctl is-active --quiet "$unit" && is_allowed "$unit" restart; then
		if postpone_restart "$unit"; then
			would_start "$unit" || echo "$unit restarts by itself only if that is fixed before its jobs have ended."
		elif would_start "$unit"; then
			systemctl try-restart --no-block "$unit" || true
		fi
	fi
done
if [ -n "$bypassing" ]; then # that program may be the newer one, so the administrator decides
	echo "This package is not in use:$bypassing runs /usr/local/bin/dominion. To switch to the package:"
	checks=""
	case $bypassing in *overlord*) checks="sudo /usr/bin/dominion config check && " ;; esac
	echo "  ${checks}sudo ln -sf /usr/bin/dominion /usr/local/bin/dominion && sudo systemctl try-restart$bypassing"
fi

removed=/var/lib/dominion/removed-units
[ -e $removed ] || exit 0
while read -r unit state; do
	case $unit in
	dominion-minion.service) config=/etc/dominion/minion.yaml ;;
	dominion-provisiond.service) config=/etc/default/dominion-provisiond ;;
	*) config=/etc/dominion/overlord.yaml ;;
	esac
	if [ -e $config ] && systemctl enable --quiet "$unit"; then
		echo "$unit is enabled again, as before the removal."
		if [ "$state" != inactive ] && is_allowed "$unit" start; then
			systemctl start --no-block "$unit" || true
		fi
	fi
done <$removed
rm $removed
