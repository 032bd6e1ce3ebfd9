#!/bin/sh
# Uninstalls the agent of the install line or of a package. Run it with: dominion script uninstall.sh TARGET
# systemd does the work a few seconds later, so that the agent can still answer. See docs/operate/machines.md.
if [ -e /var/lib/dominion/overlord/tls.key ]; then
    echo "not uninstalling: this host has an overlord" >&2
    exit 1
fi
systemd-run --quiet --on-active=5s --timer-property=AccuracySec=1s sh -c '
    systemctl disable --now dominion-minion
    if dpkg -s dominion; then apt-get -y purge dominion; elif rpm -q dominion; then rpm -e dominion; fi
    if [ -L /usr/bin/dominion ]; then rm /usr/bin/dominion; fi
    rm -f /usr/local/bin/dominion /etc/systemd/system/dominion-minion.service /etc/dominion/minion.yaml
    rm -rf /var/lib/dominion/minion /etc/needrestart/conf.d/dominion.conf
    systemctl daemon-reload'
