package inventory

import (
	"encoding/json"
	"fmt"
	"slices"

	"dominion/call"
)

// Limits of one report.
const (
	MaxDifferences = 32
	MaxJobs        = 10 // A difference names the newest ones.
	MaxProblem     = 300
	maxSections    = 64
	maxFeed        = 64
)

// Job is an order that has run on the machine.
type Job struct {
	ID       string `json:"job"`
	Operator string `json:"operator"`
	Method   string `json:"method"`
}

// Difference is what one look has found in one section. Times are Unix milliseconds by the machine's clock.
type Difference struct {
	Index   int64  `json:"index"` // It counts from 0 in each feed.
	Section string `json:"section"`
	Items   Items  `json:"items"`           // They are a patch, unless Whole is set.
	Whole   bool   `json:"whole,omitempty"` // Items replace the section.
	TimeMs  int64  `json:"time_ms"`
	// SinceMs is the time of the look before. Zero means that the agent cannot tell what has run in between.
	SinceMs int64 `json:"since_ms,omitempty"`
	Jobs    []Job `json:"jobs,omitempty"` // They have run between the two looks.
}

// IsOutside reports whether the section has changed while no order ran.
func (d *Difference) IsOutside() bool { return d.SinceMs != 0 && len(d.Jobs) == 0 }

// State describes a section after the newest difference. Exactly one field is set.
type State struct {
	Digest  string `json:"digest,omitempty"`
	Problem string `json:"problem,omitempty"` // It says why the section is not known.
}

// Report holds the arguments of session.inventory.
type Report struct {
	Feed   string `json:"feed"`
	NowMs  int64  `json:"now_ms"`
	Scheme Scheme `json:"scheme,omitempty"`
	// From is the index at which Differences would begin, and Oldest that of the oldest difference which is kept.
	From        int64        `json:"from"`
	Oldest      int64        `json:"oldest"`
	Differences []Difference `json:"differences,omitempty"`
	// States is set if no further difference waits.
	States map[string]State `json:"states,omitempty"`
}

// Receipt answers a Report.
type Receipt struct {
	Next  int64    `json:"next"`            // The overlord has stored the differences before this index.
	Lacks []string `json:"lacks,omitempty"` // It needs these sections whole.
}

// ParseReport decodes and checks a report. Its sections may include some of a later release.
func ParseReport(b []byte) (*Report, error) {
	var r struct {
		Report
		// An array ignores further elements, so a long list of empty ones takes no memory.
		Differences [MaxDifferences]*Difference `json:"differences"`
	}
	if err := json.Unmarshal(b, &r); err != nil {
		return nil, fmt.Errorf("%w: %v", ErrMalformed, err)
	}
	if r.Feed == "" || len(r.Feed) > maxFeed || !isLine(r.Feed) || r.Oldest < 0 || r.From < r.Oldest || r.From > 1<<53 {
		return nil, fmt.Errorf("%w: its feed id or position is invalid", ErrMalformed)
	}
	if len(r.States) > maxSections || r.Scheme != "" && r.Scheme != Deb && r.Scheme != RPM {
		return nil, fmt.Errorf("%w: it has too many sections, or an unknown package version scheme", ErrMalformed)
	}
	for section, s := range r.States {
		if len(s.Problem) > MaxProblem || !isLine(s.Problem) {
			return nil, fmt.Errorf("%w: the error message of section %.40q is too long, or is not a single line",
				ErrMalformed, section)
		}
	}
	for i, d := range r.Differences {
		if d == nil {
			break
		}
		if d.Index != r.From+int64(i) || len(d.Jobs) > MaxJobs || slices.ContainsFunc(d.Jobs, Job.isMalformed) {
			return nil, fmt.Errorf("%w: change %d is out of order, or has invalid jobs", ErrMalformed, d.Index)
		}
		r.Report.Differences = append(r.Report.Differences, *d)
	}
	return &r.Report, nil
}

func (j Job) isMalformed() bool {
	_, err := call.ParseJobID(j.ID)
	return err != nil || call.CheckMethod(j.Method) != nil || len(j.Operator) > call.MaxName || !isLine(j.Operator)
}

// Skipped is the State.Problem of a section that the machine has turned off.
const Skipped = "inventory_skip turns this section off"
