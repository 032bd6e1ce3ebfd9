package contracttest

// TestFleetReboot in systemtest lets a machine go down and come back.
func rebootTable() table {
	return table{
		functions: `is_planned() { grep -x "MODE=$1" /run/systemd/shutdown/scheduled; }`,
		reset:     `shutdown -c; rm -f /run/reboot-required`,
		state:     `cat /run/systemd/shutdown/scheduled || :`,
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
				name:    "a restart by shutdown",
				given:   `shutdown -r +60`,
				call:    `reboot.cancel`,
				witness: `not is_planned reboot`,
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
