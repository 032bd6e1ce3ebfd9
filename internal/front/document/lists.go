package document

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/internal/machine/inventory"
	"dominion/internal/text/phrase"
)

// PackageLists says, by machine, on which package lists its updates rest.
type PackageLists struct {
	Dates  map[string]string `json:"dates"`  // Dates has the day of the lists.
	Frozen []string          `json:"frozen"` // The repositories of these machines get no updates.
	// Undated has the machines whose updates are known, but not the age of their lists.
	Undated []string `json:"undated"`
}

// AreCurrent reports whether a machine's lists are known to have its updates at a time. The receiver may be nil.
func (l *PackageLists) AreCurrent(machine string, at time.Time) bool {
	return l != nil && !isOldList(l.Dates[machine], at) && !slices.Contains(l.Frozen, machine)
}

// isOldList reports whether lists of a day are too old at a time. So are those without a day.
func isOldList(date string, at time.Time) bool {
	return date < at.Add(-inventory.OldLists).UTC().Format(time.DateOnly)
}

// AskLists completes the section updates or security, which has answered asked, by the section lists. It returns the
// reasons why updates may be missing.
func (d *Inventory) AskLists(
	ctx context.Context, overlord apipbconnect.InventoryServiceClient, asked *apipb.InventoryRequest,
) (doubts []string) {
	if !inventory.DependsOnLists(d.Section) {
		return nil
	}

	r := &apipb.InventoryRequest{Machines: asked.Machines, UntilMs: asked.UntilMs, Sections: []string{inventory.Lists}}
	resp, err := overlord.Inventory(ctx, r)
	if err != nil {
		return []string{unknownAge}
	}

	d.addLists(resp)
	if asked.UntilMs != 0 {
		return d.describeLists(time.UnixMilli(asked.UntilMs))
	}
	return d.describeLists(time.Now())
}

const unknownAge = "the age of the package lists is unknown"

func (d *Inventory) addLists(r *apipb.InventoryResponse) {
	d.Lists = &PackageLists{Dates: map[string]string{}, Frozen: []string{}, Undated: []string{}}
	lists := InventoryOf(inventory.Lists, r)
	for _, item := range lists.Items {
		_, err := time.Parse(time.DateOnly, item.Value)
		for _, machine := range item.Machines {
			switch _, isUnknown := d.Unknown[machine]; {
			case isUnknown:
			case item.Name == inventory.ListsFrozen:
				d.Lists.Frozen = append(d.Lists.Frozen, machine)
			case item.Name == inventory.ListsDate && err == nil:
				d.Lists.Dates[machine] = item.Value
			}
		}
	}

	for _, machine := range slices.Sorted(maps.Keys(lists.Unknown)) {
		if _, isUnknown := d.Unknown[machine]; !isUnknown {
			d.Lists.Undated = append(d.Lists.Undated, machine)
		}
	}
}

// describeLists returns the reasons why updates may be missing at a time. An empty answer always gets its lists' age.
func (d *Inventory) describeLists(at time.Time) (lines []string) {
	var oldest string
	var old []string
	for machine, date := range d.Lists.Dates {
		if isOldList(date, at) {
			old = append(old, machine)
		}
		if oldest == "" || date < oldest {
			oldest = date
		}
	}

	if len(old) > 0 {
		lines = append(lines, fmt.Sprintf("updates may be missing: the package lists of %s are over a week old, the "+
			"oldest from %s; to refresh them, call package.pending refresh=true", phrase.FoldedNames(old), oldest))
	} else if len(d.Items) == 0 && oldest != "" {
		lines = append(lines, "no updates, according to package lists from "+oldest)
	}
	if len(d.Lists.Frozen) > 0 {
		lines = append(lines, fmt.Sprintf("updates may be missing: Amazon Linux locks %s to one release; to check "+
			"the newest release, call package.pending releasever=latest", phrase.FoldedNames(d.Lists.Frozen)))
	}
	if len(d.Lists.Undated) > 0 {
		lines = append(lines, fmt.Sprintf("the age of the package lists of %s is unknown; for the reason, see the "+
			"inventory section \"lists\"",
			phrase.FoldedNames(d.Lists.Undated)))
	} else if len(d.Items)+len(lines) == 0 && !d.IsIncomplete() {
		lines = append(lines, unknownAge)
	}
	return lines
}
