package contracttest

func userTable() table {
	return table{
		rows: []row{
			{
				name:    "a new account",
				call:    `user.add ann`,
				witness: `prints ann su ann -c whoami`,
				keeps:   `grep -v ^ann: /etc/passwd`,
				undo:    `userdel -r ann`,
			},
		},
	}
}
