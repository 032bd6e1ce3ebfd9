package contracttest

func processTable() table {
	return table{
		functions: `
			pid() { systemctl show -P MainPID "row-$1"; }
			start() {
				cp -n /bin/sleep "$1"; systemd-run --collect -u "row-$1" "${@:2}" "$PWD/$1" 1d
				await prints "${1:0:15}" ps -o comm= "$(pid "$1")"
			}
			# A signal takes a moment, so this waits if the call has sent one.
			is_gone() {
				if [[ $ANSWER = *'"changed":true'* ]]; then await prints 0 pid "$1"; else prints 0 pid "$1"; fi
			}`,
		reset: `systemctl kill -s KILL 'row-*' || :; systemctl stop 'row-*'`,
		state: `systemctl show -P MainPID 'row-*' | sort`,
		rows: []row{
			{
				name:    "a process",
				given:   `start app; start other`,
				call:    `process.kill "$(pid app)" wait=1m`,
				want:    action,
				witness: `is_gone app`,
				keeps:   `pid other`,
			},
			{
				name:  "a process that ignores the signal",
				given: `start app env --ignore-signal=TERM`,
				call:  `process.kill "$(pid app)" wait=100ms`,
				want:  refusedLate,
				says:  "did not exit within",
			},
			{
				name:  "a pid that was reused",
				given: `start app`,
				call:  `process.kill "$(pid app)" start=1`,
				want:  refused,
				says:  "reused",
				guard: true,
			},
			{
				name:    "a name",
				given:   `start app; start app2`,
				call:    `process.match name=app`,
				witness: `is_gone app`,
				keeps:   `pid app2`,
			},
			{
				name:    "a name of more than 15 bytes",
				given:   `start prometheus-node-exporter; start prometheus-node-other`,
				call:    `process.match name=prometheus-node-exporter`,
				witness: `is_gone prometheus-node-exporter`,
				keeps:   `pid prometheus-node-other`,
			},
			{
				name:    "a name as the kernel has cut it",
				given:   `start prometheus-node-exporter`,
				call:    `process.match name=prometheus-node`,
				witness: `is_gone prometheus-node-exporter`,
			},
			{
				name:    "a program of more than 15 bytes",
				given:   `start prometheus-node-exporter`,
				call:    `process.match program=prometheus-node-exporter`,
				witness: `is_gone prometheus-node-exporter`,
			},
			{
				name: "a script with a long name",
				given: `printf '#!/bin/sh -e\nsleep 1d\n' >collect-all-metrics
					chmod +x collect*; start collect-all-metrics`,
				call:    `process.match name=collect-all-metrics`,
				witness: `is_gone collect-all-metrics`,
			},
			{
				name:    "a user",
				given:   `start app setpriv --reuid=nobody; start app2`,
				call:    `process.match 'name=app*' user=nobody`,
				witness: `is_gone app`,
				keeps:   `pid app2`,
			},
			{
				name:    "a process that is too young",
				given:   `start app`,
				call:    `process.match name=app older=1h`,
				want:    unchanged,
				witness: `pgrep -x app`,
			},
		},
	}
}
