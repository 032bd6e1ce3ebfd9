package contracttest

import "slices"

// mountWithoutChmod is a function that shows the directory real as d, where chmod and chown are refused. It takes
// further options of bindfs.
const mountWithoutChmod = `
	mount_without_chmod() {
		[ -e /dev/fuse ] || mknod /dev/fuse c 10 229
		mkdir -p real d; bindfs --chmod-deny --chown-deny --chgrp-deny "$@" real d
	}`

// mountDisk is a function that mounts a new file system at d. It takes the size, the options, and the mkfs command.
const mountDisk = `
	mount_disk() {
		[ -e /dev/loop-control ] || mknod /dev/loop-control c 10 237
		for n in $(seq 0 63); do [ -e /dev/loop$n ] || mknod /dev/loop$n b 7 $n; done
		rm -f /srv/disk; truncate -s "$1" /srv/disk; "${@:3}" /srv/disk; mkdir d; mount -o "loop,$2" /srv/disk d
	}
	print_free() { df -B1 --output=avail d | tail -1; }`

func copyTable() table {
	return table{
		functions: mountWithoutChmod + mountDisk + `
			has_no_warning() { not grep warning <<<"$ANSWER"; }`,
		rows: slices.Concat(
			copyRows(), deploymentRows(), roomRows(), smallDiskRows(), privateDirectoryRows(), copyWithoutChmodRows()),
	}
}

func copyRows() []row {
	return []row{
		{
			name:    "a file of another user",
			given:   `echo newer >source; echo old >f; chown nobody:tape f; chmod 640 f; setfacl -m u:bin:r f`,
			method:  "copy.put",
			line:    `dominion copy "$@" source m1:/opt/row/f`,
			witness: `cmp source f`,
			keeps:   `getfacl f`,
		},
		{
			name:    "the same size and time",
			given:   `echo new >source; echo old >f; touch -r source f`,
			guard:   true,
			method:  "copy.put",
			line:    `dominion copy "$@" source m1:/opt/row/f`,
			witness: `cmp source f`,
		},
		{
			name:    "a mount unit that systemd validates",
			given:   `printf '[Mount]\nWhat=tmpfs\nWhere=/srv/x\nType=tmpfs\n' >source`,
			method:  "copy.put",
			line:    `dominion copy "$@" source m1:/opt/row/srv-x.mount --validate 'systemd-analyze verify %s'`,
			witness: `cmp source srv-x.mount`,
		},
		{
			name:    "only owner and mode differ",
			given:   `echo new | tee source >f`,
			method:  "copy.put",
			line:    `dominion copy "$@" source m1:/opt/row/f --owner=bin:tape --mode 2750`,
			witness: `prints 'bin:tape 2750' stat -c '%U:%G %a' f`,
		},
		{
			name:    "a tree below setgid",
			given:   `mkdir -p source/e; echo new >source/e/f; ln -s e source/link; install -d -g tape -m 2775 d`,
			method:  "copy.put",
			line:    `dominion copy "$@" source m1:/opt/row/d`,
			witness: `diff -r --no-dereference source d; prints tape stat -c %G d/e/f; test -g d/e`,
			keeps:   `getfacl d`,
		},
		{
			name:   "a private tree for a group",
			given:  `umask 077; mkdir -p source/e; echo new >source/e/f; ln -s /etc/passwd source/link`,
			method: "copy.put",
			line:   `dominion copy "$@" source m1:/opt/row/d --mode 0640 --owner=root:bin`,
			witness: `prints new runuser -u bin cat d/e/f; prints 750 stat -c %a d/e; prints bin stat -c %G d/link
				has_no_warning`,
			keeps: `stat -c %U:%G /etc/passwd`,
		},
		{
			name:    "only the owner of a link differs",
			given:   `mkdir source; ln -s /etc/passwd source/link; cp -a source d; chgrp -h tape d/link`,
			method:  "copy.put",
			line:    `dominion copy "$@" source m1:/opt/row/d --owner=bin`,
			witness: `prints bin:tape stat -c %U:%G d/link`,
			keeps:   `stat -c %U:%G /etc/passwd`,
		},
		{
			name:    "modes that stay are counted",
			given:   `mkdir source; touch source/a source/b source/c; cp -a source d; chmod 700 source/a source/b`,
			method:  "copy.put",
			line:    `dominion copy "$@" source m1:/opt/row/d`,
			want:    unchanged,
			says:    `"other_modes":2`,
			witness: `test ! -x d/a`,
		},
		{
			name:    "a mounted file",
			given:   `echo new >source; echo older >real; touch f; mount --bind real f`,
			method:  "copy.put",
			line:    `dominion copy "$@" source m1:/opt/row/f`,
			witness: `cmp source real`,
			undo:    `umount f`,
		},
	}
}

func deploymentRows() []row {
	const site = `mkdir app d; echo new | tee app/index >app/config; echo live >d/config; `
	step := func(text string) string { return `echo '- {` + text + `}' >app.yaml` }
	const runSteps = `dominion steps "$@" app.yaml m1`
	return []row{
		{
			name:   "a step from its own directory",
			given:  `mkdir -p shop www/blog; cd shop; ` + step(`copy: ., to: /opt/row/www/, with: {delete: true}`),
			method: "copy.put",
			line:   `cd shop; ` + runSteps,
			want:   refused,
			says:   "to: /opt/row/www/NAME",
			keeps:  `find www`,
			guard:  true,
		},
		{
			name:    "a small step spares without delete",
			given:   site + step(`copy: app, to: /opt/row/d, with: {spare: [/config]}`),
			method:  "copy.put",
			line:    runSteps,
			witness: `cmp app/index d/index`,
			keeps:   `cat d/config`,
			guard:   true,
		},
		{
			name:    "a large step spares without delete",
			given:   site + `seq 99999 >app/index; ` + step(`copy: app, to: /opt/row/d, with: {spare: [/config]}`),
			method:  "copy.put",
			line:    runSteps,
			witness: `cmp app/index d/index`,
			keeps:   `cat d/config`,
			guard:   true,
		},
		{
			name:   "a step over its limit",
			given:  site + `mkdir -p d/a/b; ` + step(`copy: app, to: /opt/row/d, with: {delete: true, max_delete: 1}`),
			method: "copy.put",
			line:   runSteps,
			want:   refused,
			says:   "would delete 2 paths",
			keeps:  `find d; cat d/config`,
			guard:  true,
		},
	}
}

// roomRows copy to a disk of 1 MiB, which is mounted inside the destination.
func roomRows() []row {
	const disk = `fill() { head -c "$1" /dev/urandom >"$2"; }; mkdir -p app/js d/js; mount -t tmpfs -o size=1m x d/js
		echo new >app/index; echo old >d/index; for f in a b c d; do fill 200K app/js/$f; done; `
	const older = `for f in a b c d; do fill 200K d/js/$f; done`
	rows := []row{
		{name: "room for only some files", given: `fill 500K d/js/old`, want: refused, guard: true},
		{name: "room that replaced files free", given: older},
		{name: "room that hard links keep", given: older + `; ln d/js/a d/js/snapshot`, want: refused},
		{name: "room for equal files with hard links", given: `cp app/js/* d/js; touch -d @1 d/js/*
			for f in a b; do ln d/js/$f d/js/$f.old; done`, want: refused},
		{name: "no room is needed for equal files", given: `cp app/js/* d/js; fill 200K d/js/old`},
	}
	for i := range rows {
		r := &rows[i]
		r.given, r.undo = disk+r.given, `umount d/js`
		r.method, r.line = "copy.put", `dominion copy "$@" app m1:/opt/row/d`
		if r.want == refused {
			r.says, r.keeps = "no space left", `cksum d/index d/js/*`
		} else {
			r.witness = `diff -r -x old app d`
		}
	}
	return rows
}

// smallDiskRows copy what would not fit at its full size, in blocks of 4 KiB.
func smallDiskRows() []row {
	const (
		ext4 = `mount_disk 2M rw mkfs.ext4 -q -b 1024 -N 1500 -O ^has_journal -m 0; mkdir app; `
		// The mixed mode allows so small a disk.
		btrfs = `mount_disk 32M compress=zstd mkfs.btrfs -q --mixed; mkdir app
			write_text() { yes 'a line of a log' | head -c "$1" >"$2"; }; test "$(print_free)" -lt 40000000; `
	)
	rows := []row{
		{
			name:    "tiny files in blocks of 1 KiB",
			given:   ext4 + `for n in $(seq 1000); do echo $n >app/$n; done; test "$(print_free)" -lt 4096000`,
			witness: `diff -r app d/app; has_no_warning`,
		},
		{
			name:  "too many blocks of 1 KiB",
			given: ext4 + `for n in $(seq 1000); do seq 300 >app/$n; done`,
			want:  refused,
			says:  "no space left",
		},
		{
			name:    "text that btrfs compresses",
			given:   btrfs + `for n in $(seq 20); do write_text 2M app/$n; done`,
			says:    `"warning":"there is enough disk space only if the file system compresses the copy`,
			witness: `diff -r app d/app`,
		},
		{name: "one large text that btrfs compresses", given: btrfs + `write_text 40M app/f`, witness: `cmp {,d/}app/f`},
		{
			name:  "noise that btrfs cannot compress",
			given: btrfs + `head -c 40M /dev/urandom >app/f; mkdir d/app; echo old >d/app/f`,
			want:  failed,
			says:  "no space left",
			keeps: `ls -A d/app; cat d/app/f`,
		},
	}
	for i := range rows {
		rows[i].method = "copy.put"
		rows[i].line = `dominion copy "$@" app m1:/opt/row/d/app`
		rows[i].undo = `umount d`
	}
	return rows
}

func privateDirectoryRows() []row {
	const (
		tree     = `mkdir -p app/sub; echo new >app/sub/f; `
		isOpen   = `prints new runuser -u nobody cat d/sub/f`
		isClosed = `prints new cat d/sub/f; not runuser -u nobody cat d/sub/f; has_no_warning`
		warning  = "makes the private directory /opt/row/d/sub accessible to all users"
		copyTree = `dominion copy "$@" app m1:/opt/row/d `
	)
	return []row{
		{
			name:    "a mode for files opens no private directory",
			given:   tree + `chmod 700 app/sub`,
			method:  "copy.put",
			line:    copyTree + `--mode 0644`,
			witness: isClosed,
			guard:   true,
		},
		{
			name:    "a step opens no private directory",
			given:   tree + `chmod 700 app/sub; echo '- {copy: app, to: /opt/row/d, with: {mode: "0644"}}' >app.yaml`,
			method:  "copy.put",
			line:    `dominion steps "$@" app.yaml m1`,
			witness: isClosed,
		},
		{
			name:    "the source's mode opens a private directory",
			given:   tree + `cp -a app d; chmod 700 d/sub`,
			method:  "copy.put",
			line:    copyTree + `--mode source`,
			says:    warning,
			witness: isOpen,
		},
		{
			name:    "a mode for a public tree",
			given:   tree + `chmod 600 app/sub/f`,
			method:  "copy.put",
			line:    copyTree + `--mode 0644`,
			witness: isOpen + `; has_no_warning`,
		},
	}
}

// copyWithoutChmodRows copy to a file system that refuses chmod and chown.
func copyWithoutChmodRows() []row {
	const mount = `mount_without_chmod; echo new >source; `
	// A private file cannot stay private here.
	const mountPublic = `mount_without_chmod --perms=a+r; echo new >source; chmod 600 source; `
	const copyFile = `dominion copy "$@" source m1:/opt/row/d/f `
	rows := []row{
		{
			name: "a tree without chmod",
			given: mount + `mkdir -p app/{shared,private}; for n in $(seq 20); do echo $n >app/$n; done
				seq 999999 >app/large; chmod 775 app/shared app/1; chmod 700 app/private; chmod 600 app/2`,
			line: `dominion copy "$@" app m1:/opt/row/d/app`,
			witness: `diff -r app real/app; cd real/app; test -x 1; runuser -u nobody cat 3 large
				prints $'700\n600' stat -c %a private 2`,
		},
		{
			name:    "another user's file without chmod",
			given:   mount + `echo older >real/f; chown bin:tape real/f; chmod 640 real/f`,
			line:    copyFile,
			witness: `cmp source real/f`,
			keeps:   `getfacl real/f; ls -A real`,
		},
		{
			name:  "a narrower mode without chmod",
			given: mount + `echo old >real/f`,
			line:  copyFile + `--mode 0640`,
			want:  refusedLate,
			says:  "the mode would be 0644 instead of 0640",
			guard: true,
		},
		{
			name:    "a private mode without chmod",
			given:   mount + `echo old >real/f`,
			line:    copyFile + `--mode 0600`,
			witness: `cmp source real/f; prints 600 stat -c %a real/f`,
		},
		{
			name:  "an owner without chown",
			given: mount,
			line:  copyFile + `--owner=bin`,
			want:  refusedLate,
			says:  "set owner of /opt/row/d/f",
		},
		{
			name:  "a private file where all files are public",
			given: mountPublic,
			line:  copyFile,
			want:  refusedLate,
			says:  "the mode would be 0644 instead of 0600",
			guard: true,
		},
		{
			name:  "a private directory where all are public",
			given: mountPublic + `mkdir -m 700 app; echo new >app/f`,
			line:  `dominion copy "$@" app m1:/opt/row/d/app`,
			want:  refusedLate,
			says:  "the mode would be 0744 instead of 0700",
		},
		{
			name:    "the mode that all files have",
			given:   mountPublic,
			line:    copyFile + `--mode 0644`,
			witness: `cmp source real/f`,
		},
	}
	for i := range rows {
		rows[i].method = "copy.put"
		rows[i].undo = `umount d`
	}
	return rows
}
