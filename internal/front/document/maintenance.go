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

	// Site is the sub-overlord at which the maintenance was set, if any.
	Site string `json:"site,omitempty" csv:"optional"`
}

// MaintenanceOf returns a document for each machine.
func MaintenanceOf(list []client.Maintenance) (docs []Maintenance) {
	for _, m := range list {
		for _, name := range m.Names {
			docs = append(docs, Maintenance{
				Machine: name, Since: m.Since.UTC(), Until: m.Until.UTC(), Operator: m.Operator, Reason: m.Reason,
			})
		}
	}
	return docs
}

// PeriodsOf returns a document for each period of each machine. It is never nil.
func PeriodsOf(t maintenance.Table) []Maintenance { return SitePeriodsOf(ListSitePeriods("", t)) }

// SitePeriod is a period with its machines, and the sub-overlord at which it was set, if any.
type SitePeriod struct {
	maintenance.Shared
	Site string
}

// ListSitePeriods returns the periods that were set at one site. An empty site is the overlord that was asked.
func ListSitePeriods(site string, t maintenance.Table) (list []SitePeriod) {
	for _, p := range t.ListPeriods() {
		list = append(list, SitePeriod{Shared: p, Site: site})
	}
	return list
}

// SitePeriodsOf returns a document for each machine of each period. It is never nil.
func SitePeriodsOf(list []SitePeriod) []Maintenance {
	docs := []Maintenance{}
	for _, p := range list {
		for _, name := range p.Machines {
			docs = append(docs, Maintenance{
				Machine: name, Since: p.Since, Until: p.Until, Operator: p.By, Reason: p.Reason, Site: p.Site,
			})
		}
	}
	return docs
}

// MaintenanceList is the JSON form of all maintenance.
type MaintenanceList struct {
	Maintenance []Maintenance `json:"maintenance"`
	Planned     []Maintenance `json:"planned,omitempty"`

	// Unreachable has the machines that may match, but whose sub-overlord did not say so.
	Unreachable []string `json:"unreachable,omitempty" csv:"optional"`
}

// String returns a note for people.
func (m Maintenance) String() string {
	period := maintenance.Period{Until: m.Until, By: m.Operator, Reason: m.Reason}
	if m.Site != "" {
		return "in maintenance at " + m.Site + " " + period.String()
	}
	return "in maintenance " + period.String()
}

// MaintenanceBegun is the JSON form of a new maintenance, and of the work that it stops.
type MaintenanceBegun struct {
	Maintenance []Maintenance `json:"maintenance"`
	Jobs        []string      `json:"jobs"`
	MayRun      []Unreached   `json:"may_run"` // These machines could not be told.

	Steps []StoppedSteps `json:"steps,omitempty"`

	// Unreachable has the machines that may match, but whose sub-overlord did not say so. They get no maintenance.
	Unreachable []string `json:"unreachable,omitempty" csv:"optional"`
}
