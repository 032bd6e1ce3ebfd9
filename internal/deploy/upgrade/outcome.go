package upgrade

import (
	"errors"
	"fmt"

	"dominion/call"
	"dominion/internal/sys/statefile"
	"dominion/internal/trust/pki"
)

// FileOutcome is in the agent's state directory.
var FileOutcome = statefile.DeclareJSON[Outcome]("upgrade", statefile.StartAfresh, statefile.OfMachine)

// Result is the output of agent.upgrade.
type Result struct {
	Changed  bool   `json:"changed" doc:"whether the agent's program was replaced, or would be in a dry run"`
	Version  string `json:"version,omitempty" doc:"version of the agent"`
	Previous string `json:"previous,omitempty" doc:"version of the agent before the upgrade"`
}

// Outcome records how an agent's last trial ended.
type Outcome struct {
	Job   string `json:"job"`
	From  string `json:"from"`
	To    string `json:"to"`
	Error string `json:"error,omitempty"` // why the old program is back; empty: the new one is installed
	// Installed is the job of the last trial that succeeded; empty: none has.
	Installed string `json:"installed,omitempty"`
}

// LastOutcome reads the outcome in a state directory. It is zero if there is none.
func LastOutcome(state string) Outcome {
	o, _ := FileOutcome.Read(statefile.Path(state)) // The agent reports damage when it starts.
	return o
}

func (o Outcome) save(state string) error {
	dir, err := pki.OpenDir(state)
	if err != nil {
		return err
	}
	return errors.Join(FileOutcome.Write(dir, o), dir.Close())
}

// Result returns the answer to the outcome's job.
func (o Outcome) Result() (Result, error) {
	if o.Error != "" {
		return Result{Version: o.From}, call.Errorf(call.Failed, "rolled back to the old program: %s", o.Error)
	}
	return Result{Changed: true, Version: o.To, Previous: o.From}, nil
}

// CheckOrder refuses a job that was ordered before the last successful one. An overlord could otherwise
// hold an order back, and use it later to install an older program.
func (o Outcome) CheckOrder(job call.JobID) error {
	if last, err := call.ParseJobID(o.Installed); err == nil && job.Time().Before(last.Time()) {
		return fmt.Errorf("this order is older than job %s, which installed the current program", last)
	}
	return nil
}
