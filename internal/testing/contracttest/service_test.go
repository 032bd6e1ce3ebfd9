package contracttest

import "slices"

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
			}
			whole() { app Type=oneshot RemainAfterExit=yes ExecStart=true [Unit] 'Wants=app-a.service app-b.service'; }
			part() { unit "app-$1.service" [Unit] PartOf=app.service After=app.service [Service] "${@:2}"; }
			warns() { grep -q '"warning"' <<<"$ANSWER"; }
			daemon_script() {
				printf '%s\n' '#!/bin/sh' 'daemon="-p /run/app.pid -x /bin/sleep"' 'case $1 in' \
					'start) start-stop-daemon -S -b -m $daemon -- 1d;;' 'stop) start-stop-daemon -K -o $daemon;;' \
					'status) start-stop-daemon -T $daemon;;' esac | install /dev/fd/0 /etc/init.d/app
				systemctl daemon-reload
			}
			break_postgres() { echo 'max_conections = 5' >>/etc/postgresql/15/main/postgresql.conf; }
			stop_postgres() {
				systemctl stop postgresql; sed -i /max_conections/d /etc/postgresql/15/main/postgresql.conf
			}
			postgres_pid() { head -1 /var/lib/postgresql/15/main/postmaster.pid; }
			ssh_by_socket() { systemctl stop ssh; systemctl enable ssh; systemctl enable --now ssh.socket; }
			ssh_answers() { ssh-keyscan -T 60 -t ed25519 127.0.0.1 | grep -q ssh-ed25519; }
			ssh_without_socket() { systemctl disable --now ssh.socket ssh; systemctl enable --now ssh; }`,
		reset: `
			systemctl stop 'app*.path'; systemctl stop 'app*'; systemctl reset-failed
			find /{etc,run,lib}/systemd/system /etc/init.d /etc/rc?.d ! -type d -name '*app*' -delete
			systemctl daemon-reload`,
		state: `systemctl show -p ActiveState,MainPID app; find /run/systemd/system`,
		rows: slices.Concat([]row{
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
				says: "not found on this machine",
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
				given: `daemon 'ExecReload=sh -c "echo line 7 is invalid; sleep 0.2; exit 1"'; systemctl start app`,
				call:  `service.reload app`,
				want:  refusedLate,
				says:  "line 7 is invalid",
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
				name:  "a service with an idle socket",
				given: `with_socket; systemctl start app.socket app`,
				call:  `service.stop app triggers=false`,
				want:  refused,
				says:  "app.socket would start the service again, so nothing was stopped",
			},
			{
				name:    "a service and its path",
				given:   `daemon; unit app.path [Path] PathExists=/opt/row; systemctl start app.path app`,
				call:    `service.stop app`,
				says:    `"also":["app.path"]`,
				witness: `prints inactive systemctl is-active app; not warns`,
			},
			{
				name: "a service that leaves a child on purpose",
				given: `app 'ExecStart=sh -c "sleep 77d & exec sleep 1d"' KillMode=process; systemctl start app
					await pgrep -fx 'sleep 77d'`,
				call:    `service.stop app`,
				says:    `"left_running":[`,
				witness: `prints inactive systemctl is-active app; pgrep -fx 'sleep 77d'`,
				undo:    `pkill -fx 'sleep 77d'`,
			},
			{
				name:  "a service whose former process still runs",
				given: `app 'ExecStart=sleep 77d' KillMode=none; systemctl start app; systemctl stop app`,
				call:  `service.start app`,
				want:  refused,
				says:  "is still running; kill it first",
				undo:  `pkill -fx 'sleep 77d'`,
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
		}, listSettleRows(), listPartRows(), listTriggerRows(), listDebianServiceRows()),
	}
}

// listSettleRows has healthy units that do not simply keep running.
func listSettleRows() []row {
	const (
		racingTask = `unit app.service [Service] 'ExecStart=touch /opt/row/done' 'ExecStopPost=sleep 1'`
		poller     = `app 'ExecStart=touch /opt/row/done' Restart=always RestartSec=60`
		isDone     = `test -n "$ANSWER"; await test -e done`
	)
	return []row{
		{
			name:    "a task that is still cleaning up",
			given:   racingTask,
			call:    `service.start app`,
			want:    action,
			witness: `test -e done; prints inactive systemctl is-active app; not warns`,
		},
		{
			name: "a task that cleans up when the watch is over",
			given: `unit app.service [Service] 'ExecStart=sleep 1' 'ExecStopPost=sleep 2' \
				'ExecStopPost=touch /opt/row/done'`,
			call:    `service.start app`,
			want:    action,
			witness: `test -e done`,
		},
		{
			name:  "a task whose cleanup fails",
			given: `unit app.service [Service] ExecStart=true 'ExecStopPost=sleep 1' ExecStopPost=false`,
			call:  `service.start app`,
			want:  failed,
			says:  "exit-code",
		},
		{
			name:    "a task that is still cleaning up, with settle=0",
			given:   racingTask,
			call:    `service.start app settle=0`,
			want:    action,
			witness: isDone,
		},
		{
			name:    "a task with Restart=on-failure, with settle=0",
			given:   `unit app.service [Service] 'ExecStart=touch /opt/row/done' Restart=on-failure`,
			call:    `service.start app settle=0`,
			want:    action,
			witness: isDone,
		},
		{
			name:    "a task with an Install section, with settle=0",
			given:   `app 'ExecStart=touch /opt/row/done'`,
			call:    `service.enable app now=true settle=0`,
			want:    action,
			witness: isDone,
		},
		{
			name:  "a poller",
			given: poller,
			call:  `service.start app`,
			want:  failed,
			says:  "did not keep running; use settle=0 to skip this check",
		},
		{
			name:    "a poller, with settle=0",
			given:   poller,
			call:    `service.start app settle=0`,
			want:    action,
			witness: isDone,
		},
		{
			name:    "a process that is replaced, with settle=0",
			given:   `daemon 'ExecReload=kill $MAINPID' Restart=always; systemctl start app`,
			call:    `service.reload app settle=0`,
			want:    action,
			witness: `test -n "$ANSWER"; await prints 1 systemctl show -P NRestarts app`,
		},
		{
			name:    "a condition that is not met, with settle=0",
			given:   `daemon [Unit] ConditionPathExists=/nosuch`,
			call:    `service.start app settle=0`,
			want:    action,
			says:    `"active":"inactive"`,
			witness: `test -n "$ANSWER"; prints inactive systemctl is-active app`,
		},
		{
			name:  "a failure that systemd reports, with settle=0",
			given: `app Type=oneshot ExecStart=false`,
			call:  `service.start app settle=0`,
			want:  failed,
			says:  "exit-code 1",
		},
		{
			name:  "a service that dies late, with a longer settle",
			given: `app 'ExecStart=sh -c "sleep 3; exit 1"'`,
			call:  `service.start app settle=6s`,
			want:  failed,
			says:  "exit-code 1",
		},
		{
			name:    "a timeout that is shorter than the watch",
			given:   `daemon`,
			call:    `service.restart app settle=1m --timeout 5s`,
			want:    action,
			says:    "the timeout cut the check short",
			witness: `prints active systemctl is-active app`,
		},
		{
			name:  "a service that dies in a watch that is cut short",
			given: `app 'ExecStart=sh -c "sleep 0.3; exit 1"' 'ExecStopPost=sleep 8'`,
			call:  `service.restart app settle=1m --timeout 5s`,
			want:  failed,
			says:  "exit-code 1",
		},
	}
}

// listPartRows has a unit whose work is done by the units that are a part of it.
func listPartRows() []row {
	const healthyPart = `whole; part a 'ExecStart=sleep 1d'; `
	return []row{
		{
			name: "a part that dies after its restart",
			given: healthyPart + `part b 'ExecStart=sh -c "test ! -e /opt/row/broken && sleep 1d || sleep 0.3; exit 1"'
				systemctl start app app-b; await pgrep -f '^sleep 1d' -P "$(systemctl show -P MainPID app-b)"
				touch broken`,
			call: `service.restart app`,
			want: failed,
			says: "restart app.service, which includes app-b.service: it failed with exit-code 1",
		},
		{
			name: "a stopped part, beyond which systemd stops nothing",
			given: healthyPart + `unit app-c.service [Unit] PartOf=app-a.service [Service] 'ExecStart=sleep 1d'
				systemctl start --job-mode=ignore-dependencies app app-c`,
			call:    `service.stop app`,
			witness: `prints inactive systemctl is-active app`,
			keeps:   `systemctl is-active app-c`,
		},
		{
			name: "a part that starts slowly",
			given: healthyPart + `part b 'ExecStartPre=sleep 3' 'ExecStart=sleep 1d'; systemctl start app app-b
				systemctl show -P MainPID app-b >old`,
			call: `service.restart app`,
			want: action,
			witness: `prints active systemctl is-active app-b; not prints "$(cat old)" systemctl show -P MainPID app-b
				not warns`,
		},
		{
			name: "a part that never starts, beside one that runs",
			given: healthyPart + `unit app-b.service [Unit] PartOf=app.service Before=app.service [Service] \
					Type=oneshot ExecStart=false
				systemctl start app app-a; systemctl show -P MainPID app-a >old`,
			call:    `service.restart app`,
			want:    failed,
			says:    "which includes app-b.service: it failed with exit-code 1",
			witness: `prints active systemctl is-active app-a; not prints "$(cat old)" systemctl show -P MainPID app-a`,
		},
	}
}

// listTriggerRows has units that other units can start.
func listTriggerRows() []row {
	return []row{
		{
			name: "a service that a timer starts a second later",
			given: `daemon; unit app.timer [Timer] OnUnitInactiveSec=1s AccuracySec=1ms
				systemctl start app app.timer`,
			call: `service.stop app`,
			want: failed,
			says: "it was started again",
		},
		{
			name: "a service that another one keeps pulling in",
			given: `daemon; unit app-a.service [Unit] Wants=app.service StartLimitIntervalSec=0 \
					[Service] 'ExecStart=sleep 0.5' Restart=always
				systemctl start app app-a`,
			call: `service.stop app`,
			want: failed,
			says: "it was started again",
		},
		{
			name: "a service that starts again when its stop fails",
			given: `daemon ExecStop=false [Unit] OnFailure=app-a.service
				unit app-a.service [Service] 'ExecStart=systemctl start app'; systemctl start app`,
			call: `service.stop app`,
			want: failed,
			says: "it was started again",
			undo: `systemctl mask app-a`,
		},
		{
			name: "a service that another one upholds",
			given: `daemon; unit app-a.service [Unit] Upholds=app.service [Service] 'ExecStart=sleep 1d'
				systemctl start app-a app`,
			call: `service.stop app`,
			want: refused,
			says: "first call service.stop app-a.service",
		},
		{
			name: "a socket that has a service for each client",
			given: `unit app.socket [Socket] ListenStream=127.0.0.1:7003 Accept=yes
				unit app@.service [Service] 'ExecStart=sleep 1d'; systemctl start app.socket
				: </dev/tcp/127.0.0.1/7003; await systemctl is-active 'app@*'`,
			call:    `service.stop app.socket`,
			witness: `not systemctl is-active app.socket`,
			keeps:   `systemctl is-active 'app@*'`,
		},
		{
			name:    "a stopped service with an armed timer",
			given:   `daemon; unit app.timer [Timer] OnActiveSec=1d; systemctl start app.timer`,
			call:    `service.stop app`,
			want:    unchanged,
			says:    "app.timer can still start it; to prevent that, call service.stop app.timer",
			witness: `prints inactive systemctl is-active app`,
		},
		{
			name:    "now, with an armed timer",
			given:   `daemon; unit app.timer [Timer] OnActiveSec=1d; systemctl enable --now app app.timer`,
			call:    `service.disable app now=true`,
			says:    "app.timer can still start it",
			witness: `prints disabled systemctl is-enabled app; prints inactive systemctl is-active app`,
		},
		{
			name:    "now, with a socket that listens after the next boot",
			given:   `with_socket; daemon; systemctl enable app.socket; systemctl enable --now app`,
			call:    `service.disable app now=true`,
			says:    "app.socket can still start it",
			witness: `prints disabled systemctl is-enabled app; prints inactive systemctl is-active app`,
		},
		{
			name: "now, with a socket that stops with its service",
			given: `with_socket; printf '[Unit]\nPartOf=app.service\n' >>/lib/systemd/system/app.socket
				systemctl enable app; systemctl start app.socket app`,
			call:    `service.disable app now=true settle=0`,
			witness: `not systemctl is-active app; await not systemctl is-active app.socket; not warns`,
		},
	}
}

// listDebianServiceRows starts from the units of Debian's packages.
func listDebianServiceRows() []row {
	return []row{
		{
			name:    "PostgreSQL with a typo in its configuration",
			given:   `systemctl start postgresql; await pg_isready; break_postgres`,
			call:    `service.restart postgresql`,
			want:    failed,
			says:    "restart postgresql.service, which includes postgresql@15-main.service: it failed with",
			witness: `not pg_isready`,
			undo:    `stop_postgres`,
			guard:   true,
		},
		{
			name:    "PostgreSQL that is down already because of a typo",
			given:   `break_postgres; systemctl start postgresql`,
			call:    `service.restart postgresql`,
			want:    failed,
			says:    "which includes postgresql@15-main.service: it failed with",
			witness: `not pg_isready`,
			undo:    `stop_postgres`,
		},
		{
			name:  "PostgreSQL that is active only in name",
			given: `break_postgres; systemctl start postgresql; not pg_isready`,
			call:  `service.start postgresql`,
			want:  failed,
			says:  "which includes postgresql@15-main.service: it failed with",
			undo:  `stop_postgres`,
		},
		{
			name:  "PostgreSQL that is active only in name",
			given: `break_postgres; systemctl start postgresql; not pg_isready`,
			call:  `service.reload postgresql`,
			want:  refused,
			says:  "its sub-unit postgresql@15-main.service is failed",
			undo:  `stop_postgres`,
		},
		{
			name:    "PostgreSQL whose cluster was stopped",
			given:   `systemctl start postgresql; await pg_isready; pg_ctlcluster 15 main stop; not pg_isready`,
			call:    `service.start postgresql`,
			witness: `pg_isready; not warns`,
			undo:    `stop_postgres`,
		},
		{
			name:    "PostgreSQL whose cluster runs alone",
			given:   `systemctl start postgresql@15-main; await pg_isready`,
			call:    `service.stop postgresql`,
			witness: `not pgrep -x postgres`,
			undo:    `stop_postgres`,
			guard:   true,
		},
		{
			name:    "PostgreSQL that runs",
			given:   `systemctl start postgresql; await pg_isready`,
			call:    `service.start postgresql`,
			want:    unchanged,
			witness: `pg_isready; not warns`,
			undo:    `stop_postgres`,
		},
		{
			name:    "PostgreSQL",
			given:   `systemctl start postgresql; await pg_isready; postgres_pid >old`,
			call:    `service.restart postgresql`,
			want:    action,
			witness: `pg_isready; not prints "$(cat old)" postgres_pid; not warns`,
			undo:    `stop_postgres`,
		},
		{
			name:    "PostgreSQL",
			call:    `service.start postgresql`,
			witness: `pg_isready; not warns`,
			undo:    `stop_postgres`,
		},
		{
			name: "an init script whose daemon is dead",
			given: `daemon_script; systemctl start app
				kill "$(cat /run/app.pid)"; await not /etc/init.d/app status`,
			call: `service.start app`,
			want: refused,
			says: "its daemon is not running",
		},
		{
			name: "a dead daemon behind Debian's functions for init scripts",
			given: `daemon_script; sed -i '1a . /lib/lsb/init-functions' /etc/init.d/app; systemctl daemon-reload
				systemctl start app; kill "$(cat /run/app.pid)"; await not start-stop-daemon -T -p /run/app.pid -x /bin/sleep
				/etc/init.d/app status`,
			call: `service.start app`,
			want: refused,
			says: "its daemon is not running",
		},
		{
			name: "one of two parts has failed earlier",
			given: `whole; part a ExecStart='sleep 1d'; part b ExecStart=false
				systemctl start app; await systemctl is-failed app-b`,
			call:    `service.start app`,
			want:    failed,
			says:    "which includes app-b.service: it failed with exit-code 1",
			witness: `systemctl is-active app-a`,
		},
		{
			name:    "an init script with a daemon",
			given:   `daemon_script`,
			call:    `service.start app`,
			witness: `/etc/init.d/app status; not warns`,
		},
		{
			name: "nginx that cannot take its new address",
			given: `echo 'server { listen 8087; }' >/etc/nginx/conf.d/row.conf; systemctl start nginx
				echo 'server { listen 127.0.0.1:8087; }' >/etc/nginx/conf.d/row.conf`,
			call:    `service.reload nginx`,
			want:    failed,
			says:    "still uses its old configuration",
			witness: `grep -q 'bind() to 127.0.0.1:8087 failed' /var/log/nginx/error.log`,
			undo:    `systemctl stop nginx; rm /etc/nginx/conf.d/row.conf`,
		},
		{
			name:    "sshd behind its socket, now",
			given:   `ssh_by_socket; ssh_answers`,
			call:    `service.disable ssh now=true`,
			want:    refused,
			says:    "call service.disable ssh.service now=true triggers=true",
			witness: `prints enabled systemctl is-enabled ssh; prints active systemctl is-active ssh`,
			undo:    `ssh_without_socket`,
			guard:   true,
		},
		{
			name:    "sshd and its socket, as advised",
			given:   `ssh_by_socket; ssh_answers`,
			call:    `service.disable ssh.service now=true triggers=true`,
			witness: `not systemctl is-enabled ssh ssh.socket; not ssh_answers; not warns`,
			undo:    `ssh_without_socket`,
		},
		{
			name:    "sshd's unused socket",
			given:   `systemctl enable ssh.socket`,
			call:    `service.disable ssh.socket now=true`,
			witness: `not systemctl is-enabled ssh.socket; ssh_answers`,
			keeps:   `cat /run/sshd.pid`,
			undo:    `ssh_without_socket`,
		},
		{
			name:    "sshd's socket",
			given:   `ssh_by_socket; systemctl disable ssh; ssh_answers`,
			call:    `service.disable ssh.socket now=true`,
			witness: `not systemctl is-active ssh.socket; not ssh_answers; not warns`,
			undo:    `ssh_without_socket`,
		},
		{
			name:    "sshd without its socket",
			call:    `service.disable ssh now=true`,
			witness: `not ssh_answers; not warns`,
			undo:    `ssh_without_socket`,
		},
		{
			name:    "sshd behind its socket",
			given:   `ssh_by_socket; ssh_answers`,
			call:    `service.stop ssh triggers=false`,
			want:    refused,
			says:    "call service.stop ssh.service triggers=true",
			witness: `prints active systemctl is-active ssh`,
			undo:    `ssh_without_socket`,
		},
		{
			name:    "sshd behind its socket",
			given:   `ssh_by_socket; ssh_answers`,
			call:    `func.service_stop 'args=["ssh"]'`,
			want:    action,
			witness: `not ssh_answers`,
			undo:    `ssh_without_socket`,
		},
		{
			name:    "sshd behind its idle socket",
			given:   `ssh_by_socket`,
			call:    `service.reload ssh`,
			want:    unchanged,
			witness: `prints inactive systemctl is-active ssh; prints active systemctl is-active ssh.socket`,
			undo:    `ssh_without_socket`,
		},
		{
			name: "nginx",
			given: `systemctl start nginx
				echo 'server { listen 127.0.0.1:7002; return 200 new; }' >/etc/nginx/conf.d/row.conf`,
			call:    `service.reload nginx`,
			want:    action,
			witness: `prints new curl -s 127.0.0.1:7002; not warns`,
			keeps:   `cat /run/nginx.pid`,
			undo:    `systemctl stop nginx; rm /etc/nginx/conf.d/row.conf`,
		},
		{
			name:    "nginx with a typo in its configuration",
			given:   `systemctl start nginx; echo 'sever {}' >/etc/nginx/conf.d/row.conf`,
			call:    `service.restart nginx`,
			want:    failed,
			says:    "restart nginx.service: it failed with exit-code",
			witness: `not curl -s 127.0.0.1`,
			undo:    `rm /etc/nginx/conf.d/row.conf`,
		},
		{
			name:    "cron",
			call:    `service.enable cron now=true`,
			witness: `pgrep -x cron; prints enabled systemctl is-enabled cron; not warns`,
			undo:    `systemctl disable --now cron`,
		},
		{
			name:    "unattended-upgrades",
			given:   `systemctl enable --now unattended-upgrades`,
			call:    `service.disable unattended-upgrades now=true`,
			witness: `not systemctl is-active unattended-upgrades; not pgrep -f unattended-upgrade-shutdown; not warns`,
		},
	}
}
