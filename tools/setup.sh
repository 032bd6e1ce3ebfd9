#!/bin/sh
# Installs what the tests use beyond Go: ClusterShell's nodeset (the oracle of targets and
# folded names), curl (the API's plainest client), openssl (a second opinion on certificates,
# and those of an old certmaster), sqlite3 (the groups of an old Func), ganeti (its confd daemon
# and client, with which package confd is compared), python3-yaml (reads our maps as Func's tools
# do), busybox and dash (whose shells run node scripts), wget (with which nodes of old fetch
# files), perl (the language of the program whose rules for node scripts we keep), bzip2, xz and
# zstd (images that we import), dnsmasq (reads the configuration that we print), systemd with dbus
# (a machine in namespaces, for what it does), dnf with rpm and createrepo-c (a repository for
# module package), patch (takes what --diff shows), git (keeps inventories), postgresql
# (the other engine of package store; its tests start servers of their own), and zsh and fish (in
# which completion is tried, as in bash). Without root it says what is missing; the tests that
# need it are then skipped by name. With the argument "linters" it installs only those.
set -eu
need=""

# install ends the script.
install() {
	[ -n "$need" ] || exit 0
	if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null 2>&1; then
		echo "setup: not root, or no apt-get; missing:$need" >&2
		exit 0
	fi
	echo "setup: installing$need"
	apt-get update -qq
	exec "$(dirname "$0")/install-packages.sh" $need
}

if [ "${1:-}" = linters ]; then
	for p in shellcheck mypy npm; do command -v $p >/dev/null 2>&1 || need="$need $p"; done
	install
fi
command -v gcc >/dev/null 2>&1 && [ -e /usr/include/stdlib.h ] || need="$need gcc libc6-dev" # for the race detector
command -v nodeset >/dev/null 2>&1 || need="$need clustershell"
command -v curl >/dev/null 2>&1 || need="$need curl"
command -v jq >/dev/null 2>&1 || need="$need jq" # for an example of docs/daily/files.md
command -v openssl >/dev/null 2>&1 || need="$need openssl"
command -v sqlite3 >/dev/null 2>&1 || need="$need sqlite3"
[ -x /usr/sbin/ganeti-confd ] || need="$need ganeti"
python3 -c "import yaml" >/dev/null 2>&1 || need="$need python3-yaml"
/usr/bin/python3 -c "import aiosmtpd" >/dev/null 2>&1 || need="$need python3-aiosmtpd" # a mail server
command -v busybox >/dev/null 2>&1 || need="$need busybox-static"
command -v wget >/dev/null 2>&1 || need="$need wget"
command -v git >/dev/null 2>&1 || need="$need git"
command -v patch >/dev/null 2>&1 || need="$need patch"
ls /usr/lib/postgresql/*/bin/initdb >/dev/null 2>&1 || need="$need postgresql"
[ -x /usr/sbin/pgbouncer ] || need="$need pgbouncer" # a connection pooler; tests start their own
command -v zsh >/dev/null 2>&1 || need="$need zsh"
command -v fish >/dev/null 2>&1 || need="$need fish"
command -v dash >/dev/null 2>&1 || need="$need dash"
command -v perl >/dev/null 2>&1 || need="$need perl"
command -v bzip2 >/dev/null 2>&1 || need="$need bzip2"
command -v xz >/dev/null 2>&1 || need="$need xz-utils"
command -v zstd >/dev/null 2>&1 || need="$need zstd"
command -v getfattr >/dev/null 2>&1 || need="$need attr" # for images of nodes, down to umoci
command -v getfacl >/dev/null 2>&1 || need="$need acl"
command -v getcap >/dev/null 2>&1 || need="$need libcap2-bin"
command -v bsdtar >/dev/null 2>&1 || need="$need libarchive-tools lz4 lzip lzop ncompress"
command -v skopeo >/dev/null 2>&1 || need="$need skopeo umoci"
[ -x /usr/sbin/nginx ] || need="$need nginx" # make bench compares the overlord with it
command -v pgrep >/dev/null 2>&1 || need="$need procps"
command -v dnsmasq >/dev/null 2>&1 || need="$need dnsmasq-base"
[ -x /usr/sbin/dhcpd ] && [ -x /usr/sbin/dhcrelay ] && [ -x /usr/sbin/kea-dhcp4 ] || need="$need isc-dhcp-server isc-dhcp-relay kea-dhcp4-server"
[ -x /usr/lib/systemd/systemd ] || need="$need systemd"
command -v dbus-daemon >/dev/null 2>&1 || need="$need dbus"
command -v mkfs.ext4 >/dev/null 2>&1 || need="$need e2fsprogs"
command -v gpg-agent >/dev/null 2>&1 && command -v gpg >/dev/null 2>&1 || need="$need gpg gpg-agent"
command -v netstat >/dev/null 2>&1 || need="$need net-tools"
command -v mkfs.btrfs >/dev/null 2>&1 || need="$need btrfs-progs"
command -v ip >/dev/null 2>&1 || need="$need iproute2"
[ -e /usr/share/zoneinfo/Asia/Kolkata ] || need="$need tzdata"
command -v useradd >/dev/null 2>&1 || need="$need passwd"
command -v ssh-keygen >/dev/null 2>&1 || need="$need openssh-client"
[ -x /usr/sbin/sshd ] || need="$need openssh-server"
command -v sudo >/dev/null 2>&1 || need="$need sudo"
[ -x /usr/sbin/cron ] || need="$need cron"
command -v ansible-inventory >/dev/null 2>&1 || need="$need ansible-core"
[ -d /usr/lib/python3/dist-packages/ansible_mitogen ] || need="$need ansible-mitogen"
command -v dnf >/dev/null 2>&1 || need="$need dnf"
command -v zypper >/dev/null 2>&1 || need="$need zypper"
command -v prometheus-alertmanager >/dev/null 2>&1 || need="$need prometheus-alertmanager"
command -v prometheus >/dev/null 2>&1 && command -v promtool >/dev/null 2>&1 || need="$need prometheus"
command -v rpmbuild >/dev/null 2>&1 || need="$need rpm"
command -v createrepo_c >/dev/null 2>&1 || need="$need createrepo-c"
command -v ipmitool >/dev/null 2>&1 && command -v ipmi_sim >/dev/null 2>&1 || need="$need ipmitool openipmi" # a simulated BMC
[ -x /usr/sbin/haproxy ] || need="$need haproxy" # a balancer, and a proxy with a login
command -v tinyproxy >/dev/null 2>&1 || need="$need tinyproxy-bin"
# Programs that are tried through tunnels and on terminals.
for p in rsync strace vim less tmux asciinema; do command -v $p >/dev/null 2>&1 || need="$need $p"; done
[ -x /usr/bin/time ] || need="$need time"
# The console's browser, the font of its picture, and npm for tools/setup-web.sh.
for p in chromium npm; do command -v $p >/dev/null 2>&1 || need="$need $p"; done
[ -d /usr/share/doc/fonts-inter ] || need="$need fonts-inter"
# A key in hardware, behind ssh-agent.
command -v softhsm2-util >/dev/null 2>&1 && command -v pkcs11-tool >/dev/null 2>&1 || need="$need softhsm2 opensc"
[ -d /usr/lib/openssh/regress ] || need="$need openssh-tests" # a FIDO2 token without hardware
# What the modules in examples/ are tried with.
command -v nft >/dev/null 2>&1 || need="$need nftables"
command -v snmpget >/dev/null 2>&1 || need="$need snmp"
command -v snmpd >/dev/null 2>&1 || need="$need snmpd"
command -v apache2 >/dev/null 2>&1 || need="$need apache2"
command -v smartctl >/dev/null 2>&1 || need="$need smartmontools"
command -v virsh >/dev/null 2>&1 || need="$need libvirt-clients"
# Packages, and the systems that they are installed on.
/usr/bin/python3 -I -c "import build, setuptools, wheel" >/dev/null 2>&1 || need="$need python3-build python3-setuptools python3-wheel"
command -v debootstrap >/dev/null 2>&1 || need="$need debootstrap debian-archive-keyring"
[ -z "${DOMINION_NIGHT:-}" ] || command -v lintian >/dev/null 2>&1 || need="$need lintian"
[ -z "${DOMINION_NIGHT:-}" ] || command -v apt-ftparchive >/dev/null 2>&1 || need="$need apt-utils"
[ -z "${DOMINION_NIGHT:-}" ] || command -v buildah >/dev/null 2>&1 || need="$need buildah"
[ -z "${DOMINION_NIGHT:-}" ] || command -v qemu-aarch64 >/dev/null 2>&1 || need="$need qemu-user"
install
