package contracttest

import "slices"

func copyTable() table { return table{rows: slices.Concat(copyRows(), deploymentRows(), roomRows())} }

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
			name:    "a private tree for a group",
			given:   `umask 077; mkdir -p source/e; echo new >source/e/f; ln -s /etc/passwd source/link`,
			method:  "copy.put",
			line:    `dominion copy "$@" source m1:/opt/row/d --mode 0640 --owner=root:bin`,
			witness: `prints new runuser -u bin cat d/e/f; prints 750 stat -c %a d/e; prints bin stat -c %G d/link`,
			keeps:   `stat -c %U:%G /etc/passwd`,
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
