package contracttest

func packageTable() table {
	return table{
		rows: []row{
			{
				name:    "an installed package",
				call:    `package.install bash`,
				want:    unchanged,
				witness: `dpkg -s bash`,
			},
		},
	}
}
