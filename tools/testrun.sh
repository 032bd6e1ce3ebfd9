#!/bin/sh
# testrun.sh NAME [ARGUMENT...]: prepares a temporary folder and starts internal/testing/repotest/runner, which explains the
# arguments.
set -eu

# Where root can mount, and 8 GB are free, the temporary folder is in memory, so that no test waits for a busy disk.
# make night uses the disk.
can_use_memory() {
	can_spare_memory && unshare -m mount -t tmpfs tmpfs "${TMPDIR:-/tmp}" 2>/dev/null
}

can_spare_memory() {
	free=$(awk '/^MemAvailable/ { print $2 }' /proc/meminfo 2>/dev/null || echo 0) # Only Linux has it.
	[ -z "${DOMINION_NIGHT:-}" ] && [ "$free" -gt 8000000 ]
}

# Other users have /dev/shm. In containers it is often small, and runs no programs.
can_use_shm() {
	can_spare_memory && [ -w /dev/shm ] && ! grep -q ' /dev/shm .*noexec' /proc/mounts &&
		[ "$(df -Pk /dev/shm | awk 'NR == 2 { print $4 }')" -gt 4000000 ]
}

# The folder's name is short, because paths of sockets have 107 bytes at most.
if [ -n "${DOMINION_TEST_SHARED:-}" ]; then
	: # The folder is ready.
elif [ "$1" = quick ]; then
	# Go's test cache needs the same TMPDIR each time. Each run has its own mount there.
	folder=${TMPDIR:-/tmp}/qck
	if can_use_memory && mkdir -p "$folder" && [ "$(stat -c %u "$folder")" = "$(id -u)" ]; then
		TMPDIR=$folder DOMINION_TEST_SHARED=$folder exec tools/small-host.sh "$0" "$@"
	fi
else
	if [ -z "${TMPDIR:-}" ] && [ "$(id -u)" != 0 ] && can_use_shm; then
		TMPDIR=/dev/shm
	fi
	TMPDIR=$(mktemp -d "${TMPDIR:-/tmp}/XXX")
	trap 'if [ "$(uname)" = Linux ]; then rm -rf --one-file-system "$TMPDIR"; else rm -rfx "$TMPDIR"; fi' EXIT
	trap 'exit 130' HUP INT TERM
	chmod 1777 "$TMPDIR"
	export TMPDIR DOMINION_TEST_SHARED="$TMPDIR"
	if can_use_memory; then
		tools/small-host.sh "$0" "$@"
		exit
	fi
fi
mkdir -p .test
unset MAKEFLAGS MAKELEVEL # a test that runs make is no part of this make
export GORACE=atexit_sleep_ms=0 # otherwise each process under the race detector ends a second late
go build -buildvcs=false -o .test/runner ./internal/testing/repotest/runner
.test/runner "$@"
