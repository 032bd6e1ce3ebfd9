package contracttest

func groupTable() table {
	return table{
		rows: []row{
			{
				name:    "a new group",
				call:    `group.add crew gid=4321`,
				witness: `prints crew:x:4321: getent group crew`,
				undo:    `groupdel crew`,
			},
		},
	}
}
