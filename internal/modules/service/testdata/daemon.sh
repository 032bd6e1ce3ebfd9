#!/bin/sh
# daemon.sh COMMAND DIRECTORY: all commands of a generated service. Files in the directory choose its behaviour, and
# it records there what it has done.
dir=$2
is() { [ -e "$dir/$1" ]; }
read_configuration() { read -r generation <"$dir/configuration" && echo "$generation" >"$dir/read"; }

finish() {
	if is deaf; then return; fi
	if is slow; then sleep 0.7; fi
	: >"$dir/finished.$$"
	kill "$worker"
	exit 0
}

reload() {
	if is dying; then exit 1; fi
	if is ignored; then return; fi
	read_configuration
	kill "$worker"
	wait "$worker"
}

case $1 in
prepare) flock --shared "$dir/gate" true && ! is failing ;;
set-up) ! is crash && read_configuration && echo $$ >"$dir/set-up" ;;
tear-down) rm "$dir/set-up" ;;
fork)
	"$0" run "$dir" &
	until is "began.$!" || ! kill -0 $!; do sleep 0.02; done
	echo $! >"$dir/pid"
	;;
run)
	trap finish TERM
	trap reload HUP
	trap 'kill $worker; exit 9' USR1
	sleep 999 3>&- &
	worker=$!
	read_configuration
	: >"$dir/began.$$"
	if [ -n "$NOTIFY_SOCKET" ]; then systemd-notify --ready; fi
	if is dying; then sleep 0.1 && exit 1; fi
	while :; do
		wait "$worker"
		if ! kill -0 "$worker"; then
			sleep 999 3>&- &
			worker=$!
		fi
	done 2>/dev/null
	;;
reload)
	if is failing; then echo "the configuration is invalid" && exit 1; fi
	if is set-up; then read_configuration; else kill -HUP "$MAINPID"; fi
	;;
stop)
	if is stop-fails; then : >"$dir/stop-failed" && exit 1; fi
	if is stop-kills && [ -n "$MAINPID" ]; then
		kill "$MAINPID"
		while kill -0 "$MAINPID"; do sleep 0.05; done 2>/dev/null
	fi
	;;
esac
