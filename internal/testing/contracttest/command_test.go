package contracttest

func commandTable() table {
	return table{
		rows: []row{
			{
				name:    "a program",
				call:    `command.run touch /opt/row/f`,
				want:    action,
				witness: `test -e f`,
			},
		},
	}
}
