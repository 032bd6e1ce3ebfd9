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
	maxItems  = 100_000
	maxBytes  = 60 << 20 // maxBytes counts the items with their folded machines. A client reads 64 MiB.
	maxReason = 500

	// A mention is one machine of one item. Its limit bounds the time that a sub-overlord's short response can take.
	maxMentions        = 2_000_000
	mentionsPerMachine = 4000 // Each machine of the question adds so many to maxMentions.
)

// Answer joins what several overlords say to one question. It is not safe for concurrent use.
type Answer struct {
	question *Question
	items    map[itemKey][]string // items has the folded machines that each overlord has named.
	machines []string             // machines has all that the items may name.
	size     answerSize
	changes  []*apipb.InventoryChange
	more     bool
	notes    map[note][]string
}

type itemKey struct{ name, value string }

type answerSize struct {
	bytes, mentions int
	noted           int // noted counts the machines in the notes of sub-overlords, which are kept unfolded.
}

type note struct {
	kind, reason string
	timeMs       int64
}

// NewAnswer returns an empty answer.
func NewAnswer(q *Question) *Answer {
	return &Answer{question: q, items: make(map[itemKey][]string), notes: make(map[note][]string)}
}

func (a *Answer) addItem(key itemKey, folded string, machines int) {
	if a.items[key] == nil {
		a.size.bytes += len(key.name) + len(key.value)
	}
	a.items[key] = append(a.items[key], folded)
	a.size.bytes += len(folded)
	a.size.mentions += machines
}

func (a *Answer) isTooLarge() bool {
	takesTooLong := a.size.mentions > maxMentions+mentionsPerMachine*len(a.machines)
	needsTooMuchMemory := len(a.items) > maxItems || a.size.bytes > maxBytes || a.size.noted > maxMentions
	return takesTooLong || needsTooMuchMemory
}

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
	part.size = a.size
	part.machines = slices.Concat(a.machines, asked)
	if err := part.takeResponse(&r, asked); err != nil {
		return err
	}
	a.machines = part.machines
	a.size.mentions = part.size.mentions
	a.size.noted = part.size.noted
	for key, lists := range part.items {
		for _, folded := range lists {
			a.addItem(key, folded, 0)
		}
	}
	for n, machines := range part.notes {
		a.addNote(n, machines...)
	}
	a.changes, a.more = append(a.changes, r.Changes...), a.more || r.More
	a.trimChanges()
	return nil
}

func (a *Answer) takeResponse(r *apipb.InventoryResponse, asked []string) error {
	isForeign := func(machine string) bool { _, own := slices.BinarySearch(asked, machine); return !own }
	latest := time.Now().AddDate(1, 0, 0).UnixMilli()
	isOdd := func(ms int64) bool { return ms < 0 || ms > latest }

	list := newNameList(asked)
	for _, item := range r.Items {
		at, foreign, err := list.roster.Find(item.Machines)
		if err != nil || len(at) == 0 || len(foreign) > 0 {
			return errMalformed
		}
		if a.isTooLarge() {
			return ErrTooLarge
		}
		a.addItem(itemKey{name: item.Name, value: item.Value}, list.fold(at), len(at))
	}
	for _, n := range r.Notes {
		machines, err := target.Unfold(n.Machines)
		isUnreadable := err != nil || len(machines) == 0
		if isUnreadable || slices.ContainsFunc(machines, isForeign) || isOdd(n.TimeMs) {
			return errMalformed
		}
		if a.isTooLarge() {
			return ErrTooLarge
		}
		a.size.noted += len(machines)
		a.addNote(note{n.Kind, n.Reason, n.TimeMs}, machines...)
	}
	for _, c := range r.Changes {
		if isForeign(c.Machine) || isOdd(c.TimeMs) || isOdd(c.SinceMs) || len(c.Jobs) > inventory.MaxJobs {
			return errMalformed
		}
	}
	return nil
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
	slices.Sort(a.machines)
	a.machines = slices.Compact(a.machines)
	all := newNameList(a.machines)
	for _, key := range slices.SortedFunc(maps.Keys(a.items), func(x, y itemKey) int {
		if x.name != y.name {
			return cmp.Compare(x.name, y.name)
		}
		return cmp.Or(inventory.Deb.Compare(x.value, y.value), cmp.Compare(x.value, y.value))
	}) {
		machines := all.join(a.items[key])
		out.Items = append(out.Items, &apipb.InventoryItem{Name: key.name, Value: key.value, Machines: machines})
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
