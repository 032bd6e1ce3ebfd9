package contracttest

func moduleTable() table {
	return table{
		functions: `
			installed=/etc/dominion/modules.d/hello
			description='{"name": "hello", "doc": "A.", "methods": [{"name": "get", "doc": "B.", "effect": "read"}]}'
			write_module() {
				printf '%s\n' '#!/bin/sh -e' "$1" "case \$1 in describe) echo '$description';; *) echo {};; esac" >hello
			}
			push() { dominion module push m1 ./hello; }
			is_disabled() { dominion module list m1 | grep -q disabled; }`,
		reset: `dominion call m1 module.remove hello --yes-count 1`,
		rows: []row{
			{
				name:    "the first module",
				given:   `write_module`,
				method:  "module.install",
				line:    `dominion module push "$@" m1 ./hello`,
				witness: `cmp hello $installed; dominion call m1 hello.get`,
			},
			{
				name:    "another version",
				given:   `write_module; push; write_module ': two'`,
				method:  "module.install",
				line:    `dominion module push "$@" m1 ./hello`,
				witness: `cmp hello $installed; dominion call m1 hello.get`,
			},
			{
				name:    "a broken version",
				given:   `write_module; push; write_module 'exit 1'`,
				method:  "module.install",
				line:    `dominion module push "$@" m1 ./hello`,
				want:    refused,
				says:    "cannot install module",
				witness: `dominion call m1 hello.get`,
				guard:   true,
			},
			{
				name:    "the same file, but not executable",
				given:   `write_module; push; chmod 600 $installed; await is_disabled`,
				method:  "module.install",
				line:    `dominion module push "$@" m1 ./hello`,
				witness: `cmp hello $installed; dominion call m1 hello.get`,
			},
			{
				name: "the same file, which lacked something before",
				given: `write_module 'test -e /opt/row/needed'; install -D hello $installed
					await is_disabled; touch needed`,
				method:  "module.install",
				line:    `dominion module push "$@" m1 ./hello`,
				witness: `cmp hello $installed; dominion call m1 hello.get`,
			},
			{
				name:    "a module",
				given:   `write_module; push`,
				call:    `module.remove hello`,
				witness: `test ! -e $installed; not dominion call m1 hello.get`,
			},
		},
	}
}
