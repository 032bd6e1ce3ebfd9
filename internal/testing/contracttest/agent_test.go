package contracttest

// The table also has the modules check, terminal and tunnel, which have one such method each. A new name and a roster
// are permanent, so the last three rows build on each other. A move is the last, since the agent then reconnects.
func agentTable() table {
	return table{
		functions: `
			export XDG_CONFIG_HOME=/srv/config
			state=/var/lib/dominion/minion
			has_certificate() { # The bytes are a common name of two characters, in DER.
				cat $state/certs/* | grep -v ^- | base64 -d | grep -aqP '\x55\x04\x03.\x02'"$1"
			}
			restart_after() {
				systemctl stop dominion-minion; "$@"; systemctl start dominion-minion; await dominion ping m1
			}`,
		rows: []row{
			{
				name:    "a plugin",
				given:   `install -D /bin/touch /usr/lib/nagios/plugins/check_touch; chmod 777 /opt/row`,
				call:    `check.run check_touch /opt/row/f`,
				want:    action,
				witness: `test -e f`,
			},
			{
				name:    "a login",
				method:  "terminal.open",
				line:    `echo 'tty >/opt/row/f; exit' | script -qec 'dominion shell m1' /dev/null`,
				want:    action,
				witness: `grep /dev/pts/ f`,
			},
			{
				name:    "to sshd",
				method:  "tunnel.connect",
				line:    `echo SSH-2.0-test | dominion connect m1:22 >greeting`,
				want:    action,
				witness: `grep -a ^SSH-2.0-OpenSSH greeting`,
			},
			{
				name: "two steps",
				given: `echo '- {call: file.mkdir, with: {path: /opt/row/d}}' >steps.yaml
					echo '- {call: file.write, with: {path: /opt/row/d.txt, content: new}}' >>steps.yaml`,
				method:  "agent.steps",
				line:    `dominion steps "$@" steps.yaml m1`,
				witness: `test -d d; prints new cat d.txt`,
			},
			{
				name:    "another program",
				given:   `cp /usr/local/bin/dominion new; echo >>new`,
				method:  "agent.upgrade",
				line:    `dominion upgrade "$@" m1 --program ./new`,
				witness: `cmp new "/proc/$(systemctl show -P MainPID dominion-minion)/exe"`,
				keeps:   `cat /etc/dominion/minion.yaml`,
			},
			{
				name: "a reverted machine",
				given: `restart_after cp -a $state /srv/snapshot; dominion run m1 -- true
					restart_after eval "rm -r $state; mv /srv/snapshot $state"`,
				method:  "agent.explain",
				line:    `dominion audit explain m1 --answers 1`,
				want:    action,
				witness: `dominion audit verify --fleet`,
			},
			{
				name:    "a new name",
				method:  "agent.rename",
				line:    `dominion machines rename "$@" m1 m2`,
				want:    action,
				witness: `${ANSWER:+await} has_certificate m2`,
			},
			{
				name: "a first roster",
				given: `await dominion ping m2
					cd /srv; for file in key spare; do ssh-keygen -q -t ed25519 -N '' -f $file; done
					(umask 077; dominion operator add ann >token)
					dominion login --overlord 127.0.0.1 --pin "$(dominion pin)" --token-file token ann
					dominion roster init --overlord 127.0.0.1 --keeper ann=key.pub --keeper safe=spare.pub \
						--quorum 1 --key key`,
				method:  "agent.adopt",
				line:    `dominion roster adopt "$@" --overlord 127.0.0.1 m2`,
				witness: `grep '^roster: ' /etc/dominion/minion.yaml`,
			},
			{
				name:    "another address",
				method:  "agent.move",
				line:    `dominion move "$@" --overlord 127.0.0.1 127.0.0.2 m2`,
				witness: `grep -F 127.0.0.2 $state/moved`,
			},
		},
	}
}
