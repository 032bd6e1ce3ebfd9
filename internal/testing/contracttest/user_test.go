package contracttest

import "slices"

// Each row of the modules user and group begins with the account ann, who has the password "old". The second
// source of names, which stands in for LDAP, has the account dora and the groups dora and office.
const (
	prepareAccounts = `
		useradd -m -u 2000 -p "$OLD" ann
		sed -i 's/pam_unix.so/& nodelay/' /etc/pam.d/common-auth
		sed -i /pam_systemd/d /etc/pam.d/common-session # Its processes would outlive a login.
		for key in a b; do ssh-keygen -q -t ed25519 -N '' -f /srv/$key; done
		sed -i -E '/^(passwd|group|shadow):/s/$/ extrausers/' /etc/nsswitch.conf
		echo dora:x:5000:5000::/home/dora:/bin/sh >$DIRECTORY/passwd
		echo 'dora:*:20000::::::' >$DIRECTORY/shadow
		printf '%s\n' dora:x:5000: office:x:5001: >$DIRECTORY/group
		install -d -o dora -g dora /home/dora
		tar -C / -cf /srv/accounts.tar home etc/{passwd,shadow,group,gshadow,subuid,subgid,login.defs} $DIRECTORY`
	resetAccounts = `
		rm -rf /home/* /root/.ssh /etc/ssh/sshd_config.d/row.conf /etc/dominion-expiry.*
		tar -C / -xf /srv/accounts.tar`
	accountFunctions = `
		OLD=$(perl -e 'print crypt "old", q($6$saltsalt)') NEW=$(perl -e 'print crypt "new", q($6$saltsalt)')
		KEYS=/home/ann/.ssh/authorized_keys DIRECTORY=/var/lib/extrausers
		takes_password() { echo "$2" | setpriv --reuid nobody su "$1" -c true; }
		takes_key() {
			ssh -F none -o ProxyCommand='/usr/sbin/sshd -i' -o BatchMode=yes -o StrictHostKeyChecking=no \
				-o UserKnownHostsFile=/dev/null -i "/srv/$2" "$1@m1" echo free
		}
		interrupt_move() { # usermod dies after it has changed the account, and before it has moved a file.
			mv /usr/sbin/usermod /srv/usermod
			printf '#!/bin/sh\n/srv/usermod -d /opt/row/h ann; install -d -o ann /opt/row/h; kill -9 $$\n' >/usr/sbin/usermod
			chmod +x /usr/sbin/usermod
			dominion call m1 user.modify ann home=/opt/row/h move_home=true || true
			mv /srv/usermod /usr/sbin/usermod
		}
		give_key() { install -d -o ann -g ann -m 700 ~ann/.ssh; install -o ann -g ann -m 600 "/srv/$1.pub" "$2"; }
		configure_sshd() { printf '%s\n' "$@" >/etc/ssh/sshd_config.d/row.conf; }
		takes_key_on_port() {
			ssh -F none -o BatchMode=yes -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null \
				-i /srv/a -p "$1" ann@127.0.0.1 true
		}
		serve_keys() { configure_sshd 'AuthorizedKeysCommandUser nobody' "${@:2}" "AuthorizedKeysCommand $1"; }
		certify() {
			cp "/srv/$1" c; cp "/srv/$1.pub" c.pub
			ssh-keygen -q -t ed25519 -N '' -f ca; ssh-keygen -q -s ca -I c -n ann c.pub
		}
		takes_certificate() { takes_key ann ../opt/row/c; }
		field() { getent "$1" "$2" | cut -d: -f"$3"; }`
)

func userTable() table {
	return table{
		functions: accountFunctions,
		prepare:   prepareAccounts,
		reset:     resetAccounts,
		keeps:     `grep -vE '^(ann|bob):' /etc/passwd /etc/shadow`,
		rows: slices.Concat(
			userAddRows(), userChangeRows(), passwordRows(), keyAddRows(), keyOptionRows(), keyRemoveRows(),
			keyConnectionRows(), keySourceRows(), homeGuardRows(), lockRows(),
		),
	}
}

func userAddRows() []row {
	return []row{
		{
			name: "a new account",
			call: `user.add bob uid=2001 groups=staff comment=Bö shell=/bin/bash "hash=$NEW"`,
			witness: `takes_password bob new; prints 'bob staff' id -Gn bob; prints bob stat -c %U ~bob
				prints 2001:Bö:/bin/bash field passwd bob 3,5,7`,
		},
		{
			name:    "a system account",
			call:    `user.add bob system=true`,
			witness: `test "$(id -u bob)" -lt 1000; not test -e /home/bob`,
		},
		{
			name:    "its group exists",
			given:   `groupadd bob`,
			call:    `user.add bob`,
			witness: `prints bob id -gn bob`,
			keeps:   `getent group bob`,
		},
		{
			name:    "its group exists, but accounts get none",
			given:   `groupadd bob; sed -i '/^USERGROUPS_ENAB/s/yes/no/' /etc/login.defs`,
			call:    `user.add bob`,
			witness: `prints users id -gn bob`,
		},
		{
			name:  "the name of a group with rights",
			call:  `user.add disk`,
			want:  refused,
			says:  "is a system group",
			guard: true,
		},
		{
			name:    "the primary group is among the others",
			call:    `user.add bob group=staff groups=staff,tape`,
			witness: `prints 'staff tape' id -Gn bob`,
		},
		{
			name:    "a primary group of a directory service",
			call:    `user.add bob group=office`,
			witness: `prints office id -gn bob`,
		},
		{
			name: "a supplementary group of a directory service",
			call: `user.add bob groups=office`,
			want: refused,
			says: `not found in /etc/group`,
		},
		{
			name: "a gid in place of a name",
			call: `user.add bob group=5001`,
			want: refused,
			says: "not found on this machine",
		},
		{
			name:    "a home without parents",
			call:    `user.add bob home=/opt/row/a/b`,
			witness: `su - bob -c 'touch /opt/row/a/b/f'`,
		},
		{
			name:    "a home of another user",
			given:   `mkdir /home/bob`,
			call:    `user.add bob`,
			want:    failed,
			says:    "belongs to another user",
			witness: `id bob`,
			keeps:   `stat -c %U /home/bob`,
		},
		{
			name:    "an account with another password",
			call:    `user.add ann "hash=$NEW"`,
			want:    refused,
			says:    "or a different one",
			witness: `takes_password ann old`,
		},
		{
			name:  "an account without a password",
			given: `useradd -m bob`,
			call:  `user.add bob "hash=$NEW"`,
			want:  refused,
			says:  "has no password",
		},
		{
			name: "another shell",
			call: `user.add ann shell=/bin/bash`,
			want: refused,
			says: "a different shell: /bin/sh",
		},
		{
			name: "another uid",
			call: `user.add ann uid=2001`,
			want: refused,
			says: "a different uid: 2000",
		},
		{
			name: "other groups",
			call: `user.add ann groups=tape`,
			want: refused,
			says: "not a member of tape",
		},
		{
			name:  "a primary group without a name",
			given: `groupdel -f ann`,
			call:  `user.add ann group=staff`,
			want:  refused,
			says:  "a different primary group",
		},
		{
			name:    "a uid with files in a home of root",
			given:   `give_key a $KEYS; chown root ~ann`,
			call:    `user.modify ann uid=2001`,
			says:    `would keep the old uid`,
			witness: `takes_key ann a`,
			want:    refused,
		},
		{
			name:    "a uid without files in a home of root",
			given:   `chown -R root ~ann`,
			call:    `user.modify ann uid=2001`,
			witness: `prints 2001 id -u ann`,
		},
		{
			name:  "a missing shell",
			call:  `user.modify ann shell=/bin/nosh`,
			want:  refused,
			says:  "logins would fail",
			guard: true,
		},
		{
			name: "a missing shell for a new account",
			call: `user.add bob shell=/bin/nosh`,
			want: refused,
			says: "logins would fail",
		},
		{
			name:    "the same password, locked",
			given:   `usermod -L ann`,
			call:    `user.add ann "hash=$OLD"`,
			want:    unchanged,
			witness: `not takes_password ann old`,
		},
		{
			name:    "a missing shell on purpose",
			call:    `user.modify ann shell=/bin/nosh force=true`,
			witness: `prints /bin/nosh field passwd ann 7`,
		},
		{
			name: "a taken uid",
			call: `user.add bob uid=0`,
			want: refused,
			says: "belongs to user root",
		},
		{
			name: "a missing group",
			call: `user.add bob groups=crew`,
			want: refused,
			says: "not found in /etc/group",
		},
	}
}

func userChangeRows() []row {
	return []row{
		{
			name:    "a locked account with groups",
			given:   `usermod -L -G tape ann`,
			call:    `user.modify ann shell=/bin/bash comment=Ann`,
			witness: `prints Ann:/bin/bash field passwd ann 5,7`,
			keeps:   `id ann; getent shadow ann`,
		},
		{
			name:    "uid and group",
			call:    `user.modify ann uid=2001 group=staff`,
			witness: `prints 2001:50 field passwd ann 3,4; prints 2001:50 stat -c %u:%g ~ann/.profile`,
		},
		{
			name:    "a primary group of a directory service",
			call:    `user.modify ann group=office`,
			witness: `prints office id -gn ann`,
		},
		{
			name:    "a new name",
			given:   `usermod -G tape ann`,
			call:    `user.modify ann new_name=bob`,
			want:    action,
			witness: `takes_password bob old; not id ann; prints 'ann tape' id -Gn bob`,
		},
		{
			name:    "a home that moves",
			given:   `give_key a $KEYS`,
			call:    `user.modify ann home=/opt/row/h move_home=true`,
			witness: `prints /opt/row/h field passwd ann 6; takes_key ann a; not test -e /home/ann`,
		},
		{
			name:  "a move that was interrupted",
			given: `interrupt_move`,
			call:  `user.modify ann home=/opt/row/h move_home=true`,
			want:  refused,
			says:  "finish it with: cp -a /home/ann/. /opt/row/h && rm -r /home/ann",
			guard: true,
		},
		{
			name:    "an interrupted move that was finished by hand",
			given:   `give_key a $KEYS; interrupt_move; cp -a /home/ann/. /opt/row/h && rm -r /home/ann`,
			call:    `user.modify ann home=/opt/row/h move_home=true`,
			want:    unchanged,
			witness: `prints /opt/row/h field passwd ann 6; takes_key ann a`,
		},
		{
			name:  "the old home is missing",
			given: `rm -r /home/ann`,
			call:  `user.modify ann home=/opt/row/h move_home=true`,
			want:  refused,
			says:  "omit move_home=true",
		},
		{
			name:  "the new home exists",
			given: `mkdir h`,
			call:  `user.modify ann home=/opt/row/h move_home=true`,
			want:  refused,
			says:  "cannot move",
			guard: true,
		},
		{
			name: "the new home is in the old one",
			call: `user.modify ann home=/home/ann/h move_home=true`,
			want: refused,
			says: "cannot move",
		},
		{
			name: "the new home has no parent",
			call: `user.modify ann home=/opt/row/a/h move_home=true`,
			want: refused,
			says: "no such file",
		},
		{
			name:    "an expiry date far east of UTC",
			given:   `ln -sf /usr/share/zoneinfo/Pacific/Auckland /etc/localtime; test -e /etc/localtime`,
			call:    `user.modify ann expires=2040-01-02 inactive=7`,
			witness: `prints 7:25568 field shadow ann 7,8`,
			undo:    `ln -sf /usr/share/zoneinfo/UTC /etc/localtime`,
		},
		{
			name:    "no more limits",
			given:   `usermod -e 1 -f 0 -c Ann ann`,
			call:    `user.modify ann expires=never inactive=never no_comment=true`,
			witness: `prints : field shadow ann 7,8; prints '' field passwd ann 5; takes_password ann old`,
		},
		{
			name: "the day that shadow reads as never",
			call: `user.modify ann expires=1969-12-31`,
			want: refused,
			says: "not a valid date",
		},
		{
			name: "a taken name",
			call: `user.modify ann new_name=root`,
			want: refused,
			says: "already exists",
		},
		{
			name: "a taken uid",
			call: `user.modify ann uid=1`,
			want: refused,
			says: "belongs to user daemon",
		},
		{
			name:    "a shared uid",
			call:    `user.modify ann uid=1 shared=true`,
			witness: `prints 1 id -u ann`,
		},
		{
			name:    "the home stays",
			given:   `usermod -G tape ann`,
			call:    `user.remove ann`,
			witness: `not id ann; not grep -w ann /etc/group /etc/gshadow`,
			keeps:   `ls -A /home/ann`,
		},
		{
			name:    "with its home",
			given:   `mkdir d; touch d/f; ln -s /opt/row/d ~ann/link`,
			call:    `user.remove ann home=true`,
			witness: `not id ann; not test -e /home/ann`,
			keeps:   `ls d`,
		},
		{
			name:    "a missing home",
			given:   `rm -r ~ann`,
			call:    `user.remove ann home=true`,
			witness: `not id ann`,
		},
		{
			name:  "a home of root",
			given: `chown root ~ann`,
			call:  `user.remove ann home=true`,
			want:  refused,
			says:  "/home/ann belongs to another user",
		},
		{
			name:  "an account with a process",
			given: `systemd-run -u busy --uid ann -p Type=exec sleep 600`,
			call:  `user.remove ann`,
			want:  refusedLate,
			says:  "used by process",
			undo:  `systemctl stop busy`,
		},
		{
			name: "an account of a directory service",
			call: `user.remove dora`,
			want: refused,
			says: "directory service",
		},
		{
			name:  "root",
			call:  `user.remove root`,
			want:  refused,
			says:  "has uid 0",
			guard: true,
		},
	}
}

func passwordRows() []row {
	return []row{
		{
			name:    "another password",
			given:   `chage -M 90 -E 2040-01-02 ann`,
			call:    `user.password ann "$NEW"`,
			witness: `takes_password ann new; not takes_password ann old`,
			keeps:   `field shadow ann 4-`,
		},
		{
			name:    "the first password",
			given:   `useradd bob`,
			call:    `user.password bob "$NEW"`,
			witness: `takes_password bob new`,
		},
		{
			name:    "a locked password",
			given:   `usermod -L ann`,
			call:    `user.password ann "$NEW"`,
			says:    "stays locked",
			witness: `prints "!$NEW" field shadow ann 2; not takes_password ann new`,
			guard:   true,
		},
		{
			name:    "the same locked password",
			given:   `usermod -L ann`,
			call:    `user.password ann "$OLD"`,
			want:    unchanged,
			witness: `not takes_password ann old`,
		},
		{
			name: "a missing account",
			call: `user.password bob "$NEW"`,
			want: refused,
			says: "not found in /etc/passwd",
		},
		{
			name:    "only the password",
			given:   `give_key a ${KEYS}2`,
			call:    `user.lock ann account=false`,
			witness: `not takes_password ann old; takes_key ann a`,
			keeps:   `field shadow ann 3-`,
		},
		{
			name:    "the whole account",
			given:   `give_key a $KEYS`,
			call:    `user.lock ann`,
			witness: `not takes_key ann a; not takes_password ann old`,
			guard:   true,
		},
		{
			name:    "an account that expires later",
			given:   `give_key a $KEYS; usermod -L -e 2040-01-02 ann`,
			call:    `user.lock ann account=true`,
			witness: `not takes_key ann a`,
		},
		{
			name:    "an empty password",
			given:   `passwd -d ann`,
			call:    `user.lock ann`,
			witness: `not takes_password ann ''`,
		},
		{
			name:    "a hash in passwd",
			given:   `usermod -L ann; sed -i "s|^ann:x|ann:$OLD|" /etc/passwd`,
			call:    `user.lock ann account=false`,
			witness: `not takes_password ann old`,
		},
		{
			name:    "password and account",
			given:   `usermod -L -e 1 ann`,
			call:    `user.unlock ann account=true`,
			witness: `takes_password ann old`,
		},
		{
			name:    "an account with only a key",
			given:   `give_key a $KEYS; usermod -p '!' -e 1 ann`,
			call:    `user.unlock ann account=true`,
			witness: `takes_key ann a; not takes_password ann ''`,
			keeps:   `field shadow ann 2`,
			guard:   true,
		},
		{
			name:    "two exclamation marks",
			given:   `usermod -p "!!$OLD" ann`,
			call:    `user.unlock ann`,
			witness: `takes_password ann old`,
		},
		{
			name:    "only the password of an expired account",
			given:   `usermod -L -e 1 ann`,
			call:    `user.unlock ann account=false`,
			says:    "stays expired",
			witness: `prints "$OLD" field shadow ann 2`,
			keeps:   `field shadow ann 8`,
		},
		{
			name:  "no password",
			given: `useradd bob`,
			call:  `user.unlock bob account=false`,
			want:  refused,
			says:  "has no password",
		},
	}
}

func homeGuardRows() []row {
	return []row{
		{
			name:  "a home that is a link",
			given: `mv ~ann h; ln -s /opt/row/h /home/ann`,
			call:  `user.remove ann home=true`,
			want:  refused,
			says:  "symbolic link",
			guard: true,
		},
		{
			name:  "a new home that is missing",
			call:  `user.modify ann home=/opt/row/none`,
			want:  refused,
			says:  "move_home=true",
			guard: true,
		},
		{
			name:  "a new date for a locked account",
			given: `usermod -L -e 1 ann`,
			call:  `user.modify ann expires=2040-01-02`,
			want:  refused,
			says:  "user.unlock",
			guard: true,
		},
		{
			name:    "a new name and uid with a crontab",
			given:   `echo '@yearly true' | crontab -u ann -`,
			call:    `user.modify ann new_name=bob uid=4321`,
			want:    action,
			witness: `prints '@yearly true' crontab -u bob -l; prints 4321 stat -c %u /var/spool/cron/crontabs/bob`,
			undo:    `rm -f /var/spool/cron/crontabs/{ann,bob}`,
			guard:   true,
		},
		{
			name:  "the home of two accounts",
			given: `useradd -M -d /home/ann bob`,
			call:  `user.remove ann home=true force=true`,
			want:  refused,
			says:  "the home of user bob",
			guard: true,
		},
		{
			name:  "a home with another one in it, behind a link",
			given: `mkdir ~ann/b; ln -s /home/ann/b link; useradd -M -d /opt/row/link bob`,
			call:  `user.remove ann home=true`,
			want:  refused,
			says:  "/home/ann/b: it is the home of user bob",
		},
		{
			name:    "a home in another one",
			given:   `useradd -m -d /home/ann/b bob`,
			call:    `user.remove bob home=true`,
			says:    `"home":"/home/ann/b"`,
			witness: `not id bob; not test -e ~ann/b`,
			keeps:   `cat ~ann/.profile`,
		},
		{
			name:  "a home with a mount",
			given: `mkdir d ~ann/m; touch d/f; mount --bind d ~ann/m`,
			call:  `user.remove ann home=true`,
			want:  refused,
			says:  "it is a mount point",
			undo:  `umount /home/ann/m`,
			guard: true,
		},
		{
			name:  "a system directory as the home",
			given: `useradd -M -d /var/opt bob`,
			call:  `user.remove bob home=true force=true`,
			want:  refused,
			says:  "a system directory",
		},
		{
			name:  "the move of a home of two accounts",
			given: `useradd -M -d /home/ann bob`,
			call:  `user.modify ann home=/opt/row/h move_home=true`,
			want:  refused,
			says:  "the home of user bob",
			guard: true,
		},
		{
			name:  "a tree with a home",
			given: `useradd -m -d /opt/row/team/bob bob`,
			call:  `file.remove /opt/row/team recursive=true`,
			want:  refused,
			says:  "the home of user bob",
		},
		{
			name:    "a home by its own name",
			call:    `file.remove /home/ann recursive=true`,
			witness: `not test -e /home/ann`,
		},
		{
			name: "Dominion's own directory",
			call: `file.remove /etc/dominion recursive=true`,
			want: refused,
			says: "Dominion's own",
		},
		{
			name:    "a home that the source lacks",
			given:   `mkdir -p from team/old; touch from/f; useradd -m -d /opt/row/team/bob bob`,
			line:    `dominion copy --delete --max-delete 9 "$@" from m1:/opt/row/team`,
			method:  "copy.put",
			says:    "the home of user bob",
			witness: `not test -e team/old`,
			keeps:   `ls -A team/bob`,
		},
	}
}

func lockRows() []row {
	const (
		connect = `give_key a $KEYS; systemctl restart ssh
			install -d -m 700 ~/.ssh; cp /srv/a.pub ~/.ssh/authorized_keys
			ssh -F none -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -i /srv/a -fNM -S /run/mux `
		disconnect = `ssh -S /run/mux -O exit m1; await not pgrep -f '^sshd: (ann|root)'`
	)
	return []row{
		{
			name: "keys from a command and a certificate",
			given: `cp /srv/a.pub ann; certify b; serve_keys '/bin/cat /opt/row/%u' 'TrustedUserCAKeys /opt/row/ca.pub'
				takes_key ann a; takes_certificate`,
			call:    `user.lock ann`,
			witness: `not takes_key ann a; not takes_certificate`,
		},
		{
			name:    "no PAM",
			given:   `give_key a $KEYS; configure_sshd 'UsePAM no'`,
			call:    `user.lock ann`,
			witness: `not takes_key ann a`,
		},
		{
			name:    "an expiry date that PAM ignores",
			given:   `give_key a $KEYS; sed -i "s|^ann:x|ann:$OLD|" /etc/passwd`,
			call:    `user.lock ann`,
			want:    failed,
			says:    "run pwconv",
			witness: `takes_key ann a; pwconv; not takes_key ann a`,
		},
		{
			name:    "an open connection",
			given:   connect + `ann@127.0.0.1 >/dev/null 2>&1`,
			call:    `user.lock ann`,
			witness: `not takes_key_on_port 22; grep "\"pid\":$(pgrep -u ann sshd),\"name\":\"sshd" <<<"$ANSWER"`,
			undo:    disconnect,
		},
		{
			name:    "an open connection of root",
			given:   connect + `root@127.0.0.1 >/dev/null 2>&1`,
			call:    `user.key_remove root "$(</srv/a.pub)"`,
			witness: `not takes_key root a; grep "\[{\"pid\":$(pgrep -f '^sshd: root'),[^{]*}]" <<<"$ANSWER"`,
			undo:    disconnect,
		},
		{
			name:  "root without a choice",
			call:  `user.lock root`,
			want:  refused,
			says:  "add account=false",
			guard: true,
		},
		{
			name:    "the earlier expiry date",
			given:   `give_key a $KEYS; usermod -e 2040-01-02 ann; dominion call m1 user.lock ann`,
			call:    `user.unlock ann`,
			witness: `takes_key ann a; prints 25568 field shadow ann 8; not ls /etc/dominion-expiry.*`,
			guard:   true,
		},
		{
			name:  "an account that has expired by itself",
			given: `usermod -L -e 2020-01-02 ann`,
			call:  `user.unlock ann`,
			want:  refused,
			says:  "expired on 2020-01-02",
		},
	}
}
