package document

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/internal/machine/inventory"
	"dominion/internal/machine/inventory/holders"
	"dominion/internal/text/phrase"
	"dominion/target"
)

// Inventory is the JSON form of one section of some machines.
type Inventory struct {
	Section string          `json:"section"`
	Items   []InventoryItem `json:"items"`
	Lists   *PackageLists   `json:"lists,omitempty"` // Only the sections updates and security have them.
	InventoryGaps
}

// InventoryItem is one value of a name, with the machines that have it.
type InventoryItem struct {
	Name     string   `json:"name"`
	Value    string   `json:"value"`
	Machines []string `json:"machines"` // Machines is nil in an item of FoldedInventoryOf.

	folded *apipb.InventoryItem
	groups *holders.Groups
}

// ListMachines returns the machines of an item, even if that is folded.
func (i InventoryItem) ListMachines() []string {
	if i.folded == nil {
		return i.Machines
	}
	return i.groups.List(i.folded)
}

// FoldMachines is target.Fold of ListMachines, and also returns their number.
func (i InventoryItem) FoldMachines() (folded string, count int) {
	if i.folded == nil {
		return target.Fold(i.Machines), len(i.Machines)
	}
	return i.groups.Fold(i.folded)
}

func unfoldItems(items []InventoryItem) iter.Seq[any] {
	return func(yield func(any) bool) {
		for _, item := range items {
			item.Machines = item.ListMachines()
			if !yield(item) {
				return
			}
		}
	}
}

// InventoryRow is one item of one machine, for formats that have only rows.
type InventoryRow struct {
	Machine string     `json:"machine"`
	Name    string     `json:"name"`
	Value   string     `json:"value"`
	Stale   *time.Time `json:"stale"`   // It is the time of the last report of a machine that is away.
	Unknown string     `json:"unknown"` // It says why the machine has no other row.
}

// AppendCells appends the row's fields in their order, with the text that they have in JSON.
func (r InventoryRow) AppendCells(cells []string) []string {
	stale := ""
	if r.Stale != nil {
		stale = r.Stale.Format(time.RFC3339Nano)
	}
	return append(cells, r.Machine, r.Name, r.Value, stale, r.Unknown)
}

// Changes is the JSON form of what has changed on some machines.
type Changes struct {
	Changes []Change `json:"changes"`
	More    bool     `json:"more"` // Older ones were left out.
	InventoryGaps
}

// The values of Change.Cause.
const (
	CauseJobs    = "jobs"
	CauseOutside = "outside"
	CauseUnknown = "unknown"
)

// Change is one item that has changed between two looks. Jobs, Operators and Methods have the same order.
type Change struct {
	Time      *time.Time `json:"time"`
	Since     *time.Time `json:"since"`
	Machine   string     `json:"machine"`
	Section   string     `json:"section"`
	Name      string     `json:"name"`
	From      string     `json:"from"`
	To        string     `json:"to"`
	Cause     string     `json:"cause"`
	Jobs      []string   `json:"jobs"`
	Operators []string   `json:"operators"`
	Methods   []string   `json:"methods"`
}

// InventoryGaps says, by machine, what an answer may lack.
type InventoryGaps struct {
	Unknown map[string]string    `json:"unknown"`
	Stale   map[string]time.Time `json:"stale"`
	Recent  map[string]time.Time `json:"recent,omitempty"`
	Silent  []string             `json:"silent,omitempty"` // These are sub-overlords.
}

func unfoldMachines(folded string) []string {
	names, _ := target.Unfold(folded) // The overlord has just folded them.
	return names
}

func gapsOf(r *apipb.InventoryResponse) InventoryGaps {
	g := InventoryGaps{map[string]string{}, map[string]time.Time{}, map[string]time.Time{}, unfoldMachines(r.GetSilent())}
	for _, n := range r.GetNotes() {
		for _, machine := range unfoldMachines(n.GetMachines()) {
			switch at := time.UnixMilli(n.GetTimeMs()).UTC(); n.GetKind() {
			case apipb.InventoryStale:
				g.Stale[machine] = at
			case apipb.InventoryRecent:
				g.Recent[machine] = at
			default:
				g.Unknown[machine] = strings.TrimPrefix(g.Unknown[machine]+"; "+n.GetReason(), "; ")
			}
		}
	}
	return g
}

// IsIncomplete reports whether the answer says nothing of some machines.
func (g InventoryGaps) IsIncomplete() bool { return len(g.Unknown)+len(g.Silent) > 0 }

// Describe returns a line for each kind of gap.
func (g InventoryGaps) Describe() (lines []string) {
	byReason := make(map[string][]string)
	for machine, reason := range g.Unknown {
		byReason[reason] = append(byReason[reason], machine)
	}
	for reason, machines := range byReason {
		lines = append(lines, fmt.Sprintf("unknown: %s: %s", phrase.FoldedNames(machines), reason))
	}
	slices.Sort(lines)
	if len(g.Silent) > 0 {
		lines = append(lines, "no response from "+phrase.FoldedNames(g.Silent)+": machines may be missing")
	}
	if machines, times := splitTimes(g.Stale); len(times) > 0 {
		lines = append(lines, fmt.Sprintf("offline or not responding: %s; the oldest data is from %s",
			phrase.FoldedNames(machines), phrase.StampOf(&times[0])))
	}
	if machines, times := splitTimes(g.Recent); len(times) > 0 {
		lines = append(lines, fmt.Sprintf("the history of %s is complete only since %s",
			phrase.FoldedNames(machines), phrase.StampOf(&times[len(times)-1])))
	}
	return lines
}

func splitTimes(byMachine map[string]time.Time) (machines []string, sorted []time.Time) {
	for machine, t := range byMachine {
		machines, sorted = append(machines, machine), append(sorted, t)
	}
	slices.SortFunc(sorted, time.Time.Compare)
	return machines, sorted
}

// InventoryOf converts the answer of InventoryService.Inventory. It needs memory for each item of each machine.
func InventoryOf(section string, r *apipb.InventoryResponse) Inventory {
	doc := FoldedInventoryOf(section, r)
	for i, item := range doc.Items {
		doc.Items[i] = InventoryItem{Name: item.Name, Value: item.Value, Machines: item.ListMachines()}
	}
	return doc
}

// FoldedInventoryOf is InventoryOf for a large answer. ListMachines, Rows and SplitList unfold one item at a time.
func FoldedInventoryOf(section string, r *apipb.InventoryResponse) Inventory {
	doc := Inventory{Section: section, Items: make([]InventoryItem, 0, len(r.GetItems())), InventoryGaps: gapsOf(r)}
	groups, err := holders.NewGroups(r.GetGroups())
	if err != nil {
		doc.Unknown["*"] = err.Error()
		return doc
	}
	for _, item := range r.GetItems() {
		doc.Items = append(doc.Items, InventoryItem{Name: item.Name, Value: item.Value, folded: item, groups: groups})
	}
	return doc
}

// Rows yields the items by machine. An unknown machine has a row too, so that a spreadsheet cannot pass it for clean.
func (d Inventory) Rows() iter.Seq[InventoryRow] {
	positions := make(map[string][]int32) // These are positions in d.Items, by machine.
	for machine := range d.Unknown {
		positions[machine] = nil
	}
	for i, item := range d.Items {
		for _, machine := range item.ListMachines() {
			positions[machine] = append(positions[machine], int32(i))
		}
	}

	return func(yield func(InventoryRow) bool) {
		for _, machine := range slices.Sorted(maps.Keys(positions)) {
			stale := Time(d.Stale[machine])
			for _, i := range positions[machine] {
				if !yield(InventoryRow{Machine: machine, Name: d.Items[i].Name, Value: d.Items[i].Value, Stale: stale}) {
					return
				}
			}
			reason, isUnknown := d.Unknown[machine]
			if isUnknown && !yield(InventoryRow{Machine: machine, Unknown: reason}) {
				return
			}
		}
	}
}

// ChangesOf converts the answer of InventoryService.Changes.
func ChangesOf(r *apipb.InventoryResponse) Changes {
	doc := Changes{Changes: []Change{}, More: r.GetMore(), InventoryGaps: gapsOf(r)}
	for _, c := range r.GetChanges() {
		row := Change{
			Time: Time(time.UnixMilli(c.GetTimeMs())), Machine: c.GetMachine(), Section: c.GetSection(), Name: c.GetName(),
			From: c.GetFrom(), To: c.GetTo(), Cause: CauseUnknown, Jobs: []string{}, Operators: []string{}, Methods: []string{},
		}
		if c.GetSinceMs() != 0 {
			row.Since, row.Cause = Time(time.UnixMilli(c.GetSinceMs())), CauseOutside
		}
		for _, j := range c.GetJobs() {
			row.Cause, row.Jobs = CauseJobs, append(row.Jobs, j.GetJob())
			row.Operators, row.Methods = append(row.Operators, j.GetOperator()), append(row.Methods, j.GetMethod())
		}
		doc.Changes = append(doc.Changes, row)
	}
	return doc
}

// Describe returns the name and what has become of it.
func (c Change) Describe() string {
	if inventory.HasVersions(c.Section) { // A machine keeps several kernels, and most of them stay.
		c.From, c.To = subtractVersions(c.From, c.To), subtractVersions(c.To, c.From)
	}

	switch {
	case c.From == "":
		return c.Name + " added: " + c.To
	case c.To == "":
		return c.Name + " removed: " + c.From
	}
	return c.Name + " " + c.From + " -> " + c.To
}

func subtractVersions(all, some string) string {
	dropped := strings.Fields(some)
	rest := slices.DeleteFunc(strings.Fields(all), func(v string) bool { return slices.Contains(dropped, v) })
	return strings.Join(rest, " ")
}

// DescribeCause says "during", because a job that ran meanwhile need not have made the change.
func (c Change) DescribeCause() string {
	const shortID = 8 // Commands take the end of an id for the whole.
	switch c.Cause {
	case CauseOutside:
		return "outside Dominion"
	case CauseUnknown:
		return "while no record was kept"
	}
	jobs := make([]string, len(c.Jobs))
	for i, id := range c.Jobs {
		jobs[i] = strings.TrimSuffix("job "+id[max(0, len(id)-shortID):]+", "+c.Operators[i], ", ")
	}
	return "during " + strings.Join(jobs, "; ")
}
