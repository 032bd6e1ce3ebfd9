#!/bin/sh
# Installs Dominion's agent. If that fails, dominion-install.service repeats it while the boot goes on.
set -eu
attempt='@ATTEMPT@'
mkdir -p /var/lib/dominion
umask 077
mkdir -p "$(dirname $attempt)"
for word; do
	printf "set -- \"\$@\" '%s'\n" "$(printf %s "$word" | sed "s/'/'\\\\''/g")"
done >$attempt
cat >>$attempt <<'ATTEMPT'
[ -d /run/systemd/system ] && retries=0 || retries=5
@FETCH@ | sh -s -- "$@"
status=$?
# With the status 3, the agent runs and keeps asking.
if [ $status = 0 ] || [ $status = 3 ] || [ ! -d /run/systemd/system ] ||
	systemctl show -p StatusText dominion-minion | grep -q =connected; then
	rm -f "$0" /etc/systemd/system/dominion-install.service /etc/systemd/system/*.wants/dominion-install.service
fi
exit $status
ATTEMPT
umask 022
status=0
sh $attempt </dev/null || status=$?
[ -e $attempt ] || exit $status
cat >/etc/systemd/system/dominion-install.service <<UNIT
[Unit]
Description=Installation of Dominion's agent
ConditionPathExists=$attempt
[Service]
ExecStart=/bin/sh -c 'while sleep 10 && test -e $attempt; do sh $attempt || true; done'
[Install]
WantedBy=multi-user.target
UNIT
systemctl enable --quiet dominion-install.service
systemctl start --no-block dominion-install.service
echo 'dominion: not installed yet; for the next attempts see: journalctl -u dominion-install' >&2
exit $status
