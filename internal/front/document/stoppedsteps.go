package document

// The values of StoppedSteps.Cleanup.
const (
	CleanupNone    = "none"    // CleanupNone says that the list has no cleanup.
	CleanupRuns    = "runs"    // CleanupRuns says that the steps with always follow.
	CleanupSkipped = "skipped" // CleanupSkipped says that no step follows.
)

// StoppedSteps is the JSON form of a list of steps that a command stops on some machines.
type StoppedSteps struct {
	Job      string `json:"job"`
	Schedule string `json:"schedule,omitempty"`
	Machines string `json:"machines"` // Machines is folded.
	Cleanup  string `json:"cleanup"`
}
