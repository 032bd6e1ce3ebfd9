package inventories

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/internal/machine/inventory"
	"dominion/internal/machine/inventory/holders"
	"dominion/internal/text/truncate"
	"dominion/target"
)

// Limits of one answer.
const (
	maxItems  = 500_000
	maxBytes  = 60 << 20 // maxBytes counts the items with their folded machines. A client reads 64 MiB.
	maxReason = 500

	// A mention is one machine of one item. Its limit bounds the time that a sub-overlord's short response can take.
	maxMentions        = 2_000_000
	mentionsPerMachine = 4000 // Each machine of the question adds so many to maxMentions.
)

// Answer joins what several overlords say to one question. It is not safe for concurrent use.
type Answer struct {
	question *Question
	items    []*apipb.InventoryItem // items has those of all overlords, so that one can occur several times.
	groups   []string
	size     answerSize
	changes  []*apipb.InventoryChange
	more     bool
	notes    map[note][]string
}

type itemKey struct{ name, value string }

type answerSize struct {
	items, bytes, machines, mentions int

	noted int // noted counts the machines in the notes of sub-overlords, which are kept unfolded.
}

type note struct {
	kind, reason string
	timeMs       int64
}

// NewAnswer returns an empty answer.
func NewAnswer(q *Question) *Answer {
	return &Answer{question: q, notes: make(map[note][]string)}
}

func (s *answerSize) addItems(r *apipb.InventoryResponse) {
	s.items += len(r.Items)
	for _, group := range r.Groups {
		s.bytes += len(group)
	}
	for _, item := range r.Items {
		s.bytes += len(item.Name) + len(item.Value) + len(item.Machines) + len(item.Except) + 3*len(item.Groups)
	}
}

// takeItems takes over the items and groups of other machines than those that the answer has.
func (a *Answer) takeItems(r *apipb.InventoryResponse) {
	for _, item := range r.Items {
		for i := range item.Groups {
			item.Groups[i] += uint32(len(a.groups))
		}
	}
	a.items = append(a.items, r.Items...)
	a.groups = append(a.groups, r.Groups...)
}

func (s *answerSize) isTooLarge() bool {
	takesTooLong := s.mentions > maxMentions+mentionsPerMachine*s.machines
	needsTooMuchMemory := s.items > maxItems || s.bytes > maxBytes || s.noted > maxMentions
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
	part.size.machines += len(asked)
	if err := part.checkItems(&r, asked); err != nil {
		return err
	}
	if err := part.takeNotes(&r, asked); err != nil {
		return err
	}
	a.size = part.size
	a.takeItems(&r)
	for n, machines := range part.notes {
		a.addNote(n, machines...)
	}
	a.changes, a.more = append(a.changes, r.Changes...), a.more || r.More
	a.trimChanges()
	return nil
}

// checkItems counts the items and groups of a sub-overlord, which may name only the machines that it was asked about.
func (a *Answer) checkItems(r *apipb.InventoryResponse, asked []string) error {
	roster := target.NewRoster(asked)
	var failure error
	count := func(folded string) int {
		if folded == "" || failure != nil {
			return 0
		}
		at, foreign, err := roster.Find(folded)
		a.size.mentions += len(at)
		if err != nil || len(foreign) > 0 {
			failure = errMalformed
		} else if a.size.isTooLarge() {
			failure = ErrTooLarge
		}
		return len(at)
	}

	a.size.addItems(r)
	sizes, grouped := make([]int, len(r.Groups)), 0
	for i, group := range r.Groups {
		sizes[i] = count(group)
		grouped += sizes[i]
	}
	if grouped > len(asked) {
		return errMalformed
	}
	seen := make(map[itemKey]bool) // joinItems would take long for many repeats of one item.
	for _, item := range r.Items {
		key := itemKey{name: item.Name, value: item.Value}
		if seen[key] {
			return errMalformed
		}
		seen[key] = true

		count(item.Except)
		holding := count(item.Machines)
		for _, group := range item.Groups {
			if int64(group) >= int64(len(sizes)) {
				return errMalformed
			}
			holding += sizes[group]
			a.size.mentions += sizes[group]
		}
		if holding == 0 {
			return cmp.Or(failure, errMalformed)
		}
	}
	if failure == nil && a.size.isTooLarge() {
		return ErrTooLarge
	}
	return failure
}

// takeNotes takes the notes of a sub-overlord, and checks its changes.
func (a *Answer) takeNotes(r *apipb.InventoryResponse, asked []string) error {
	isForeign := func(machine string) bool { _, own := slices.BinarySearch(asked, machine); return !own }
	latest := time.Now().AddDate(1, 0, 0).UnixMilli()
	isOdd := func(ms int64) bool { return ms < 0 || ms > latest }

	for _, n := range r.Notes {
		machines, err := target.Unfold(n.Machines)
		isUnreadable := err != nil || len(machines) == 0
		if isUnreadable || slices.ContainsFunc(machines, isForeign) || isOdd(n.TimeMs) {
			return errMalformed
		}
		if a.size.isTooLarge() {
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
func (a *Answer) Response() (*apipb.InventoryResponse, error) {
	a.trimChanges()
	out := &apipb.InventoryResponse{Items: joinItems(a.items), Groups: a.groups, Changes: a.changes, More: a.more}
	fold := func(machines []string) string {
		slices.Sort(machines)
		return target.Fold(slices.Compact(machines))
	}
	for _, n := range slices.SortedFunc(maps.Keys(a.notes), func(x, y note) int {
		return cmp.Or(cmp.Compare(x.kind, y.kind), cmp.Compare(x.timeMs, y.timeMs), cmp.Compare(x.reason, y.reason))
	}) {
		out.Notes = append(out.Notes, &apipb.InventoryNote{
			Kind: n.kind, Reason: n.reason, TimeMs: n.timeMs, Machines: fold(a.notes[n]),
		})
	}
	if a.question.Request.Grouped {
		return out, nil
	}
	return out, dissolveGroups(out)
}

// joinItems sorts items by name and version, and makes one of those that are equal.
func joinItems(items []*apipb.InventoryItem) (joined []*apipb.InventoryItem) {
	ranks := make(map[string]int) // Comparing versions is slow, and many items have the same.
	for _, item := range items {
		ranks[item.Value] = 0
	}
	for rank, value := range slices.SortedFunc(maps.Keys(ranks), func(x, y string) int {
		return cmp.Or(inventory.Deb.Compare(x, y), cmp.Compare(x, y))
	}) {
		ranks[value] = rank
	}

	type rankedItem struct {
		rank int
		item *apipb.InventoryItem
	}
	byName := make(map[string][]rankedItem)
	for _, item := range items {
		byName[item.Name] = append(byName[item.Name], rankedItem{rank: ranks[item.Value], item: item})
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		ranked := byName[name]
		slices.SortFunc(ranked, func(x, y rankedItem) int { return cmp.Compare(x.rank, y.rank) })
		for i, r := range ranked {
			if i == 0 || r.rank != ranked[i-1].rank {
				joined = append(joined, r.item)
				continue
			}
			last := joined[len(joined)-1]
			last.Groups = append(last.Groups, r.item.Groups...)
			last.Machines = joinFolded(last.Machines, r.item.Machines)
			last.Except = joinFolded(last.Except, r.item.Except)
		}
	}
	return joined
}

func joinFolded(a, b string) string { return strings.Trim(a+","+b, ",") }

// dissolveGroups makes each item name all its machines.
func dissolveGroups(r *apipb.InventoryResponse) error {
	groups, err := holders.NewGroups(r.Groups)
	if err != nil {
		return err
	}

	r.Groups = nil
	size := 0
	for _, item := range r.Items {
		item.Machines, _ = groups.Fold(item)
		item.Groups = nil
		item.Except = ""
		size += len(item.Name) + len(item.Value) + len(item.Machines)
		if size > maxBytes {
			return ErrTooLarge
		}
	}
	r.Items = slices.DeleteFunc(r.Items, func(item *apipb.InventoryItem) bool { return item.Machines == "" })
	return nil
}
