#!/bin/sh
# Installs Dominion's agent and enrols this machine. Arguments go to "dominion setup minion":
#     ... | sudo sh -s -- --name web1
# The shell reads up to the last brace first, so a download that breaks off runs nothing.
{
	set -euf
	umask 022
	token='@TOKEN@'
	key='@KEY@'
	pin='@PIN@'
	roster='@ROSTER@'
	hosts='@HOSTS@'
	proxy=${DOMINION_PROXY:-'@PROXY@'}
	[ -z "$proxy" ] || export DOMINION_PROXY="$proxy" https_proxy="$proxy" no_proxy='' NO_PROXY=''

	fail() {
		printf 'dominion: %s\n' "$*" >&2
		exit 1
	}

	# download FILE: asks one host after the other for the program.
	download() {
		for host in $hosts; do
			status=$(printf 'Authorization: Bearer %s' "$token" | curl -gsSk --pinnedpubkey "$key" -H @- \
				--connect-timeout 5 --speed-limit 1 --speed-time 60 -w '%{http_code}' -o "$1" \
				"https://$host/install/dominion-linux-$arch") || continue
			case $status in
			200) return ;;
			503) ;; # it stands by
			*) fail "$(head -c 500 "$1")" ;;
			esac
		done
		fail "no active overlord answers at $hosts; see dominion status there, then try again." \
			"Behind a proxy, create the install command with: dominion token create --install --proxy URL"
	}

	[ "$(uname -s)" = Linux ] || fail "the agent runs on Linux only"
	[ "$(id -u)" = 0 ] || fail "the installation must run as root; end the command with: | sudo sh"
	arch=$(uname -m)
	case $arch in
	x86_64) arch=amd64 ;;
	aarch64) arch=arm64 ;;
	esac

	# The agent's program is the one that its service runs, or else the one that is installed.
	program=$(systemctl show -p ExecStart dominion-minion 2>/dev/null | sed -n 's|.* path=\(/[^ ]*/dominion\) .*|\1|p')
	for usual in /usr/local/bin/dominion /usr/bin/dominion; do
		[ -e "$program" ] || program=$usual
	done
	[ -e "$program" ] || program=/usr/local/bin/dominion

	# It stays, unless the overlord would refuse it. A build may not tell its release, but each supported one has this flag.
	if ! "$program" help run 2>/dev/null | grep -q -e --one-per; then
		if systemctl is-enabled --quiet dominion-overlord 2>/dev/null; then
			fail "an overlord on this machine uses $program, which is too old; upgrade the overlord by hand, first to 0.7.0"
		fi
		command -v curl >/dev/null || fail "curl is not installed; install it, or the dominion package"
		echo "downloading $program" >&2
		mkdir -p "${program%/*}"
		draft=$(mktemp "${program%/*}/.dominion.XXXXXX")
		trap 'rm -f "$draft"' EXIT
		trap 'exit 130' HUP INT PIPE TERM
		download "$draft"
		chmod 755 "$draft"
		if selinuxenabled 2>/dev/null; then # a replaced program keeps its label
			chcon --reference="$program" "$draft" 2>/dev/null || chcon "$(matchpathcon -n "$program")" "$draft" || true
		fi
		"$draft" version >/dev/null || fail "the overlord's program does not run here; build it with make, which links it statically"
		sync "$draft" || sync
		mv "$draft" "$program"
		if systemctl is-active --quiet dominion-minion 2>/dev/null; then # Setup starts it again, unless it fails.
			trap 'systemctl start dominion-minion' EXIT
			systemctl stop dominion-minion
		fi
	fi

	for host in $hosts; do
		set -- "$@" --overlord "$host"
	done
	[ -z "$roster" ] || set -- "$@" --roster "$roster"
	printf '%s\n' "$token" | "$program" setup minion --pin "$pin" --token-file - "$@"
	exit
}
