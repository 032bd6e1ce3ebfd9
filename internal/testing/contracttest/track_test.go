package contracttest

// The module changes only the agent's own record. The witness looks there for the digest that sha256sum computes.
func trackTable() table {
	return table{
		functions: `
			record=/var/lib/dominion/minion/track
			is_accepted() { grep -q "$(sha256sum <"$1" | cut -c-64)" $record; }
			track() { for file; do echo "$file" >"$file"; dominion call m1 track.add "$PWD/$file"; done; }`,
		reset: `dominion call m1 track.remove '/opt/row/*'`,
		state: `cat $record || :`,
		rows: []row{
			{
				name:    "a file",
				given:   `echo one >f`,
				call:    `track.add /opt/row/f`,
				witness: `is_accepted f`,
				keeps:   `stat -c "%a %y" f`,
			},
			{
				name:    "a tree",
				given:   `mkdir -p d/e; echo one >d/e/f`,
				call:    `track.add /opt/row/d/ recursive=true`,
				witness: `is_accepted d/e/f`,
			},
			{
				name:    "a watched file that has changed",
				given:   `track f; echo two >f`,
				call:    `track.add /opt/row/f`,
				want:    unchanged,
				witness: `not is_accepted f`,
			},
			{
				name:    "one change of two",
				given:   `track f f2; echo one >f; echo two >f2`,
				call:    `track.accept /opt/row/f`,
				witness: `is_accepted f; not is_accepted f2`,
			},
			{
				name:    "other content with the same size and time",
				given:   `track f; cp -p f old; echo g >f; touch -r old f`,
				call:    `track.accept`,
				witness: `is_accepted f`,
			},
			{
				name:    "one file of two",
				given:   `track f f2`,
				call:    `track.remove /opt/row/f`,
				witness: `not is_accepted f; is_accepted f2`,
				keeps:   `cat f`,
			},
		},
	}
}
