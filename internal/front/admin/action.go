package admin

import "dominion/client"

// Actor carries out the actions that have both a command and a button.
type Actor struct {
	// Conn is required.
	Conn *client.Conn
	// Fold writes a list of machines into a line of an Outcome. It is required.
	Fold func(names []string) string
}

// Outcome is what an action has done, in the words of its command. No text is escaped.
type Outcome struct {
	// Lines are the command's standard output. Scripts read them, so released texts must stay.
	Lines []string
	// Rows follow the lines. Each has a word, such as MAY RUN, and a message.
	Rows [][]string
	// Warnings come last, on standard error. Warnings that precede the change go to the mistake.Collector.
	Warnings []string
	// MayRun reports whether a stop has not reached every machine. The command then exits with 3.
	MayRun bool
	// Document replaces the lines and rows in JSON. It is nil if the command builds its own.
	Document any
}

// DescribeUnchanged says that a setting, such as "the group web", was already as it was asked to be.
func DescribeUnchanged(setting string) string { return "nothing changed in " + setting }
