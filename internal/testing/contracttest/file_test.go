package contracttest

import "slices"

// startWebServer answers each request on the machine's own port 8099.
const startWebServer = `
	cat >/srv/answer <<-'END'
	read -r _ path _
	while read -r line && [ ${#line} -gt 1 ]; do :; done
	case $path in
	/new) printf 'HTTP/1.0 200 OK\r\n\r\nnew' ;;
	/moved) printf 'HTTP/1.0 302 Found\r\nLocation: /new\r\n\r\n' ;;
	/cut) printf 'HTTP/1.0 200 OK\r\nContent-Length: 9\r\n\r\nnew' ;;
	*) printf 'HTTP/1.0 404 Not Found\r\n\r\n' ;;
	esac
	END
	systemd-run systemd-socket-activate --listen 127.0.0.1:8099 --accept --inetd sh /srv/answer
	await bash -c ': </dev/tcp/127.0.0.1/8099'`

func fileTable() table {
	return table{
		functions: `has() { printf "$1" | cmp - "$2"; }` + mountWithoutChmod,
		prepare:   startWebServer,
		rows:      slices.Concat(fileContentRows(), fileEntryRows(), fileWithoutChmodRows()),
	}
}

func fileContentRows() []row {
	return []row{
		{
			name:    "a file of another user",
			given:   `echo old >f; chown nobody:tape f; chmod 640 f; setfacl -m u:bin:r f`,
			call:    `file.write /opt/row/f new`,
			witness: `has new f`,
			keeps:   `getfacl f`,
		},
		{
			name:    "only the mode differs",
			given:   `printf new >f`,
			call:    `file.write /opt/row/f new owner=bin mode=4750`,
			witness: `prints 'bin 4750' stat -c '%U %a' f`,
			keeps:   `cat f`,
		},
		{
			name:    "other hard links",
			given:   `printf old >f; ln f g`,
			call:    `file.write /opt/row/f new`,
			says:    `"warning":"the other hard links`,
			witness: `has new f; has old g`,
		},
		{
			name:    "a shared directory",
			given:   `install -d -g tape -m 2775 d; setfacl -dm u:bin:r,o::- d`,
			call:    `file.write /opt/row/d/f new`,
			witness: `prints 'tape 640' stat -c '%G %a' d/f; runuser -u bin cat d/f`,
		},
		{
			name:    "root's link",
			given:   `echo old >real; ln -s real f`,
			call:    `file.write /opt/row/f new`,
			witness: `has new real`,
			keeps:   `readlink f`,
		},
		{
			name:  "another user's link",
			given: `mkdir v1; ln -s v1 current; chown -h nobody current`,
			call:  `file.write /opt/row/current/f new`,
			want:  refused,
			says:  `it leads to \"/opt/row/v1\"`,
			guard: true,
		},
		{
			name:    "a mounted file",
			given:   `echo longer >real; chown bin real; touch f; mount --bind real f`,
			call:    `file.write /opt/row/f new`,
			witness: `has new f; has new real`,
			keeps:   `getfacl f; ls -A`,
			undo:    `umount f`,
		},
		{
			name:  "a mounted file on a full disk",
			given: `mkdir d; mount -t tmpfs -o size=4k none d; echo old >d/f; touch f; mount --bind d/f f`,
			call:  `file.write /opt/row/f "$(seq 3000)"`,
			want:  failed,
			says:  "no space",
			keeps: `cat f`,
			undo:  `umount f d`,
			guard: true,
		},
		{
			name:  "a full disk",
			given: `mkdir d; mount -t tmpfs -o size=4k none d; echo old >d/f`,
			call:  `file.write /opt/row/d/f new`,
			want:  refusedLate,
			says:  "no space",
			undo:  `umount d`,
		},
		{
			name: "a missing directory",
			call: `file.write /opt/row/d/f new`,
			want: refused,
			says: "no such file",
		},
		{
			name: "a final slash",
			call: `file.write /opt/row/d/ new`,
			want: refused,
			says: "names a directory",
		},
		{
			name:  "a missing owner",
			given: `echo old >f`,
			call:  `file.write /opt/row/f new owner=bob`,
			want:  refused,
			says:  "bob",
		},
		{
			name:    "no final newline",
			given:   `echo old >f; chown nobody:tape f; chmod 640 f; setfacl -m u:bin:r f; printf old >f`,
			call:    `file.append /opt/row/f new once=true`,
			witness: `has 'old\nnew\n' f`,
			keeps:   `getfacl f`,
		},
		{
			name:    "the line is part of others",
			given:   `printf '#new\r\nnewer\r\n' >f`,
			call:    `file.append /opt/row/f new once=true`,
			witness: `has '#new\r\nnewer\r\nnew\r\n' f`,
		},
		{
			name:    "an open log",
			given:   `printf old >f`,
			call:    `file.append /opt/row/f new exact=true`,
			want:    action,
			witness: `has oldnew f`,
			keeps:   `stat -c %i f`,
		},
		{
			name:    "a mounted file",
			given:   `echo old >real; touch f; mount --bind real f`,
			call:    `file.append /opt/row/f new once=true`,
			witness: `has 'old\nnew\n' real`,
			undo:    `umount f`,
		},
		{
			name:   "the suggestion for Salt's line",
			method: "file.append",
			line: `advice=$(dominion salt m1 file.append /opt/row/f '@daily a' 2>&1 | sed -n 's/.*try: //p')
				eval "$advice" "$@"`,
			witness: `has '@daily a\n' f`,
		},
		{
			name:   "the suggestion for Salt's line",
			method: "file.write",
			line: `advice=$(dominion salt m1 file.write /opt/row/f '@daily a' 2>&1 | sed -n 's/.*try: //p')
				eval "$advice" "$@"`,
			witness: `has '@daily a\n' f`,
		},
		{
			name: "a block between other lines",
			given: `echo old >f; chown nobody:tape f; chmod 640 f; setfacl -m u:bin:r f
				printf 'a\n# BEGIN dominion\nold\n# END dominion\nz' >f`,
			call:    `file.block /opt/row/f 'content=\1 $0'`,
			witness: `has 'a\n# BEGIN dominion\n\\1 $0\n# END dominion\nz' f`,
			keeps:   `getfacl f`,
		},
		{
			name:    "a longer name, in Latin-1 with CRLF",
			given:   `printf '# BEGIN ab\r\n\344\r\n# END ab' >f`,
			call:    `file.block /opt/row/f content=new name=a`,
			witness: `has '# BEGIN ab\r\n\344\r\n# END ab\r\n# BEGIN a\r\nnew\r\n# END a\r\n' f`,
		},
		{
			name:    "removal of an indented block",
			given:   `printf 'a\n  # BEGIN dominion\n  # END dominion\n' >f`,
			call:    `file.block /opt/row/f absent=true`,
			witness: `has 'a\n' f`,
		},
		{
			name:    "a commented setting",
			given:   `printf 'a\n#Port 22\nz' >f; chown nobody:tape f; chmod 640 f; setfacl -m u:bin:r f`,
			call:    `file.replace /opt/row/f '^#?Port ' 'Port 2222'`,
			witness: `has 'a\nPort 2222\nz' f`,
			keeps:   `getfacl f`,
		},
		{
			name:  "no match",
			given: `echo a >f`,
			call:  `file.replace /opt/row/f ^Port 'Port 2222'`,
			want:  refused,
			says:  "add=true",
			guard: true,
		},
		{
			name:  "no end marker",
			given: `printf '# BEGIN dominion\nother\n' >f`,
			call:  `file.block /opt/row/f content=new`,
			want:  refused,
			says:  "END marker is missing",
			guard: true,
		},
		{
			name:    "a redirect",
			given:   `echo old >f; chown nobody:tape f; chmod 640 f; setfacl -m u:bin:r f`,
			call:    `file.download http://127.0.0.1:8099/moved /opt/row/f`,
			witness: `has new f`,
			keeps:   `getfacl f`,
		},
		{
			name:    "the right digest with another mode",
			given:   `printf new >f`,
			call:    `file.download http://127.0.0.1:8099/new /opt/row/f mode=600 sha256=$(sha256sum f | head -c64)`,
			witness: `prints 600 stat -c %a f`,
		},
		{
			name:  "a wrong digest",
			given: `echo old >f`,
			call:  `file.download http://127.0.0.1:8099/new /opt/row/f sha256=$(printf %064d 0)`,
			want:  refused,
			says:  "has the digest",
		},
		{
			name:  "a cut answer",
			given: `echo old >f`,
			call:  `file.download http://127.0.0.1:8099/cut /opt/row/f`,
			want:  refused,
			says:  "after 3 bytes",
		},
		{
			name:  "an error page",
			given: `echo old >f`,
			call:  `file.download http://127.0.0.1:8099/missing /opt/row/f`,
			want:  refused,
			says:  "404 Not Found",
		},
	}
}

func fileEntryRows() []row {
	return []row{
		{
			name:    "with parents",
			call:    `file.mkdir /opt/row/d/e/ parents=true owner=bin mode=700`,
			witness: `prints 'root 755,bin 700,' stat --printf '%U %a,' d d/e`,
		},
		{
			name:    "below setgid",
			given:   `install -d -g tape -m 2775 d`,
			call:    `file.mkdir /opt/row/d/e/f parents=true`,
			witness: `prints 'tape 2755' stat -c '%G %a' d/e/f`,
		},
		{
			name:    "with a mode below setgid",
			given:   `install -d -g tape -m 2775 d; mkdir -m 0770 d/model`,
			call:    `file.mkdir /opt/row/d/e mode=0770`,
			witness: `prints "$(stat -c '%G %a' d/model)" stat -c '%G %a' d/e`,
		},
		{
			name:    "another owner",
			given:   `mkdir -m 3775 d; touch d/f`,
			call:    `file.mkdir /opt/row/d owner=bin`,
			witness: `prints bin stat -c %U d`,
			keeps:   `stat -c %a d; getfacl d/f`,
		},
		{
			name:  "a file in the way",
			given: `touch d`,
			call:  `file.mkdir /opt/row/d/e/f parents=true`,
			want:  refused,
			says:  "not a directory",
		},
		{
			name:    "setuid through a link",
			given:   `touch real; chown bin real; ln -s real f`,
			call:    `file.chmod /opt/row/f 4711`,
			witness: `prints 4711 stat -c %a real`,
			keeps:   `stat -c '%U %i %y' real`,
		},
		{
			name:    "setgid is cleared",
			given:   `mkdir -m 2755 d`,
			call:    `file.chmod /opt/row/d 0755`,
			witness: `prints 755 stat -c %a d`,
		},
		{
			name:    "an ACL is masked",
			given:   `echo old >f; chown nobody:tape f; chmod 640 f; setfacl -m u:bin:r f`,
			call:    `file.chmod /opt/row/f 600`,
			witness: `not runuser -u bin cat f`,
		},
		{
			name: "a missing file",
			call: `file.chmod /opt/row/f 600`,
			want: refused,
			says: "no such file",
		},
		{
			name:  "a FIFO",
			given: `mkfifo f`,
			call:  `file.chmod /opt/row/f 600`,
			want:  refused,
			says:  "a FIFO",
		},
		{
			name: "a device",
			call: `file.chmod /dev/null 666`,
			want: refused,
			says: "a device",
		},
		{
			name:    "only the group",
			given:   `install -d -o bin -m 3775 d`,
			call:    `file.chown /opt/row/d group=tape`,
			witness: `prints tape stat -c %G d`,
			keeps:   `stat -c '%U %a' d`,
		},
		{
			name:    "setuid is cleared as by chown",
			given:   `install -m 4711 /dev/null f`,
			call:    `file.chown /opt/row/f owner=daemon group=54321`,
			witness: `prints '1:54321 711' stat -c '%u:%g %a' f`,
			guard:   true,
		},
		{
			name:    "the same owner keeps setuid",
			given:   `install -o daemon -m 4711 /dev/null f`,
			call:    `file.chown /opt/row/f owner=1`,
			want:    unchanged,
			witness: `test -u f`,
		},
		{
			name:  "neither owner nor group",
			given: `touch f`,
			call:  `file.chown /opt/row/f`,
			want:  refused,
			says:  "specify an owner",
		},
		{
			name:    "a link to a directory is switched",
			given:   `mkdir v1 v2; ln -s v1 f`,
			call:    `file.link /opt/row/f v2 replace=true`,
			witness: `prints v2 readlink f`,
			keeps:   `ls -A v1 v2`,
		},
		{
			name:    "a hard link replaces a symbolic one",
			given:   `touch real; ln -s real f`,
			call:    `file.link /opt/row/f /opt/row/real hard=true replace=true`,
			witness: `prints 2 stat -c %h f`,
		},
		{
			name:  "swapped arguments",
			given: `echo old >f; ln -s f link`,
			call:  `file.link /opt/row/f link replace=true`,
			want:  refused,
			says:  "the same file",
			guard: true,
		},
		{
			name:  "a file in the way",
			given: `touch f`,
			call:  `file.link /opt/row/f real`,
			want:  refused,
			says:  "use replace=true to replace it",
		},
		{
			name:  "a directory in the way",
			given: `mkdir d`,
			call:  `file.link /opt/row/d real replace=true`,
			want:  refused,
			says:  "is a directory",
		},
		{
			name:    "a tree with a link that leads out",
			given:   `mkdir d e; touch e/f d/{1..1100} d/$'\344'; ln -s ../e d/link; mkfifo d/.fifo`,
			call:    `file.remove /opt/row/d recursive=true`,
			witness: `not test -e d`,
			keeps:   `ls e`,
		},
		{
			name:    "a dangling link",
			given:   `ln -s missing f`,
			call:    `file.remove /opt/row/f`,
			witness: `not test -L f`,
		},
		{
			name:  "a directory with content",
			given: `mkdir d; touch d/f`,
			call:  `file.remove /opt/row/d`,
			want:  refused,
			says:  "not empty",
		},
		{
			name:  "a mount point",
			given: `mkdir d e; touch e/f; mount --bind e d`,
			call:  `file.remove /opt/row/d recursive=true`,
			want:  refused,
			says:  "it is a mount point",
			undo:  `umount d`,
			guard: true,
		},
		{
			name:  "a tree with a mounted directory",
			given: `mkdir -p d/m e; touch d/{a,z} e/f; mount --bind e d/m`,
			call:  `file.remove /opt/row/d recursive=true`,
			want:  refused,
			says:  "/opt/row/d/m: it is a mount point",
			undo:  `umount d/m`,
			guard: true,
		},
		{
			name:  "a tree with a mounted file",
			given: `mkdir d; touch d/{a,m,z} f; mount --bind f d/m`,
			call:  `file.remove /opt/row/d recursive=true`,
			want:  refused,
			says:  "/opt/row/d/m: it is a mount point",
			undo:  `umount d/m`,
		},
	}
}

// fileWithoutChmodRows write to a file system that refuses chmod and chown.
func fileWithoutChmodRows() []row {
	const oldFile = `printf 'old\n' >real/f; chown bin:tape real/f; chmod 640 real/f`
	rows := []row{
		{
			name:    "a new file without chmod",
			call:    `file.write /opt/row/d/f new`,
			witness: `has new real/f; prints 644 stat -c %a real/f; prints f ls -A real`,
		},
		{
			name:    "where all files have one mode",
			given:   `umount d; mount_without_chmod --perms=0640,a+D`,
			call:    `file.write /opt/row/d/f new`,
			witness: `has new real/f`,
		},
		{
			name:    "another user's file without chmod",
			given:   oldFile,
			call:    `file.write /opt/row/d/f new`,
			witness: `has new real/f`,
			keeps:   `getfacl real/f; ls -A real`,
		},
		{
			name:    "a line without chmod",
			given:   oldFile,
			call:    `file.append /opt/row/d/f new once=true`,
			witness: `has 'old\nnew\n' real/f`,
			keeps:   `getfacl real/f; ls -A real`,
		},
		{
			name:  "a narrower mode without chmod",
			given: oldFile,
			call:  `file.write /opt/row/d/f new mode=0600`,
			want:  refusedLate,
			says:  "the mode would be 0640 instead of 0600",
			guard: true,
		},
		{
			name:  "a private file where all files are public",
			given: `umount d; mount_without_chmod --perms=a+r`,
			call:  `file.write /opt/row/d/f new mode=0600`,
			want:  refusedLate,
			says:  "the mode would be 0644 instead of 0600",
		},
		{
			name:  "other hard links without chmod",
			given: oldFile + `; ln real/f real/g`,
			call:  `file.write /opt/row/d/f new`,
			want:  refusedLate,
			says:  "other hard links",
			guard: true,
		},
	}
	for i := range rows {
		rows[i].given = "mount_without_chmod\n" + rows[i].given
		rows[i].undo = `umount d`
	}
	return rows
}
