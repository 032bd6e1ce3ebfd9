#!/bin/sh
# testrun.sh NAME ARGS: go test ARGS, quiet about what passes; appends the
# counts, figures (lines of a test that begin with "figure:"), and every skipped
# or failed test by name, to .test/summary.
set -eu
# A run has a temporary folder of its own. Where root can mount, and 8 GB are free, the folder is
# in memory, so that no test waits for a busy disk. make night uses the disk.
if [ -z "${DOMINION_TEST_SHARED:-}" ]; then
	TMPDIR=$(mktemp -d "${TMPDIR:-/tmp}/XXX") # short: paths of sockets have 107 bytes at most
	trap 'if [ "$(uname)" = Linux ]; then rm -rf --one-file-system "$TMPDIR"; else rm -rfx "$TMPDIR"; fi' EXIT
	trap 'exit 130' HUP INT TERM
	chmod 1777 "$TMPDIR"
	export TMPDIR DOMINION_TEST_SHARED="$TMPDIR"
	free=$(awk '/^MemAvailable/ { print $2 }' /proc/meminfo 2>/dev/null || echo 0) # Only Linux has it.
	if [ -z "${DOMINION_NIGHT:-}" ] && [ "$free" -gt 8000000 ] && unshare -m mount -t tmpfs tmpfs "$TMPDIR" 2>/dev/null; then
		# Each agent's inventory would have apt read this host's package lists. Dozens at once starve the tests.
		unshare -m sh -ec 'mount -t tmpfs tmpfs "$TMPDIR"
			if [ "$2" = fleet ] && [ -d /var/lib/apt/lists ]; then mount -t tmpfs tmpfs /var/lib/apt/lists; fi
			exec "$@"' sh "$0" "$@"
		exit
	fi
fi
name=$1
shift
log=.test/$name.log
mkdir -p .test
unset MAKEFLAGS # a test that runs make is no part of this make
export GORACE=atexit_sleep_ms=0 # otherwise each process under the race detector ends a second late
{
	status=0
	go tool -modfile=tools/go.mod gotestsum --format pkgname-and-test-fails --hide-summary=output --jsonfile ".test/$name.json" -- \
		-count=1 -vet=off -timeout 40m "$@" 2>&1 || status=$?
	echo "$status" >".test/$name.status"
} | tee "$log"
{
	sed -n 's/.*"Output":"[^"]*: figure: \([^"\\]*\)\\n".*/'"$name"': \1/p' ".test/$name.json"
	sed -n 's/.*"Test":"\([^"]*\)","Output":"[^"]*: \(SKIPPED.*\)\\n".*/'"$name"': \1: \2/p' ".test/$name.json"
	grep -E '^=== (SKIP|FAIL)' "$log" | sed "s/^/$name: /" || true
	# Why tests failed, without the logs of their processes.
	awk '/^ +[a-z0-9_]+\.go:[0-9]+: / { left = /the end of the log|: (promise|figure): / ? 0 : 6; shown = 1 }
		!shown && !/^        / { left = 0 }
		left-- > 0 || /^ +"reason": / { print substr($0, 1, 300) }
		{ shown = 0 }' "$log" | head -n 30
	grep '^DONE ' "$log" | sed "s/^DONE/$name: DONE/" || true
} >>.test/summary
if [ "${CI:-}" = true ] && ! missing=$("$(dirname "$0")/missing-tools.sh" ".test/$name.json"); then
	printf '%s: with CI=true a missing tool is a failure:\n%s\n' "$name" "$missing" | tee -a .test/summary
	exit 1
fi
exit "$(cat ".test/$name.status")"
