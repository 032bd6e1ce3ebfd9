package session

// An overlord calls these while somebody watches a command that runs.
const (
	// MethodOutput asks a machine for a command's recent output: OutputArgs, answered by RecentOutput.
	MethodOutput = "session.output"
	// MethodOutputs asks a sub-overlord the same about machines below it: OutputsArgs, answered by OutputsResult.
	MethodOutputs = "session.outputs"
)

// Limits of the questions about recent output.
const (
	MaxRecent         = 64 << 10  // bytes of one stream that a machine keeps
	MaxRecentMachines = 1024      // machines in one OutputsArgs
	MaxRecentPage     = 512 << 10 // the limit of one OutputsArgs times the number of its machines
)

// Offsets are the numbers of bytes of stdout and of stderr that the caller does not need.
type Offsets [2]uint64

// OutputArgs asks for the last bytes that a job's command has written.
type OutputArgs struct {
	Job   string  `json:"job"`
	From  Offsets `json:"from"`
	Limit int     `json:"limit"` // bytes of each stream
}

// RecentOutput is the end of a command's output so far. It is empty unless the command runs.
type RecentOutput struct {
	Data    [2][]byte `json:"data"`              // of stdout and of stderr
	At      Offsets   `json:"at"`                // the offsets at which they begin
	Problem string    `json:"problem,omitempty"` // why an overlord could not get it
}

// OutputsArgs is OutputArgs for several machines.
type OutputsArgs struct {
	Job      string             `json:"job"`
	Machines map[string]Offsets `json:"machines"`
	Limit    int                `json:"limit"`
}

// OutputsResult answers OutputsArgs, by machine. It leaves out the machines that have nothing new.
type OutputsResult map[string]RecentOutput

// An overlord calls these when somebody fetches an output that did not fit into its result. Both take PageArgs, and
// answer with Page.
const (
	MethodPage      = "session.page"       // MethodPage asks a machine.
	MethodPageBelow = "session.page_below" // MethodPageBelow asks a sub-overlord about a machine below it.
)

// PageSize is the length of every Page but the last, in bytes.
const PageSize = 256 << 10

// PageArgs asks for a part of a finished command's output.
type PageArgs struct {
	Job    string `json:"job"`
	Digest string `json:"sha256"` // Digest is that of the whole output, as in the result.
	Offset int64  `json:"offset"`
	// Path has the sub-overlords below the callee, and then the machine. It is empty for MethodPage.
	Path []string `json:"path,omitempty"`
}

// Page answers PageArgs.
type Page struct {
	Data []byte `json:"data"`
}
