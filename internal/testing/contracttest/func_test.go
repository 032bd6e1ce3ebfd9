package contracttest

// Func's methods call those of the other modules, whose tables have the unusual starting states. They have neither a
// dry run nor the key changed, so each has one row, as an action.
func funcTable() table {
	rows := listFuncRows()
	for i, r := range rows {
		rows[i] = row{
			name:    "the usual case",
			given:   r.given,
			method:  r.methodName(),
			line:    "call_func " + r.call,
			want:    action,
			witness: r.witness,
		}
	}

	return table{
		functions: processTable().functions + `
			call_func() {
				local list= word
				for word in "${@:2}"; do
					case $word in [[{]*) list+=,$word ;; *) list+=,\"$word\" ;; esac
				done
				dominion call m1 "$1" "args=[${list#,}]" --yes-count 1
			}
			is_gone() { ${ANSWER:+await} prints 0 pid "$1"; }
			has() { [ "$(getent "$1" "$2" | cut -d: -f"$3")" = "$4" ]; }
			offer() {
				mkdir -p p/DEBIAN
				printf '%s\n' "Package: $1" "Version: $2" 'Architecture: all' 'Description: a' >p/DEBIAN/control
				dpkg-deb -b p "$1.deb"
				printf '%s\n' "Filename: ./$1.deb" "Size: $(stat -c %s "$1.deb")" | cat p/DEBIAN/control - >Packages
				echo "SHA256: $(sha256sum <"$1.deb" | cut -c-64)" >>Packages
				apt-get update
			}`,
		prepare: sysctlTable().prepare + `
			echo 'deb [trusted=yes] file:/opt/row ./' >/etc/apt/sources.list
			systemd-run python3 -m http.server --bind 127.0.0.1 --directory /etc 8001
			await curl -s http://127.0.0.1:8001/hostname
			useradd -u 2000 -p hash ann; groupadd -g 2500 crew
			mkdir /srv/accounts; cp -p /etc/{passwd,shadow,group,gshadow} /srv/accounts/`,
		reset: `cp -p /srv/accounts/* /etc/`,
		keeps: `getent passwd root; getent shadow root`,
		rows:  rows,
	}
}

func listFuncRows() []row {
	return []row{
		{call: `func.command_run "touch /opt/row/f"`, witness: `test -e f`},
		{call: `func.copyfile_open /opt/row/d/f`, witness: `test -f d/f`},
		{given: `printf a >f`, call: `func.copyfile_append /opt/row/f b`, witness: `prints ab cat f`},
		{call: `func.copyfile_copyfile /opt/row/f new`, witness: `prints new cat f`},
		{
			given:   `touch f`,
			call:    `func.filetracker_track /opt/row/f`,
			witness: `grep /opt/row/f /var/lib/dominion/minion/track`,
		},
		{
			given:   `dominion call m1 track.add /opt/row/g`,
			call:    `func.filetracker_untrack /opt/row/g`,
			witness: `not grep /opt/row/g /var/lib/dominion/minion/track`,
		},
		{given: `mkdir /mnt/a`, call: `func.mount_mount small /mnt/a tmpfs`, witness: `mountpoint /mnt/a`},
		{given: `mount -m -t tmpfs small /mnt/b`, call: `func.mount_umount /mnt/b`, witness: `not mountpoint /mnt/b`},
		{
			given:   `install -Dt /usr/lib/nagios/plugins /bin/touch; chmod 777 /opt/row`,
			call:    `func.nagios_check_run "touch /opt/row/f"`,
			witness: `test -e f`,
		},
		{given: `start one`, call: `func.process_kill "$(pid one)"`, witness: `is_gone one`},
		{given: `start two`, call: `func.process_pkill ^two`, witness: `is_gone two`},
		{call: `func.pullfile_get http://127.0.0.1:8001/hostname /opt/row/f`, witness: `cmp f /etc/hostname`},
		{
			call:    `func.pullfile_update '{"http://127.0.0.1:8001/hostname": "/opt/row/f"}'`,
			witness: `cmp f /etc/hostname`,
		},
		{call: `func.reboot_reboot +600`, witness: `grep MODE=reboot /run/systemd/shutdown/scheduled`},
		{call: `func.service_stop ssh`, witness: `not systemctl is-active ssh`},
		{given: `systemctl stop ssh`, call: `func.service_start ssh`, witness: `systemctl is-active ssh`},
		{given: `cp /run/sshd.pid old`, call: `func.service_restart ssh`, witness: `not cmp old /run/sshd.pid`},
		{
			given:   `systemd-run -u app -p 'ExecReload=touch /opt/row/f' sleep 1d`,
			call:    `func.service_reload app`,
			witness: `test -e f`,
		},
		{call: `func.sysctl_set net.ipv4.ip_default_ttl 70`, witness: `prints 70 sysctl -n net.ipv4.ip_default_ttl`},
		{call: `func.users_group_add new 3000`, witness: `has group new 3 3000`},
		{call: `func.users_group_add_non_unique new 2500`, witness: `has group new 3 2500`},
		{call: `func.users_group_del crew`, witness: `not getent group crew`},
		{call: `func.users_group_set_gid crew 3000`, witness: `has group crew 3 3000`},
		{call: `func.users_group_set_gid_non_unique crew 100`, witness: `has group crew 3 100`},
		{call: `func.users_group_set_groupname crew new`, witness: `has group new 3 2500`},
		{call: `func.users_groups_add one two`, witness: `getent group one two`},
		{call: `func.users_groups_del crew`, witness: `not getent group crew`},
		{call: `func.users_passwd ann secret`, witness: `echo secret | setpriv --reuid=nobody su ann -c true`},
		{call: `func.users_user_add new`, witness: `id new`},
		{call: `func.users_users_add one two`, witness: `id one two`},
		{call: `func.users_user_set_comment ann Ann`, witness: `has passwd ann 5 Ann`},
		{call: `func.users_user_set_home ann /opt/new`, witness: `has passwd ann 6 /opt/new`},
		{call: `func.users_user_set_loginname ann new`, witness: `has passwd new 3 2000`},
		{call: `func.users_user_set_uid ann 3000`, witness: `has passwd ann 3 3000`},
		{call: `func.users_user_set_uid_non_unique ann 1`, witness: `has passwd ann 3 1`},
		{
			given:   `install -d -o ann /home/ann; touch /home/ann/f`,
			call:    `func.users_user_move_home ann /opt/row/new`,
			witness: `test -e new/f`,
		},
		{call: `func.users_user_add_to_group ann crew`, witness: `has group crew 4 ann`},
		{call: `func.users_users_add_to_group crew ann`, witness: `has group crew 4 ann`},
		{call: `func.users_user_del ann`, witness: `not id ann`},
		{call: `func.users_users_del ann`, witness: `not id ann`},
		{call: `func.users_user_lock ann`, witness: `has shadow ann 2 '!hash'`},
		{call: `func.users_users_lock ann`, witness: `has shadow ann 2 '!hash'`},
		{given: `usermod -L ann`, call: `func.users_user_unlock ann`, witness: `has shadow ann 2 hash`},
		{given: `usermod -L ann`, call: `func.users_users_unlock ann`, witness: `has shadow ann 2 hash`},
		{call: `func.users_user_set_expiredate ann 2040-01-01`, witness: `has shadow ann 8 25567`},
		{call: `func.users_users_set_expiredate 2040-01-01 ann`, witness: `has shadow ann 8 25567`},
		{call: `func.users_user_set_gid ann 2500`, witness: `has passwd ann 4 2500`},
		{call: `func.users_users_set_gid 2500 ann`, witness: `has passwd ann 4 2500`},
		{call: `func.users_user_set_group ann crew`, witness: `has passwd ann 4 2500`},
		{call: `func.users_users_set_group crew ann`, witness: `has passwd ann 4 2500`},
		{call: `func.users_user_set_inactive ann 7`, witness: `has shadow ann 7 7`},
		{call: `func.users_users_set_inactive 7 ann`, witness: `has shadow ann 7 7`},
		{call: `func.users_user_set_shell ann /bin/bash`, witness: `has passwd ann 7 /bin/bash`},
		{call: `func.users_users_set_shell /bin/bash ann`, witness: `has passwd ann 7 /bin/bash`},
		{given: `offer one 1`, call: `func.yumcmd_install one`, witness: `dpkg -s one`},
		{
			given:   `offer two 1; dpkg -i two.deb; offer two 2`,
			call:    `func.yumcmd_update two`,
			witness: `dpkg -s two | grep 'Version: 2'`,
		},
		{given: `offer three 1; dpkg -i three.deb`, call: `func.yumcmd_remove three`, witness: `not dpkg -s three`},
		{given: `offer four 1`, call: `func.yumcmd_multiple '["install four"]'`, witness: `dpkg -s four`},
	}
}
