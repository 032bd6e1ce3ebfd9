package contracttest

func fileTable() table {
	return table{
		rows: []row{
			{
				name:    "a file of another user",
				given:   `echo old >f; chown nobody f; chmod 640 f`,
				call:    `file.write /opt/row/f new`,
				witness: `prints new cat f`,
				keeps:   `stat -c '%U %a' f`,
			},
			{
				name: "a missing directory",
				call: `file.write /opt/row/missing/f new`,
				want: refused,
				says: "missing",
			},
		},
	}
}
