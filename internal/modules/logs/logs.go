// Package logs shows a machine's logs: the systemd journal, through journalctl, and files. Both can be
// followed, in which case new lines are streamed as they arrive.
package logs

import (
	"time"

	"dominion/module"
)

// Module is the module's method table.
var Module = module.Module{
	Name: "log",
	Doc: "Shows the machine's logs. With the argument follow and the flag --live, lines are shown as they arrive, " +
		"and are not repeated when the call finishes. The stored job and the JSON output contain only the first " +
		"512 KiB of the lines.",
	Methods: []module.Method{
		module.Func("journal", "Shows the end of the systemd journal.", module.Read, here.journal, endless),
		module.Func("tail", "Shows the end of a file.", module.Read, tail, endless),
	},
}

// endless disables the default timeout. The follow field or the order's timeout ends the call.
var endless = module.MethodOptions{Timeout: -1}

const (
	keep     = 512 << 10 // bytes of text in an answer, as JSON
	maxTail  = 4 << 20   // bytes at the end of a file that are searched for lines
	readTime = time.Minute
)

// JournalIn is the input of journal.
type JournalIn struct {
	Unit       string        `json:"unit" doc:"only entries of this unit; a glob is allowed" max:"255" pattern:"[A-Za-z0-9:_.\\\\@*?-]*"`
	Identifier string        `json:"identifier" doc:"only entries with this identifier, such as sshd or sudo" max:"255" pattern:"[^\\n]*"`
	Priority   string        `json:"priority" doc:"only entries of at least this priority" default:"debug" enum:"emerg,alert,crit,err,warning,notice,info,debug"`
	Since      time.Duration `json:"since" doc:"only entries that are at most this old; 0s means all" default:"0s" min:"0s" max:"87600h"`
	Grep       string        `json:"grep" doc:"only messages that match this Perl regular expression. Unless unit or identifier is specified, messages that merely log a search, such as this order, are omitted, because they contain the pattern" max:"1024"`
	Boot       bool          `json:"boot" doc:"only entries since boot"`
	Lines      int           `json:"lines" doc:"number of newest entries; they are shown in order of time" default:"100" min:"0" max:"100000"`
	Follow     time.Duration `json:"follow" doc:"keep showing new lines for this long" default:"0s" min:"0s" max:"24h"`
	Until      time.Duration `json:"until" doc:"only entries that are at least this old" default:"0s" min:"0s" max:"87600h"`
}

// TailIn is the input of tail.
type TailIn struct {
	Path   string        `json:"path" doc:"the file" required:"true" max:"4095" pattern:"/.*"`
	Lines  int           `json:"lines" doc:"number of lines from the end; at most 4 MiB are searched" default:"100" min:"0" max:"100000"`
	Follow time.Duration `json:"follow" doc:"keep showing new lines for this long; after a log rotation, continue with the new file of the same name" default:"0s" min:"0s" max:"24h"`
}

// Text is the answer of journal and tail.
type Text struct {
	Lines int          `json:"lines" doc:"number of lines"`
	Text  module.Bytes `json:"text" doc:"the log lines, up to the first 512 KiB"`
	Cut   uint64       `json:"cut,omitempty" doc:"number of bytes omitted from the lines"`

	Warning string `json:"warning,omitempty" doc:"set if the text is cut, or if the range of since or boot has more entries than lines"`
}
