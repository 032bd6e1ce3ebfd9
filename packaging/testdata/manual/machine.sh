#!/bin/sh
# Prepares a fresh machine for the manual. The arguments are the names of all machines, in the order of their addresses.
set -eu
echo '127.0.0.1 localhost n0001-bmc' >/etc/hosts
n=0
for name; do
	n=$((n + 1))
	echo "192.0.2.$n $name.example.org $name" >>/etc/hosts
done
: >/etc/apt/sources.list
useradd -m -p '*' admin
echo 'admin ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/admin

# Root has one ssh key everywhere, and all machines have the host key of their image.
[ -e id_ed25519 ] || ssh-keygen -q -t ed25519 -N '' -f id_ed25519
install -D -m 600 -t /root/.ssh id_ed25519 id_ed25519.pub
install -D -m 600 id_ed25519.pub /root/.ssh/authorized_keys
install -D -m 644 id_ed25519.pub /home/admin/.ssh/authorized_keys
echo "* $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >/root/.ssh/known_hosts
