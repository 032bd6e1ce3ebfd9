package contracttest

func copyTable() table { return table{rows: copyRows()} }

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
			name:    "a mounted file",
			given:   `echo new >source; echo older >real; touch f; mount --bind real f`,
			method:  "copy.put",
			line:    `dominion copy "$@" source m1:/opt/row/f`,
			witness: `cmp source real`,
			undo:    `umount f`,
		},
	}
}
