package contracttest

import (
	"cmp"
	"strings"
)

func keyAddRows() []row {
	return []row{
		{
			name:    "the first key, from a file",
			call:    `user.key_add ann key=@/srv/a.pub`,
			witness: `takes_key ann a; prints 'ann 600' stat -c '%U %a' $KEYS`,
		},
		{
			name:    "root's file of a restricted account",
			given:   `install -D -m 644 /srv/b.pub $KEYS`,
			call:    `user.key_add ann "$(</srv/a.pub)"`,
			witness: `takes_key ann a; takes_key ann b`,
			keeps:   `stat -c '%U:%G %a' $KEYS`,
			guard:   true,
		},
		{
			name:    "root's directory of a restricted account",
			given:   `mkdir ~ann/.ssh`,
			call:    `user.key_add ann "$(</srv/a.pub)"`,
			witness: `takes_key ann a; not su ann -c "test -w $KEYS"`,
		},
		{
			name:    "root's file with an ACL",
			given:   `install -D -m 600 /srv/b.pub $KEYS; setfacl -m u:ann:r $KEYS`,
			call:    `user.key_add ann "$(</srv/a.pub)"`,
			witness: `takes_key ann a`,
			keeps:   `getfacl $KEYS`,
		},
		{
			name:    "a file that the account cannot read",
			given:   `install -D -m 600 /srv/a.pub $KEYS`,
			call:    `user.key_add ann "$(</srv/a.pub)"`,
			want:    refused,
			says:    "ann cannot read",
			witness: `not takes_key ann a`,
		},
		{
			name:  "a directory that the account cannot enter",
			given: `mkdir -m 700 ~ann/.ssh`,
			call:  `user.key_add ann "$(</srv/a.pub)"`,
			want:  refused,
			says:  "ann cannot read",
		},
		{
			name:    "a home that a group can write to",
			given:   `give_key a $KEYS; chgrp staff ~ann; chmod 775 ~ann`,
			call:    `user.key_add ann "$(</srv/a.pub)"`,
			want:    refused,
			says:    "other users can write",
			witness: `not takes_key ann a`,
		},
		{
			name:    "a home that its own group can write to",
			given:   `chmod 775 ~ann`,
			call:    `user.key_add ann "$(</srv/a.pub)"`,
			witness: `takes_key ann a`,
		},
		{
			name:    "a home that its own group of another name can write to",
			given:   `groupmod -n crew ann; chmod 775 ~ann`,
			call:    `user.key_add ann "$(</srv/a.pub)"`,
			witness: `takes_key ann a; not grep warning <<<"$ANSWER"`,
		},
		{
			name:    "a home that its own group with another member can write to",
			given:   `give_key a $KEYS; gpasswd -a daemon ann; chmod 775 ~ann`,
			call:    `user.key_add ann "$(</srv/a.pub)"`,
			want:    refused,
			says:    "other users can write",
			witness: `not takes_key ann a`,
		},
		{
			name:    "a home that a group of a directory service can write to",
			given:   `chmod 775 ~dora`,
			call:    `user.key_add dora "$(</srv/a.pub)"`,
			says:    "sshd may ignore the key",
			witness: `takes_key dora a`,
		},
		{
			name:    "a home that everybody can write to",
			given:   `give_key a $KEYS; chmod 757 ~ann`,
			call:    `user.key_add ann "$(</srv/a.pub)"`,
			want:    refused,
			says:    "other users can write",
			witness: `not takes_key ann a`,
		},
		{
			name: "a home behind a group of a directory service",
			given: `sed -i '/^office:/s/$/ann/' $DIRECTORY/group
				install -d -g office -m 750 homes; usermod -m -d /opt/row/homes/ann ann`,
			call:    `user.key_add ann "$(</srv/a.pub)"`,
			witness: `takes_key ann a; not grep warning <<<"$ANSWER"`,
		},
		{
			name: "a program test that ignores supplementary groups",
			given: `usermod -G staff ann; install -d -g staff -m 750 keys
				configure_sshd 'AuthorizedKeysFile /opt/row/keys/%u'; mount --bind /usr/bin/false /usr/bin/test`,
			call:    `user.key_add ann "$(</srv/a.pub)"`,
			witness: `takes_key ann a`,
			undo:    `umount /usr/bin/test`,
		},
		{
			name:    "an account of a directory service",
			call:    `user.key_add dora "$(</srv/a.pub)"`,
			witness: `takes_key dora a; prints dora stat -c %U ~dora/.ssh/authorized_keys`,
		},
		{
			name:    "an open home without StrictModes",
			given:   `chmod 777 ~ann; configure_sshd 'StrictModes no'`,
			call:    `user.key_add ann "$(</srv/a.pub)"`,
			witness: `takes_key ann a`,
		},
		{
			name:  "a missing home",
			given: `rm -r ~ann`,
			call:  `user.key_add ann "$(</srv/a.pub)"`,
			want:  refused,
			says:  "no such file",
		},
		{
			name:    "a home behind a link",
			given:   `mv ~ann h; ln -s /opt/row/h /home/ann`,
			call:    `user.key_add ann "$(</srv/a.pub)"`,
			witness: `takes_key ann a`,
		},
		{
			name:    "no final newline",
			given:   `give_key b $KEYS; truncate -s -1 $KEYS`,
			call:    `user.key_add ann "$(</srv/a.pub)"`,
			witness: `takes_key ann a; takes_key ann b`,
		},
		{
			name:    "a central directory",
			given:   `configure_sshd 'AuthorizedKeysFile /opt/row/%u/keys'`,
			call:    `user.key_add ann "$(</srv/a.pub)"`,
			witness: `takes_key ann a; not su ann -c 'test -w ann/keys -o -w ann'`,
		},
		{
			name:    "a Match block",
			given:   `configure_sshd 'Match User ann' 'AuthorizedKeysFile %h/keys-%U'`,
			call:    `user.key_add ann "$(</srv/a.pub)"`,
			witness: `takes_key ann a`,
		},
		{
			name:    "a file of all accounts comes first",
			given:   `touch all; configure_sshd 'AuthorizedKeysFile /opt/row/all .ssh/keys'`,
			call:    `user.key_add ann "$(</srv/a.pub)"`,
			witness: `takes_key ann a; not takes_key root a`,
			guard:   true,
		},
		{
			name:  "no files at all",
			given: `configure_sshd 'AuthorizedKeysFile none'`,
			call:  `user.key_add ann "$(</srv/a.pub)"`,
			want:  refused,
			says:  "sshd reads no authorized_keys file",
		},
		{
			name:    "options for a key in both files",
			given:   `give_key a $KEYS; give_key a ${KEYS}2`,
			call:    `user.key_add ann "key=from=\"192.0.2.1\" $(</srv/a.pub)"`,
			witness: `not takes_key ann a`,
		},
		{
			name:    "a restricted key in the second file",
			given:   `give_key a ${KEYS}2; sed -i 's/^/command="echo bound" /' ${KEYS}2`,
			call:    `user.key_add ann "$(</srv/a.pub)"`,
			want:    unchanged,
			says:    `"kept":["command=`,
			witness: `prints bound takes_key ann a`,
			guard:   true,
		},
		{
			name:  "a locked account without PAM",
			given: `usermod -L ann; configure_sshd 'UsePAM no'`,
			call:  `user.key_add ann "$(</srv/a.pub)"`,
			want:  refused,
			says:  "sshd refuses the account",
		},
	}
}

func keyRemoveRows() []row {
	return []row{
		{
			name:    "both default files",
			given:   `give_key a $KEYS; give_key a ${KEYS}2; cat /srv/b.pub >>$KEYS`,
			call:    `user.key_remove ann "$(</srv/a.pub)"`,
			says:    `"keys":1`,
			witness: `not takes_key ann a; takes_key ann b`,
		},
		{
			name:    "several lines, by fingerprint",
			given:   `give_key a $KEYS; printf ' no-pty\t%s again\r\n' "$(</srv/a.pub)" >>$KEYS`,
			call:    `user.key_remove ann "$(ssh-keygen -lf /srv/a.pub | cut -d' ' -f2)"`,
			witness: `not takes_key ann a`,
		},
		{
			name:    "root's file of a restricted account",
			given:   `install -D -m 644 /srv/a.pub $KEYS`,
			call:    `user.key_remove ann "$(</srv/a.pub)"`,
			witness: `not takes_key ann a`,
			keeps:   `stat -c '%U:%G %a' $KEYS`,
		},
		{
			name:    "a central directory",
			given:   `cp /srv/a.pub ann; configure_sshd 'AuthorizedKeysFile /opt/row/%u'`,
			call:    `user.key_remove ann "$(</srv/a.pub)"`,
			witness: `not takes_key ann a`,
			guard:   true,
		},
		{
			name:    "root's own link",
			given:   `cp /srv/a.pub keys; mkdir ~/.ssh; ln -s /opt/row/keys ~/.ssh/authorized_keys`,
			call:    `user.key_remove root "$(</srv/a.pub)"`,
			witness: `not takes_key root a`,
			keeps:   `readlink ~/.ssh/authorized_keys`,
		},
		{
			name:    "the second file is a link to the first",
			given:   `give_key a $KEYS; ln -s authorized_keys ${KEYS}2`,
			call:    `user.key_remove ann "$(</srv/a.pub)"`,
			witness: `not takes_key ann a`,
		},
		{
			name:    "the second file is a hard link",
			given:   `give_key a $KEYS; ln $KEYS ${KEYS}2`,
			call:    `user.key_remove ann "$(</srv/a.pub)"`,
			witness: `not takes_key ann a`,
		},
		{
			name:  "the account's link to another file",
			given: `give_key b $KEYS; cp /srv/a.pub keys; ln -s /opt/row/keys ${KEYS}2`,
			call:  `user.key_remove ann "$(</srv/a.pub)"`,
			want:  refused,
			says:  "not followed",
			guard: true,
		},
		{
			name:    "the key beside the account's link to another file",
			given:   `give_key a $KEYS; cp /srv/b.pub keys; ln -s /opt/row/keys ${KEYS}2`,
			call:    `user.key_remove ann "$(</srv/a.pub)"`,
			want:    failed,
			says:    "not followed",
			witness: `not takes_key ann a`,
			keeps:   `cat keys`,
		},
		{
			name:    "the first file is a link to the second",
			given:   `give_key a ${KEYS}2; ln -s authorized_keys2 $KEYS`,
			call:    `user.key_remove ann "$(</srv/a.pub)"`,
			want:    failed,
			says:    "not followed",
			witness: `not takes_key ann a`,
		},
		{
			name:    "an account of a directory service",
			given:   `install -D -m 644 /srv/a.pub ~dora/.ssh/authorized_keys`,
			call:    `user.key_remove dora "$(</srv/a.pub)"`,
			witness: `not takes_key dora a`,
		},
		{
			name:    "a file of all accounts",
			given:   `cp /srv/a.pub all; configure_sshd 'AuthorizedKeysFile .ssh/authorized_keys /opt/row/all'`,
			call:    `user.key_remove ann "$(</srv/a.pub)"`,
			want:    refused,
			says:    "other accounts may use",
			witness: `takes_key root a`,
		},
		{
			name: "keys from a command",
			given: `give_key a $KEYS
				configure_sshd 'AuthorizedKeysCommand /usr/bin/true' 'AuthorizedKeysCommandUser nobody'`,
			call:    `user.key_remove ann "$(</srv/a.pub)"`,
			witness: `not takes_key ann a`,
		},
		{
			name:    "a broken configuration",
			given:   `give_key a ${KEYS}2; configure_sshd Nonsense`,
			call:    `user.key_remove ann "$(</srv/a.pub)"`,
			says:    "only the default authorized_keys files",
			witness: `not test -s ${KEYS}2`,
		},
		{
			name:    "a broken configuration that names other files",
			given:   `give_key a $KEYS; cp /srv/a.pub ann; configure_sshd 'AuthorizedKeysFile /opt/row/%u' Nonsense`,
			call:    `user.key_remove ann "$(</srv/a.pub)"`,
			want:    failed,
			says:    "the key may still work",
			witness: `not test -s $KEYS; not test -s ann`,
			guard:   true,
		},
		{
			name:    "no file",
			call:    `user.key_remove ann "$(</srv/a.pub)"`,
			want:    unchanged,
			witness: `not takes_key ann a`,
		},
	}
}

// keyConnectionRows log in through Debian's ssh.service or ssh.socket, whose answer depends on the connection.
func keyConnectionRows() []row {
	const (
		restart = `
			systemctl reset-failed; systemctl restart ssh`
		restore = `configure_sshd; systemctl stop ssh.socket` + restart
	)
	return []row{
		{
			name: "a central directory beside a block for a port",
			given: `cp /srv/a.pub ann
				configure_sshd 'AuthorizedKeysFile /opt/row/%u' 'Match LocalPort 2222' 'X11Forwarding no'` + restart,
			call:    `user.key_remove ann "$(</srv/a.pub)"`,
			witness: `not takes_key_on_port 22`,
			undo:    restore,
			guard:   true,
		},
		{
			name: "a central directory that sshd has not loaded yet",
			given: `give_key a $KEYS; systemctl restart ssh
				configure_sshd 'AuthorizedKeysFile /opt/row/%u'`,
			call:    `user.key_remove ann "$(</srv/a.pub)"`,
			witness: `not takes_key_on_port 22`,
			undo:    restore,
		},
		{
			name: "a block for a port names another file",
			given: `give_key a $KEYS; cp /srv/a.pub ann
				configure_sshd 'Port 22' 'Port 2222' 'Match LocalPort 2222' 'AuthorizedKeysFile /opt/row/%u'` + restart,
			call:    `user.key_remove ann "$(</srv/a.pub)"`,
			witness: `not takes_key_on_port 2222; not takes_key_on_port 22`,
			undo:    restore,
		},
		{
			name: "a block for port 22 hides the default files",
			given: `give_key a $KEYS
				configure_sshd 'Port 22' 'Port 2222' 'Match LocalPort 22' 'AuthorizedKeysFile /opt/row/%u'` + restart,
			call:    `user.key_remove ann "$(</srv/a.pub)"`,
			witness: `not takes_key_on_port 2222`,
			undo:    restore,
		},
		{
			name: "a block for an address names another file",
			given: `cp /srv/a.pub ann
				configure_sshd 'Match Address 127.0.0.0/8' 'AuthorizedKeysFile /opt/row/%u'` + restart,
			call:    `user.key_remove ann "$(</srv/a.pub)"`,
			witness: `not takes_key_on_port 22`,
			undo:    restore,
			guard:   true,
		},
		{
			name: "a block for an address names the file of another account",
			given: `give_key a $KEYS; install -o dora /srv/a.pub keys
				configure_sshd 'Match User dora Address 127.0.0.1' 'AuthorizedKeysFile /opt/row/keys'` + restart,
			call:    `user.key_remove ann "$(</srv/a.pub)"`,
			witness: `not takes_key_on_port 22`,
			keeps:   `cat keys`,
			undo:    restore,
		},
		{
			name: "blocks for a local address and a routing domain",
			given: `cp /srv/a.pub ann
				configure_sshd 'AuthorizedKeysFile /opt/row/%u' 'Match LocalAddress 192.0.2.9' 'X11Forwarding no' \
					'Match RDomain blue' 'X11Forwarding no'` + restart,
			call:    `user.key_remove ann "$(</srv/a.pub)"`,
			witness: `not takes_key_on_port 22`,
			undo:    restore,
		},
		{
			name: "an idle socket",
			given: `cp /srv/a.pub ann; configure_sshd 'AuthorizedKeysFile /opt/row/%u'
				systemctl reset-failed; systemctl stop ssh; systemctl start ssh.socket; not test -e /run/sshd`,
			call:    `user.key_remove ann "$(</srv/a.pub)"`,
			witness: `trap 'systemctl stop ssh.service' EXIT; takes_key_on_port 22 2>&1 | grep 'Permission denied'`,
			undo:    restore,
		},
	}
}

// keyOptionRows log in over TCP, because sshd checks the networks of from only if the client has an address.
func keyOptionRows() (rows []row) {
	const (
		listen = `systemd-run -u row-sshd systemd-socket-activate -l 127.0.0.1:2299 -a --inetd /usr/sbin/sshd -i
			await bash -c ': </dev/tcp/127.0.0.1/2299'; give_key a $KEYS; `
		login   = `takes_key_on_port 2299; `
		stop    = `systemctl stop row-sshd; systemctl reset-failed`
		unusual = `expiry-time="20990231",Expiry-Time="20990101235961utc",environment="1_a=",tunnel="ANY",` +
			`from="127.0/8,!10.0.0.0/8,::1/128,*.example,a/b,10.0.0.1/255.0.0.0",permitlisten="80",` +
			`permitlisten="a:*",permitopen="[::1]:ssh",permitopen="a/1",permitopen=":+1"`
	)
	reasons := map[string]string{
		`from="*",from="*"`: "only once",
		`principals="ann"`:  "only together with cert-authority",
	}
	for _, options := range []string{
		`expiry-time="2099-01-01"`, `expiry-time="20991301"`, `from="127.0.0.1/24"`, `from="*,10.0.0.0/33"`,
		`from="*,10/8"`, `from="*,"`, `from="*",from="*"`, `permitopen="db1"`, `permitopen="::1:22"`,
		`permitlisten="0"`, `environment="A-B=c"`, `tunnel="tun0"`, `principals="ann"`, `permitopen="a:SSH"`,
	} {
		line := `'` + options + `'" $(</srv/a.pub)"`
		rows = append(rows, row{
			name:    "the options " + strings.ReplaceAll(options, "/", " "),
			given:   listen + `echo ` + line + ` >$KEYS; not ` + login + `give_key a $KEYS`,
			call:    `user.key_add ann key=` + line,
			want:    refused,
			says:    cmp.Or(reasons[options], "sshd does not accept"),
			witness: login,
			undo:    stop,
		})
	}
	return append(rows, row{
		name:    "the options in unusual forms",
		given:   listen + `echo 'ssh 22/tcp' >>/etc/services`,
		call:    `user.key_add ann key='` + unusual + `'" $(</srv/a.pub)"`,
		witness: `grep permitopen $KEYS; ` + login,
		undo:    stop,
	})
}

// keySourceRows give sshd keys from elsewhere than the files that sshd_config names.
func keySourceRows() []row {
	const (
		remove  = `user.key_remove ann "$(</srv/a.pub)"`
		restart = `
			systemctl reset-failed; systemctl restart ssh`
		restore = `configure_sshd; echo SSHD_OPTS= >/etc/default/ssh` + restart
		option  = `cp /srv/a.pub ann; echo 'SSHD_OPTS="-o AuthorizedKeysFile=/opt/row/%u"' >/etc/default/ssh`
		trusted = `certify a; give_key a $KEYS; configure_sshd 'TrustedUserCAKeys /opt/row/ca.pub'`
	)
	return []row{
		{
			name:    "a command that has the key",
			given:   `give_key a $KEYS; cp /srv/a.pub ann; serve_keys '/bin/cat /opt/row/%u'`,
			call:    remove + ` allow_unverified=true`,
			want:    failed,
			says:    "the key still works",
			witness: `not test -s $KEYS; takes_key ann a`,
			guard:   true,
		},
		{
			name:    "a command in a block for an address",
			given:   `cp /srv/a.pub ann; serve_keys '/bin/cat /opt/row/%u' 'Match Address 127.0.0.1'` + restart,
			call:    remove,
			want:    refused,
			says:    "the key still works",
			witness: `takes_key_on_port 22`,
			undo:    restore,
		},
		{
			name:    "a command that gets the key as arguments",
			given:   `serve_keys '/bin/echo "%t" %k'`,
			call:    remove,
			want:    refused,
			says:    "the key still works",
			witness: `takes_key ann a`,
		},
		{
			name:    "a command that has another key",
			given:   `give_key a $KEYS; cp /srv/b.pub ann; serve_keys '/bin/cat /opt/row/%u'`,
			call:    remove,
			witness: `not takes_key ann a; takes_key ann b`,
		},
		{
			name:  "a command that fails",
			given: `serve_keys /bin/false`,
			call:  remove,
			want:  refused,
			says:  "gave no answer",
		},
		{
			name:    "a certificate",
			given:   trusted,
			call:    remove,
			want:    failed,
			says:    "RevokedKeys",
			witness: `not test -s $KEYS; takes_certificate`,
			guard:   true,
		},
		{
			name:    "an authority in the account's file",
			given:   `certify a; give_key b $KEYS; echo "cert-authority $(<ca.pub)" >>$KEYS`,
			call:    remove,
			want:    refused,
			says:    "RevokedKeys",
			witness: `takes_certificate`,
		},
		{
			name:    "an authority whose risk is accepted",
			given:   trusted,
			call:    remove + ` allow_unverified=true`,
			witness: `not takes_key ann a`,
		},
		{
			name:    "a certificate whose key is in a list of revoked keys",
			given:   trusted + ` 'RevokedKeys /srv/a.pub'`,
			call:    remove,
			witness: `not test -s $KEYS; not takes_certificate`,
		},
		{
			name:    "a certificate whose key is in a KRL",
			given:   trusted + ` 'RevokedKeys /opt/row/krl'; ssh-keygen -qk -f krl /srv/a.pub`,
			call:    remove,
			witness: `not test -s $KEYS; not takes_certificate`,
		},
		{
			name:    "a KRL of other keys",
			given:   trusted + ` 'RevokedKeys /opt/row/krl'; ssh-keygen -qk -f krl /srv/b.pub`,
			call:    remove,
			want:    failed,
			says:    "RevokedKeys",
			witness: `takes_certificate`,
		},
		{
			name: "an option of the running sshd",
			given: option + restart + `
				echo SSHD_OPTS= >/etc/default/ssh`,
			call:    remove,
			witness: `not takes_key_on_port 22`,
			undo:    restore,
			guard:   true,
		},
		{
			name:  "an option of a stopped sshd",
			given: option + `; systemctl stop ssh`,
			call:  remove,
			witness: `trap 'systemctl stop ssh' EXIT` + restart + `
				takes_key_on_port 22 2>&1 | grep 'Permission denied'`,
			undo: restore,
		},
		{
			name: "a second sshd with its own configuration",
			given: `cp /srv/a.pub ann; printf '%s\n' 'Port 2223' 'AuthorizedKeysFile /opt/row/%u' >config
				systemd-run -u second /usr/sbin/sshd -D -f /opt/row/config; await takes_key_on_port 2223`,
			call:    remove,
			witness: `not takes_key_on_port 2223`,
			undo:    `systemctl stop second`,
		},
		{
			name: "a user's own sshd",
			given: `give_key a $KEYS; install -d -o dora own; cp /srv/a.pub ann; install -o dora -m 600 /srv/b own/key
				printf '%s\n' 'Port 2224' 'HostKey /opt/row/own/key' 'AuthorizedKeysFile /opt/row/%u' >config
				systemd-run -u own --uid dora /usr/sbin/sshd -D -f /opt/row/config; await pgrep -u dora -f listener`,
			call:    remove,
			witness: `not takes_key ann a`,
			keeps:   `cat ann`,
			undo:    `systemctl stop own`,
		},
		{
			name:  "the list and the inventory",
			given: `cp /srv/b.pub ann; serve_keys /bin/true 'AuthorizedKeysFile /opt/row/%u'`,
			call:  `user.key_add ann "$(</srv/a.pub)"`,
			witness: `takes_key ann a; dominion call m1 user.keys ann | grep 'AuthorizedKeysCommand /bin/true'
				is_listed() { dominion inventory m1 keys | grep -F "$(ssh-keygen -lf /srv/a.pub | cut -d' ' -f2)"; }
				await is_listed`,
		},
	}
}
