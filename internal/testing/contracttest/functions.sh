# shellcheck shell=bash
# Every script of the contract test begins with this file.

# not COMMAND...: the command exists, and fails.
not() {
	local status=0
	"$@" || status=$?
	[ "$status" != 0 ] && [ "$status" != 127 ]
}

# prints TEXT COMMAND...: the command prints exactly this text, whatever its exit status.
prints() {
	local got
	got=$("${@:2}") || :
	[ "$got" = "$1" ] && return
	echo "${*:2} prints '$got'; want '$1'" >&2
	return 1
}

# await COMMAND...: waits until the command succeeds. The harness stops a script that hangs.
await() {
	until "$@"; do sleep 0.05; done
}

# print_state prints the files and mounts. It leaves out the lock and the backups of the tools for accounts.
print_state() {
	find /etc /home /mnt /opt /root /var/mail /var/spool ! -name .pwd.lock ! -path '/etc/*-' \
		\( -type d -printf '%p %M %U:%G\n' -o -printf '%p %M %U:%G %s %T@ %l\n' \) | sort
	grep -v ' /run/' /proc/self/mountinfo
}
