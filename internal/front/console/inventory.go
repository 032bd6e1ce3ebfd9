package console

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/internal/front/document"
	"dominion/internal/machine/inventory"
	"dominion/internal/text/phrase"
	"dominion/target"
)

const itemsPerPage = 50

type inventoryPage struct {
	Query    query
	Section  string
	Sections []string
	History  bool // The page lists changes instead of items.
	Items    []inventoryRow
	Changes  []document.Change
	Gaps     []string
	Problem  string
	Pager    pager
	Command  string
}

type inventoryRow struct {
	document.InventoryItem
	Folded string
	Share  int // It is the part of the machines with this name that have this value, in thousandths.
}

// showInventory serves the pages of items and of changes.
func (c *Console) showInventory(ctx context.Context, r *request) (view, error) {
	d := &inventoryPage{Query: r.query, Sections: inventory.Sections(), History: r.URL.Path == "/changes"}
	v := view{template: "inventory", title: "Inventory", section: "inventory", every: slowPages, data: d}
	l, err := r.listMachines(ctx)
	if err != nil {
		return v, err
	}
	ask, words, err := d.readForm(l.Tree != nil)
	if d.Command = c.commandLine(words...); err != nil {
		d.Problem = "Enter a date such as 2027-01-05."
		return v, nil //nolint:nilerr // The page shows it.
	}
	send := c.conn.Inventory.Inventory
	if d.History {
		v.title, send = "Changes", c.conn.Inventory.Changes
	}
	if resp, err := send(ctx, ask); err != nil {
		d.Problem = describeError(err)
	} else {
		v.rests = true
		d.takeResponse(resp)
		if inventory.DependsOnLists(d.Section) && !d.History {
			doc := document.FoldedInventoryOf(d.Section, resp)
			d.Gaps = append(doc.AskLists(ctx, c.conn.Inventory, ask), d.Gaps...)
		}
	}
	return v, nil
}

// readForm returns the page's request, and the words of the command that does the same.
func (d *inventoryPage) readForm(tree bool) (_ *apipb.InventoryRequest, words []string, err error) {
	ask := &apipb.InventoryRequest{
		Machines: &apipb.ResolveRequest{Target: cmp.Or(strings.TrimSpace(d.Query.Get("target")), "*"), Delegate: tree},
		Pattern:  strings.TrimSpace(d.Query.Get("q")), Outside: d.History && d.Query.Has("outside"),
		Grouped: true,
	}
	words, d.Section = []string{"changes", ask.Machines.Target}, d.Query.Get("section")
	if !d.History {
		words[0], d.Section = "inventory", cmp.Or(d.Section, inventory.Packages)
	}
	if d.Section != "" {
		ask.Sections = []string{d.Section}
	}
	if ask.Pattern != "" && !strings.ContainsAny(ask.Pattern, "*?,") {
		ask.Pattern = "*" + ask.Pattern + "*"
	}
	if ask.Pattern != "" {
		words = append(words, d.Section, ask.Pattern)
	} else {
		words = append(words, ask.Sections...)
	}
	if text := d.Query.Get("day"); text != "" && !d.History {
		var day time.Time
		day, err = time.Parse(time.DateOnly, text)
		ask.UntilMs, words = day.UnixMilli(), append(words, "--as-of", text+" UTC")
	}
	if ask.Outside {
		words = append(words, "--outside")
	}
	if tree {
		words = append(words, "--delegate")
	}
	return ask, words, err
}

func (d *inventoryPage) takeResponse(r *apipb.InventoryResponse) {
	if d.History {
		doc := document.ChangesOf(r)
		if d.Gaps = doc.Describe(); doc.More {
			d.Gaps = slices.Insert(d.Gaps, 0, phrase.CutList(len(doc.Changes), "change", seeAllAdvice))
		}
		slices.Reverse(doc.Changes)
		d.Changes, d.Pager = cutPage(d.Query, doc.Changes, itemsPerPage)
		return
	}
	doc := document.FoldedInventoryOf(d.Section, r)
	d.Gaps = doc.Describe()
	var shown []document.InventoryItem
	shown, d.Pager = cutPage(d.Query, doc.Items, itemsPerPage)

	holders := make(map[string]int)
	for _, item := range shown {
		holders[item.Name] = 0
	}
	for _, item := range doc.Items {
		if _, isShown := holders[item.Name]; isShown {
			holders[item.Name] += len(item.ListMachines())
		}
	}
	for _, item := range shown {
		item.Machines = item.ListMachines()
		share := 1000 * len(item.Machines) / max(holders[item.Name], 1)
		d.Items = append(d.Items, inventoryRow{item, target.Fold(item.Machines), share})
	}
}
