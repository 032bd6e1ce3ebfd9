package inventories

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/machine/inventory"
	"dominion/internal/store"
	"dominion/internal/text/nameset"
)

const (
	defaultChanges = 1000
	maxChanges     = 10_000
	maxPattern     = 1024
	staleAfter     = 2 * time.Hour // An agent reports every hour.
)

// ErrTooLarge is the error of a question that asks for too much.
var ErrTooLarge = call.Errorf(call.TooMany, "the result is too large; use a narrower pattern, or fewer machines")

// Question is a checked request for the items of a section, or for changes.
type Question struct {
	Request    *apipb.InventoryRequest
	ForChanges bool

	sections []string
	match    func(name string) bool
	limit    int
}

// NewQuestion checks a request. It ignores the request's machines.
func NewQuestion(r *apipb.InventoryRequest, forChanges bool) (*Question, error) {
	q := &Question{Request: r, ForChanges: forChanges, limit: int(cmp.Or(r.Limit, defaultChanges))}
	q.sections = slices.DeleteFunc(inventory.Sections(), func(s string) bool {
		isOnlyByName := s == inventory.Updates || inventory.IsPackageDetail(s)
		return !slices.Contains(r.Sections, s) && (len(r.Sections) > 0 || isOnlyByName)
	})
	switch err := inventory.CheckSections(r.Sections...); {
	case err != nil:
		return nil, call.Errorf(call.Invalid, "%v", err)
	case !forChanges && len(q.sections) != 1:
		return nil, call.Errorf(call.Invalid, "specify exactly one of these sections: %s",
			strings.Join(inventory.Sections(), ", "))
	case r.Limit > maxChanges || len(r.Pattern) > maxPattern:
		return nil, call.Errorf(call.Invalid, "the limit must be at most %d, and the pattern at most %d bytes long",
			maxChanges, maxPattern)
	case r.Pattern == "":
		q.match = func(string) bool { return true }
		return q, nil
	}
	// A key's name is its user and its fingerprint, and either alone finds it.
	text := strings.NewReplacer(`\*`, ".*", `\?`, ".", ",", "|").Replace(regexp.QuoteMeta(r.Pattern))
	pattern, err := regexp.Compile(`(?i)(^| )(` + text + `)($| SHA256:)`)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "pattern: %v", err)
	}
	q.match = pattern.MatchString
	return q, nil
}

// Ask adds to an answer what this overlord knows of some of its machines, which are sorted.
func (k *Keeper) Ask(ctx context.Context, a *Answer, machines []string) error {
	q := a.question
	if q.ForChanges {
		return cmp.Or(k.noteGaps(ctx, a, machines), k.findChanges(ctx, a, machines))
	}
	section := q.sections[0]
	states, err := k.readPatches(ctx, machines, section, q.match, q.Request.UntilMs)
	if err != nil {
		return err
	}
	for machine, s := range states {
		k.noteState(a, machine, s)
	}
	return a.addStates(states, inventory.HasVersions(section))
}

func (k *Keeper) noteState(a *Answer, machine string, s *State) {
	at := a.question.Request.UntilMs
	link := k.Fleet.Session(machine)
	reported := time.UnixMilli(s.seenMs)
	silent := link == nil || isOutdated(reported, link.Since(), k.Storage.MayPredateRestore(reported))
	if s.Unknown != "" {
		a.AddUnknown(s.Unknown, machine)
	} else if silent && (at == 0 || at > s.seenMs) {
		a.addNote(note{kind: apipb.InventoryStale, timeMs: s.seenMs - s.seenMs%1000}, machine)
	}
}

// isOutdated reports whether the last report of a connected machine is too old, or may be that of a backup.
func isOutdated(reported, connected time.Time, mayBeRestored bool) bool {
	return time.Since(reported) > staleAfter || mayBeRestored && reported.Before(connected.Truncate(time.Millisecond))
}

// noteGaps names the machines of which the list of changes may lack some. A section that a machine turns off counts
// only if the question names it.
func (k *Keeper) noteGaps(ctx context.Context, a *Answer, machines []string) error {
	asked, firstMs := a.question.Request, make(map[string]int64)
	reports, err := k.readReports(ctx, machines, 0)
	if err != nil {
		return err
	}
	if len(a.question.sections) > 1 {
		if machines, reports, err = k.noteRegular(ctx, a, machines, reports); err != nil {
			return err
		}
	}
	for _, section := range a.question.sections {
		states, err := k.addSection(ctx, reports, machines, section, 0)
		if err != nil {
			return err
		}
		for machine, s := range states {
			if len(asked.Sections) > 0 || s.row.Problem != inventory.Skipped {
				k.noteState(a, machine, s)
			}
			if asked.SinceMs != 0 || s.row.Trimmed {
				firstMs[machine] = max(firstMs[machine], s.row.FirstMs)
			}
		}
	}
	for machine, first := range firstMs {
		if first > asked.SinceMs {
			a.addNote(note{kind: apipb.InventoryRecent, timeMs: first - first%1000}, machine)
		}
	}
	return nil
}

// noteRegular is noteGaps for the machines whose sections are all complete, as most are. It returns the others.
func (k *Keeper) noteRegular(
	ctx context.Context, a *Answer, machines []string, reports []State,
) (others []string, otherReports []State, _ error) {
	listed, err := k.Storage.DB.ListIrregularInventories(ctx, machines, a.question.Request.SinceMs)
	irregular := nameset.Of(listed...)
	for i, machine := range machines {
		if report := &reports[i]; report.seenMs == 0 || irregular.Has(machine) {
			others = append(others, machine)
			otherReports = append(otherReports, *report)
		} else {
			k.noteState(a, machine, report)
		}
	}
	return others, otherReports, err
}

func (k *Keeper) findChanges(ctx context.Context, a *Answer, machines []string) error {
	q, found := a.question, 0
	untilMs := cmp.Or(q.Request.UntilMs, math.MaxInt64)
	for c, err := range k.Storage.DB.InventoryChanges(ctx, machines, "", q.Request.SinceMs, untilMs) {
		if err != nil || found > q.limit {
			return err
		}
		_, asked := slices.BinarySearch(machines, c.Machine)
		if !asked || !slices.Contains(q.sections, c.Section) || q.Request.Outside && len(c.Jobs) > 0 {
			continue
		}
		items := splitChange(c, q.match)
		a.changes, found = append(a.changes, items...), found+len(items)
	}
	return nil
}

func splitChange(c store.InventoryChange, match func(string) bool) (out []*apipb.InventoryChange) {
	var stored []inventory.Job
	_ = json.Unmarshal(c.Jobs, &stored) // It is empty if no job ran.
	var jobs []*apipb.InventoryJob
	for _, j := range stored {
		jobs = append(jobs, &apipb.InventoryJob{Job: j.ID, Operator: j.Operator, Method: j.Method})
	}
	for name, to := range c.New.Select(match).All() {
		from, _ := c.Old.Find(name) // Both have the same names.
		out = append(out, &apipb.InventoryChange{
			Machine: c.Machine, Section: c.Section, Name: name, From: from, To: to,
			TimeMs: c.TimeMs, SinceMs: c.SinceMs, Jobs: jobs,
		})
	}
	return out
}
