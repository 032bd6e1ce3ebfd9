package contracttest

// TestFleetReboot in systemtest lets a machine go down and come back.
func rebootTable() table {
	return table{
		functions: `
			is_planned() { grep -x "MODE=$1" /run/systemd/shutdown/scheduled; }
			# In place of a restart, the machine notes which packages that would have left unfinished.
			fake_restart() {
				printf '%s\n' [Unit] Wants=audit.service >/run/systemd/system/reboot.target
				printf '%s\n' [Service] 'ExecStart=sh -c "dpkg --audit >/srv/new; mv /srv/new /srv/audit"' \
					>/run/systemd/system/audit.service
				systemctl daemon-reload; touch /run/reboot-required
			}
			await_clean_restart() { test -n "$ANSWER"; await test -e /srv/audit; prints '' cat /srv/audit; }
			# apt installs a package whose last script works until the file /srv/finish appears.
			start_apt() {
				mkdir -p slow/DEBIAN
				printf '%s\n' 'Package: slow' 'Version: 1' 'Architecture: all' 'Maintainer: x' 'Description: x' \
					>slow/DEBIAN/control
				printf '%s\n' '#!/bin/sh' 'touch /srv/begun' 'until test -e /srv/finish; do sleep 0.1; done' |
					install /dev/fd/0 slow/DEBIAN/postinst
				dpkg-deb -b slow /srv/slow.deb
				systemd-run -u apt apt-get install -y /srv/slow.deb; await test -e /srv/begun
			}
			clean_up() {
				systemctl stop 'finish*'; touch /srv/finish; await not systemctl -q is-active apt; dpkg -P slow
				dominion call m1 reboot.cancel; systemctl stop reboot.target; systemctl restart systemd-logind
				rm -f /srv/{audit,begun,finish} /run/nologin /run/systemd/system/reboot.target; systemctl daemon-reload
			}`,
		reset: `shutdown -c; rm -f /run/reboot-required`,
		state: `cat /run/systemd/shutdown/scheduled || :`,
		rows: []row{
			{
				name:    "after a delay",
				call:    `reboot.now delay=1h`,
				want:    action,
				witness: `is_planned reboot`,
			},
			{
				name:    "a halt is planned",
				given:   `shutdown -P +120`,
				call:    `reboot.now delay=1h`,
				want:    action,
				witness: `is_planned reboot`,
			},
			{
				name:    "if wanted, and it is not",
				call:    `reboot.now delay=1h if_wanted=true`,
				want:    unchanged,
				witness: `not is_planned reboot`,
				guard:   true,
			},
			{
				name:    "if wanted, and it is",
				given:   `touch /run/reboot-required`,
				call:    `reboot.now delay=1h if_wanted=true`,
				want:    action,
				witness: `is_planned reboot`,
			},
			{
				name:  "if wanted, while apt works",
				given: `fake_restart; start_apt`,
				line: `[ "$1" = --dry-run ] || systemd-run -q -u finish sh -c 'sleep 5; touch /srv/finish'
					dominion call "$@" m1 reboot.now if_wanted=true`,
				method:  "reboot.now",
				want:    action,
				witness: `await_clean_restart`,
				undo:    `clean_up`,
				guard:   true,
			},
			{
				name:    "if wanted, while apt works until the timeout",
				given:   `fake_restart; start_apt`,
				call:    `reboot.now if_wanted=true --timeout 5s`,
				want:    refusedLate,
				says:    `still waited for \"APT\"`,
				witness: `not test -e /srv/audit`,
				undo:    `clean_up`,
			},
			{
				name:    "after a delay, while apt works",
				given:   `fake_restart; start_apt`,
				call:    `reboot.now if_wanted=true delay=1h`,
				want:    action,
				says:    `"overrides":["\"APT\"`,
				witness: `is_planned reboot`,
				undo:    `clean_up`,
			},
			{
				name: "if wanted, while unattended-upgrades is idle",
				given: `fake_restart; systemctl start unattended-upgrades
					await sh -c 'systemd-inhibit --list | grep Unattended'`,
				call:    `reboot.now if_wanted=true`,
				want:    action,
				witness: `await_clean_restart`,
				undo:    `systemctl stop unattended-upgrades; clean_up`,
			},
			{
				name:    "a restart by shutdown",
				given:   `shutdown -r +60`,
				call:    `reboot.cancel`,
				witness: `not is_planned reboot`,
			},
			{
				name: "a routine reboot that waits for an inhibitor",
				given: `touch /run/reboot-required
					systemd-run --unit backup systemd-inhibit --what=shutdown --who=backup sleep 1d
					await sh -c 'systemd-inhibit --list | grep backup'
					dominion call m1 reboot.now if_wanted=true --yes-count 1 --async >job
					await sh -c 'dominion job show "$(cat job)" | grep backup'`,
				call: `reboot.cancel`,
				says: `"waiting":["job `,
				witness: `test -n "$ANSWER"; systemctl stop backup
					not dominion job watch "$(cat job)"; not is_planned reboot`,
				undo: `systemctl stop backup || true; clean_up`,
			},
			{
				name:    "a halt",
				given:   `shutdown -P +60`,
				call:    `reboot.cancel`,
				witness: `not is_planned poweroff`,
			},
		},
	}
}
