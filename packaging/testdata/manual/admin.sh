#!/bin/sh
# Gives the user admin the ssh key that machine.sh gave root, and leaves root without one. $1 is the package.
set -eu
cp /root/.ssh/id_ed25519* /root/.ssh/known_hosts /home/admin/.ssh
rm -r /root/.ssh
case $(hostname) in dc1 | spare) cp "$1" /home/admin ;; esac
chown -R admin: /home/admin
sed -i 's/ db1$/ db1 mail.example.org/' /etc/hosts
systemctl start ssh
