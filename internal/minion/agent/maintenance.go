package agent

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/internal/work/maintenance"
)

// OwnMaintenance is the maintenance that root has begun on the machine itself. It is a file in the agent's state
// directory, so it needs neither an overlord nor a running agent.
type OwnMaintenance struct{ *pki.Dir }

// OpenMaintenance opens the state directory of an agent. The caller closes it.
func OpenMaintenance(state string) (OwnMaintenance, error) {
	if _, err := os.Stat(filepath.Join(state, FileKey.Name)); err != nil {
		return OwnMaintenance{}, fmt.Errorf("no agent state found in %s; use sudo, or specify --state", state)
	}
	dir, err := pki.OpenDir(state)
	return OwnMaintenance{dir}, err
}

// Read returns the period, and whether it is in force.
func (m OwnMaintenance) Read(now time.Time) (p maintenance.Period, inForce bool, err error) {
	if p, err = fileMaintenance.Read(m); err != nil {
		return p, false, fmt.Errorf("the machine's local maintenance setting cannot be read (%w); "+
			"on that machine, run: dominion maintenance remove --here", err)
	}
	return p, p.Until.After(now), nil
}

// Begin replaces the period.
func (m OwnMaintenance) Begin(p maintenance.Period) error { return fileMaintenance.Write(m, p) }

// End removes the period.
func (m OwnMaintenance) End() error { return m.Remove(fileMaintenance.Name) }

// ListBegunSteps returns the jobs whose steps have begun on this machine, and have not finished.
func (m OwnMaintenance) ListBegunSteps() []string {
	names, _ := m.List(dirSteps.Name) // The overlord reports missing cleanup in any case.
	return slices.DeleteFunc(names, func(name string) bool {
		_, err := call.ParseJobID(name)
		return err != nil
	})
}

// CheckMaintenance returns why the machine takes no change now, or nil. A damaged file counts as a maintenance.
func (a *Agent) CheckMaintenance(now time.Time) error {
	if a.dir == nil {
		return nil
	}
	switch p, inForce, err := a.maintenance.Read(now); {
	case err != nil:
		return call.Errorf(call.Denied, "%v", err)
	case inForce:
		return call.Errorf(call.Denied, "the machine itself refuses changes: it is in maintenance %s", p)
	}
	return nil
}
