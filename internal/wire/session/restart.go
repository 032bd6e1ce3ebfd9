package session

// MethodRestart announces a restart that a call waits for. A node loses its journal when it is provisioned, so the
// overlord then answers in its place. The agent sends steps.Restart and gets RestartResult.
const MethodRestart = "session.restart"

// RestartResult describes the machine's next boot.
type RestartResult struct {
	// Diskless reports whether the machine was provisioned at its last boot, and will be at its next.
	Diskless bool `json:"diskless,omitempty"`
	// Problem says why that boot cannot work. Only a question without a job gets it.
	Problem string `json:"problem,omitempty"`
}
