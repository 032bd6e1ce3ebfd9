package contracttest

import (
	"cmp"
	"strings"
)

// An outcome is what a row expects of its call.
type outcome int

const (
	// changed: the witness disagrees before the call and agrees after it. A second call changes nothing.
	changed outcome = iota
	// unchanged: the witness agrees before and after the call, which changes nothing.
	unchanged
	// action is like changed, but a second call would act again, so there is none.
	action
	// refused: the call and its dry run fail, and change nothing.
	refused
	// refusedLate: the call fails and changes nothing, but a dry run cannot know that.
	refusedLate
	// failed: the call fails after it has acted, as when a service dies. A dry run cannot know that.
	failed
)

func (o outcome) succeeds() bool { return o == changed || o == unchanged || o == action }

// A row is one call in one starting state.
//
// All scripts run as root on the machine m1, in bash -e with the directory /opt/row, which is empty at first. Since
// bash -e ignores a failure after "!" and before "&&", write "not COMMAND", and separate checks with ";".
// functions.sh has not and the other functions that every script can use.
type row struct {
	name string
	// given makes the starting state.
	given string
	// call has the shell words after "dominion call m1".
	call string
	// line replaces call if another command sends the order. It is a script that passes "$@" to that command.
	line string
	// method is the method that line calls.
	method string
	want   outcome
	// says is a part of the call's output, which is one line of JSON and the standard error. Failures need it.
	says string
	// witness succeeds if the requested state is true. For a failure it is optional, and runs only afterwards.
	// The variable ANSWER has the call's standard output, and is empty before the call.
	witness string
	// keeps prints what no call may change.
	keeps string
	// undo runs last, even after a failure, and removes what would disturb later rows.
	undo string
	// guard marks a row against intrusion or loss of data. CI runs these, and the first row of each method.
	guard bool
}

func (r row) methodName() string {
	first, _, _ := strings.Cut(r.call, " ")
	return cmp.Or(r.method, first)
}

// A table has the rows of one module. They run in turn on a machine of their own.
type table struct {
	// functions precedes every script of the table.
	functions string
	// prepare runs once, before the first row.
	prepare string
	// reset runs before each row.
	reset string
	// state prints what the module can change, beyond the files and mounts that print_state in functions.sh covers.
	// The output must be the same after a dry run, a refusal, and any call that answers "changed: false".
	state string
	// keeps prints what no row of the table may change.
	keeps string
	rows  []row
}

// listTables returns the tables by the names of their subtests.
func listTables() map[string]table {
	return map[string]table{
		"agent":   agentTable(),
		"command": commandTable(),
		"copy":    copyTable(),
		"file":    fileTable(),
		"func":    funcTable(),
		"group":   groupTable(),
		"module":  moduleTable(),
		"mount":   mountTable(),
		"package": packageTable(),
		"process": processTable(),
		"reboot":  rebootTable(),
		"service": serviceTable(),
		"sysctl":  sysctlTable(),
		"track":   trackTable(),
		"user":    userTable(),
	}
}
