package document

import (
	"time"

	"dominion/client"
	"dominion/internal/work/maintenance"
)

// Maintenance is the JSON form of one machine's maintenance.
type Maintenance struct {
	Machine  string    `json:"machine"`
	Since    time.Time `json:"since"`
	Until    time.Time `json:"until"`
	Operator string    `json:"operator"`
	Reason   string    `json:"reason"`
}

// MaintenanceOf returns a document for each machine.
func MaintenanceOf(list []client.Maintenance) (docs []Maintenance) {
	for _, m := range list {
		for _, name := range m.Names {
			docs = append(docs, Maintenance{name, m.Since.UTC(), m.Until.UTC(), m.Operator, m.Reason})
		}
	}
	return docs
}

// PeriodsOf returns a document for each period of each machine. It is never nil.
func PeriodsOf(t maintenance.Table) []Maintenance {
	docs := []Maintenance{}
	for _, p := range t.ListPeriods() {
		for _, name := range p.Machines {
			docs = append(docs, Maintenance{name, p.Since, p.Until, p.By, p.Reason})
		}
	}
	return docs
}

// MaintenanceList is the JSON form of all maintenance.
type MaintenanceList struct {
	Maintenance []Maintenance `json:"maintenance"`
	Planned     []Maintenance `json:"planned,omitempty"`

	// Unreachable has the machines that may match, but whose sub-overlord did not say so.
	Unreachable []string `json:"unreachable,omitempty"`
}

// String returns a note for people.
func (m Maintenance) String() string {
	return "in maintenance " + maintenance.Period{Until: m.Until, By: m.Operator, Reason: m.Reason}.String()
}

// MaintenanceBegun is the JSON form of a new maintenance, and of the work that it stops.
type MaintenanceBegun struct {
	Maintenance []Maintenance `json:"maintenance"`
	Jobs        []string      `json:"jobs"`
	MayRun      []Unreached   `json:"may_run"` // These machines could not be told.

	Steps []StoppedSteps `json:"steps,omitempty"`

	// Unreachable has the machines that may match, but whose sub-overlord did not say so. They get no maintenance.
	Unreachable []string `json:"unreachable,omitempty"`
}
