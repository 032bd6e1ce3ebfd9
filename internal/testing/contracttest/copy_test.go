package contracttest

func copyTable() table {
	return table{
		rows: []row{
			{
				name:    "a new file",
				given:   `echo new >source`,
				method:  "copy.put",
				line:    `dominion copy "$@" source m1:/opt/row/f`,
				witness: `cmp source f`,
			},
		},
	}
}
