package contracttest

func serviceTable() table {
	return table{
		functions: `
			unit() { printf '%s\n' "${@:2}" >"/lib/systemd/system/$1"; systemctl daemon-reload; }
			app() { unit app.service [Install] WantedBy=multi-user.target [Service] "$@"; }
			daemon() { app 'ExecStart=sleep 1d' "$@"; }
			pid() { systemctl show -P MainPID app; }
			template() { unit app@.service [Service] 'ExecStart=sleep 1d' [Install] WantedBy=multi-user.target; }
			linked() { daemon; mv /lib/systemd/system/app.service .; systemctl link "$PWD/app.service"; }
			with_socket() {
				unit app.socket [Socket] ListenStream=127.0.0.1:7001 [Install] WantedBy=sockets.target
				unit app.service [Service] 'ExecStart=sleep 1d' [Install] Also=app.socket "$@"
			}
			init_script() {
				printf '%s\n' '#!/bin/sh' '### BEGIN INIT INFO' '# Provides: app' '# Default-Start: 2 3 4 5' \
					'# Default-Stop: 0 1 6' '### END INIT INFO' >/etc/init.d/app
				chmod +x /etc/init.d/app; systemctl daemon-reload
			}`,
		reset: `
			systemctl stop 'app*.path'; systemctl stop 'app*'; systemctl reset-failed
			find /{etc,run,lib}/systemd/system /etc/init.d /etc/rc?.d ! -type d -name '*app*' -delete
			systemctl daemon-reload`,
		state: `systemctl show -p ActiveState,MainPID app; find /run/systemd/system`,
		rows: []row{
			{
				name:    "a stopped service",
				given:   `daemon`,
				call:    `service.start app`,
				witness: `prints active systemctl is-active app`,
				keeps:   `systemctl show -P UnitFileState app`,
			},
			{
				name:    "a failed service",
				given:   `daemon; systemctl start app; systemctl kill -s KILL app; await systemctl -q is-failed app`,
				call:    `service.start app`,
				witness: `prints active systemctl is-active app`,
			},
			{
				name:  "a masked service",
				given: `systemctl mask app`,
				call:  `service.start app`,
				want:  refused,
				says:  "masked",
			},
			{
				name: "no such unit",
				call: `service.start app`,
				want: refused,
				says: "there is no unit",
			},
			{
				name:  "a missing program",
				given: `app ExecStart=/nosuch`,
				call:  `service.start app`,
				want:  failed,
				says:  "203",
			},
			{
				name:    "a condition that is not met",
				given:   `daemon [Unit] ConditionPathExists=/nosuch`,
				call:    `service.start app`,
				want:    refusedLate,
				says:    "condition",
				witness: `prints inactive systemctl is-active app`,
			},
			{
				name:  "a task whose condition is not met",
				given: `app Type=oneshot ExecStart=true [Unit] ConditionPathExists=/nosuch`,
				call:  `service.start app`,
				want:  refusedLate,
				says:  "condition",
			},
			{
				name:  "an ExecCondition that fails",
				given: `app Type=oneshot ExecStart=true ExecCondition=false`,
				call:  `service.start app`,
				want:  failed,
				says:  "condition",
			},
			{
				name:    "a simple service that forks",
				given:   `app 'ExecStart=setsid -f sleep 1d'`,
				call:    `service.start app`,
				want:    failed,
				says:    "did not keep running",
				witness: `prints inactive systemctl is-active app`,
			},
			{
				name:    "a task",
				given:   `app Type=oneshot 'ExecStart=touch /opt/row/done'`,
				call:    `service.start app`,
				want:    action,
				witness: `test -e done`,
			},
			{
				name:    "a simple task that cannot be enabled",
				given:   `unit app.service [Service] 'ExecStart=touch /opt/row/done'`,
				call:    `service.start app`,
				want:    action,
				witness: `test -e done`,
			},
			{
				name: "a timer's simple service",
				given: `app 'ExecStart=touch /opt/row/done'
					unit app.timer [Timer] OnActiveSec=1d; systemctl start app.timer`,
				call:    `service.start app`,
				want:    action,
				witness: `test -e done`,
			},
			{
				name:    "a running service",
				given:   `daemon; systemctl start app; pid >old`,
				call:    `service.restart app`,
				want:    action,
				witness: `prints active systemctl is-active app; not prints "$(pid)" cat old`,
			},
			{
				name:    "a stopped service",
				given:   `daemon`,
				call:    `service.restart app`,
				want:    action,
				witness: `prints active systemctl is-active app`,
			},
			{
				name:    "a service that dies after its start",
				given:   `app 'ExecStart=sh -c "sleep 0.3; exit 1"'`,
				call:    `service.restart app`,
				want:    failed,
				says:    "exit-code 1",
				witness: `systemctl is-failed app`,
				guard:   true,
			},
			{
				name:  "a service that dies again and again",
				given: `app 'ExecStart=sh -c "sleep 0.3; exit 1"' Restart=always [Unit] StartLimitIntervalSec=0`,
				call:  `service.restart app`,
				want:  failed,
				says:  "restart app.service: it ",
			},
			{
				name:  "a service that waits for its next attempt",
				given: `app 'ExecStart=sh -c "sleep 0.3; exit 1"' Restart=always RestartSec=1h`,
				call:  `service.restart app`,
				want:  failed,
				says:  "exit-code 1",
			},
			{
				name:    "a running service",
				given:   `daemon 'ExecReload=touch /opt/row/done'; systemctl start app`,
				call:    `service.reload app`,
				want:    action,
				witness: `test -e done`,
				keeps:   `pid`,
			},
			{
				name:    "a service that dies of the signal",
				given:   `daemon 'ExecReload=kill -HUP $MAINPID'; systemctl start app`,
				call:    `service.reload app`,
				want:    failed,
				says:    "reload app.service: ",
				witness: `prints inactive systemctl is-active app`,
			},
			{
				name:  "a command that fails",
				given: `daemon ExecReload=false; systemctl start app`,
				call:  `service.reload app`,
				want:  refusedLate,
				says:  "reload app.service: ",
			},
			{
				name:  "a stopped service",
				given: `daemon ExecReload=true`,
				call:  `service.reload app`,
				want:  refused,
				says:  "not running",
			},
			{
				name:    "a running service",
				given:   `daemon; systemctl enable --now app`,
				call:    `service.stop app`,
				witness: `prints inactive systemctl is-active app`,
				keeps:   `systemctl is-enabled app`,
			},
			{
				name: "a service that waits for its next attempt",
				given: `app ExecStart=false Restart=always RestartSec=1h; systemctl start app
					await prints auto-restart systemctl show -P SubState app`,
				call:    `service.stop app`,
				witness: `not prints activating systemctl is-active app`,
			},
			{
				name:    "a masked service that runs",
				given:   `daemon; systemctl start app; systemctl mask app`,
				call:    `service.stop app`,
				witness: `prints inactive systemctl is-active app`,
			},
			{
				name:    "a service with an idle socket",
				given:   `with_socket; systemctl start app.socket app`,
				call:    `service.stop app`,
				witness: `prints inactive systemctl is-active app`,
				keeps:   `systemctl is-active app.socket`,
			},
			{
				name:    "a service that a path starts again",
				given:   `daemon; unit app.path [Path] PathExists=/opt/row; systemctl start app.path app`,
				call:    `service.stop app`,
				want:    failed,
				says:    "first stop app.path",
				witness: `prints active systemctl is-active app`,
			},
			{
				name:    "a disabled service",
				given:   `daemon`,
				call:    `service.enable app`,
				witness: `prints enabled systemctl is-enabled app`,
				keeps:   `pid`,
			},
			{
				name:    "now",
				given:   `daemon`,
				call:    `service.enable app now=true`,
				witness: `prints enabled systemctl is-enabled app; prints active systemctl is-active app`,
			},
			{
				name:  "now, and the service dies",
				given: `app 'ExecStart=sh -c "sleep 0.3; exit 1"'`,
				call:  `service.enable app now=true`,
				want:  failed,
				says:  "exit-code 1",
			},
			{
				name:    "enabled until the next boot",
				given:   `daemon; systemctl enable --runtime app`,
				call:    `service.enable app`,
				witness: `prints enabled systemctl is-enabled app`,
			},
			{
				name:    "only Also",
				given:   `with_socket`,
				call:    `service.enable app`,
				witness: `prints enabled systemctl is-enabled app.socket`,
			},
			{
				name:    "an enabled service whose socket is disabled",
				given:   `with_socket WantedBy=multi-user.target; systemctl enable app; systemctl disable app.socket`,
				call:    `service.enable app`,
				witness: `prints enabled systemctl is-enabled app.socket`,
			},
			{
				name: "only the link of its alias",
				given: `daemon [Install] Alias=app2.service; systemctl enable app
					rm /etc/systemd/system/multi-user.target.wants/app.service; systemctl daemon-reload`,
				call:    `service.enable app`,
				witness: `systemctl show -P Wants multi-user.target | grep -w app.service`,
			},
			{
				name:    "a target that does not exist",
				given:   `daemon [Install] WantedBy=app.target`,
				call:    `service.enable app`,
				witness: `prints enabled systemctl is-enabled app`,
			},
			{
				name:    "an alias that is its own name",
				given:   `unit app.service [Service] 'ExecStart=sleep 1d' [Install] Alias=app.service`,
				call:    `service.enable app`,
				want:    refusedLate,
				says:    "app.service",
				witness: `prints disabled systemctl is-enabled app`,
			},
			{
				name:    "a second instance",
				given:   `template; systemctl enable app@1`,
				call:    `service.enable app@2`,
				witness: `prints enabled systemctl is-enabled app@2`,
				keeps:   `systemctl is-enabled app@1`,
			},
			{
				name:    "a linked file",
				given:   `linked`,
				call:    `service.enable app`,
				witness: `prints enabled systemctl is-enabled app`,
			},
			{
				name:    "an init script",
				given:   `init_script`,
				call:    `service.enable app`,
				witness: `ls /etc/rc3.d/S*app`,
			},
			{
				name:  "a masked service",
				given: `daemon; systemctl mask app`,
				call:  `service.enable app`,
				want:  refused,
				says:  "masked",
			},
			{
				name:    "an enabled service",
				given:   `daemon; systemctl enable --now app`,
				call:    `service.disable app`,
				witness: `prints disabled systemctl is-enabled app`,
				keeps:   `pid`,
			},
			{
				name:    "only Also",
				given:   `with_socket; systemctl enable app`,
				call:    `service.disable app now=true`,
				witness: `prints disabled systemctl is-enabled app.socket`,
			},
			{
				name:    "enabled in /etc and in /run",
				given:   `daemon; systemctl enable app; systemctl enable --runtime app`,
				call:    `service.disable app`,
				witness: `prints disabled systemctl is-enabled app`,
			},
			{
				name:    "by its alias",
				given:   `daemon [Install] Alias=app2.service; systemctl enable app`,
				call:    `service.disable app2`,
				want:    action,
				witness: `prints disabled systemctl is-enabled app`,
			},
			{
				name:    "one instance of two",
				given:   `template; systemctl enable app@1 app@2`,
				call:    `service.disable app@2`,
				witness: `prints disabled systemctl is-enabled app@2`,
				keeps:   `systemctl is-enabled app@1`,
			},
			{
				name:    "a linked file",
				given:   `linked`,
				call:    `service.disable app`,
				want:    unchanged,
				witness: `prints linked systemctl is-enabled app`,
			},
			{
				name:    "a linked file that is enabled",
				given:   `linked; systemctl enable --now app`,
				call:    `service.disable app now=true`,
				want:    action,
				witness: `not systemctl is-enabled app; prints inactive systemctl is-active app`,
				keeps:   `cat app.service`,
			},
			{
				name: "a generator's link",
				given: `daemon; mkdir -p /run/systemd/generator/multi-user.target.wants
					ln -s /lib/systemd/system/app.service /run/systemd/generator/multi-user.target.wants/`,
				call: `service.disable app`,
				want: refusedLate,
				says: "still enabled-runtime",
			},
			{
				name:    "an init script",
				given:   `init_script; systemctl enable app`,
				call:    `service.disable app`,
				witness: `not ls /etc/rc3.d/S*app`,
			},
			{
				name: "an edited file",
				given: `daemon; systemctl start app
					printf '[Unit]\nDescription=new\n' >>/lib/systemd/system/app.service`,
				call:    `service.daemon_reload`,
				want:    action,
				witness: `prints new systemctl show -P Description app`,
				keeps:   `pid`,
			},
		},
	}
}
