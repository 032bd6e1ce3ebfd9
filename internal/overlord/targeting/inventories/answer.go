package inventories

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/internal/machine/inventory"
	"dominion/internal/text/truncate"
	"dominion/target"
)

// Limits of one answer.
const (
	maxItems    = 100_000
	maxMentions = 2_000_000 // It counts each machine once for each of its items.
	maxReason   = 500
)

// Answer joins what several overlords say to one question. It is not safe for concurrent use.
type Answer struct {
	question *Question
	items    map[[2]string][]string // It has machines by name and value.
	mentions int
	changes  []*apipb.InventoryChange
	more     bool
	notes    map[note][]string
}

type note struct {
	kind, reason string
	timeMs       int64
}

// NewAnswer returns an empty answer.
func NewAnswer(q *Question) *Answer {
	return &Answer{question: q, items: make(map[[2]string][]string), notes: make(map[note][]string)}
}

func (a *Answer) addItem(name, value string, machines ...string) {
	key := [2]string{name, value}
	a.items[key], a.mentions = append(a.items[key], machines...), a.mentions+len(machines)
}

func (a *Answer) isTooLarge() bool { return len(a.items) > maxItems || a.mentions > maxMentions }

func (a *Answer) addNote(n note, machines ...string) {
	if n.reason = truncate.Line(n.reason, maxReason); len(machines) > 0 {
		a.notes[n] = append(a.notes[n], machines...)
	}
}

// AddUnknown names machines of which the answer says nothing.
func (a *Answer) AddUnknown(reason string, machines ...string) {
	a.addNote(note{kind: apipb.InventoryUnknown, reason: reason}, machines...)
}

var errMalformed = errors.New("its response is malformed, or names machines that it was not asked about")

// Merge adds the encoded response of a sub-overlord that was asked about some sorted machines, whole or not at all.
func (a *Answer) Merge(encoded []byte, asked []string) error {
	var r apipb.InventoryResponse
	if proto.Unmarshal(encoded, &r) != nil {
		return errMalformed
	}
	part := NewAnswer(a.question)
	part.mentions = a.mentions
	if err := part.takeResponse(&r, asked); err != nil {
		return err
	}
	for key, machines := range part.items {
		a.addItem(key[0], key[1], machines...)
	}
	for n, machines := range part.notes {
		a.addNote(n, machines...)
	}
	a.changes, a.more = append(a.changes, r.Changes...), a.more || r.More
	a.trimChanges()
	return nil
}

func (a *Answer) takeResponse(r *apipb.InventoryResponse, asked []string) (err error) {
	isForeign := func(machine string) bool { _, own := slices.BinarySearch(asked, machine); return !own }
	latest := time.Now().AddDate(1, 0, 0).UnixMilli()
	isOdd := func(ms int64) bool { return ms < 0 || ms > latest }
	unfold := func(folded string) []string {
		if err != nil {
			return nil
		}
		machines, bad := target.Unfold(folded)
		if bad != nil || len(machines) == 0 || slices.ContainsFunc(machines, isForeign) {
			err = errMalformed
		} else if a.isTooLarge() {
			err = ErrTooLarge
		}
		return machines
	}
	for _, item := range r.Items {
		a.addItem(item.Name, item.Value, unfold(item.Machines)...)
	}
	for _, n := range r.Notes {
		machines := unfold(n.Machines)
		if a.mentions += len(machines); isOdd(n.TimeMs) {
			return errMalformed
		}
		a.addNote(note{n.Kind, n.Reason, n.TimeMs}, machines...)
	}
	for _, c := range r.Changes {
		if isForeign(c.Machine) || isOdd(c.TimeMs) || isOdd(c.SinceMs) || len(c.Jobs) > inventory.MaxJobs {
			return errMalformed
		}
	}
	return err
}

// trimChanges sorts the changes, and keeps the newest.
func (a *Answer) trimChanges() {
	slices.SortStableFunc(a.changes, func(x, y *apipb.InventoryChange) int {
		return cmp.Or(cmp.Compare(x.TimeMs, y.TimeMs), cmp.Compare(x.Machine, y.Machine))
	})
	if extra := len(a.changes) - a.question.limit; extra > 0 {
		a.changes, a.more = slices.Delete(a.changes, 0, extra), true
	}
}

// Response returns the answer, sorted and folded.
func (a *Answer) Response() *apipb.InventoryResponse {
	a.trimChanges()
	out := &apipb.InventoryResponse{Changes: a.changes, More: a.more}
	fold := func(machines []string) string {
		slices.Sort(machines)
		return target.Fold(slices.Compact(machines))
	}
	for _, key := range slices.SortedFunc(maps.Keys(a.items), func(x, y [2]string) int {
		if x[0] != y[0] {
			return cmp.Compare(x[0], y[0])
		}
		return cmp.Or(inventory.Deb.Compare(x[1], y[1]), cmp.Compare(x[1], y[1]))
	}) {
		out.Items = append(out.Items, &apipb.InventoryItem{Name: key[0], Value: key[1], Machines: fold(a.items[key])})
	}
	for _, n := range slices.SortedFunc(maps.Keys(a.notes), func(x, y note) int {
		return cmp.Or(cmp.Compare(x.kind, y.kind), cmp.Compare(x.timeMs, y.timeMs), cmp.Compare(x.reason, y.reason))
	}) {
		out.Notes = append(out.Notes, &apipb.InventoryNote{
			Kind: n.kind, Reason: n.reason, TimeMs: n.timeMs, Machines: fold(a.notes[n]),
		})
	}
	return out
}
