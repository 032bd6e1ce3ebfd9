package assistant

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/front/document"
	"dominion/internal/machine/inventory"
	"dominion/target"
)

const historyHelp = `Shows the inventory that agents report every 10 minutes, now or at a past time: each value with the
machines that have it. With changes, it lists what has changed, the newest first, and during which job. It also covers
offline machines. Machines listed under "unknown" have not reported, so their inventory is not known.`

type historyArguments struct {
	Selection
	Section string `json:"section,omitempty" jsonschema:"packages, sources, unfinished, updates, security, lists, reboot, kernel, services, ports, users, keys or files; default: packages, and for changes the usual ones"`
	Pattern string `json:"pattern,omitempty" jsonschema:"only entries with these names, such as openssl*,libssl*"`
	Changes bool   `json:"changes,omitempty" jsonschema:"list changes in place of the inventory"`
	Since   string `json:"since,omitempty" jsonschema:"only changes since this time: an age such as 2h or 7d, or an RFC 3339 time"`
	Until   string `json:"until,omitempty" jsonschema:"the time of the inventory, or the end of the changes; default: now"`
	Offset  int    `json:"offset,omitempty" jsonschema:"the next_offset of the previous page"`
}

type historyAnswer struct {
	Machines int       `json:"machines"`
	Unknown  *nameList `json:"unknown,omitempty"`
	Notes    []string  `json:"notes,omitempty"`
	page
}

type inventoryRow struct {
	Name  string `json:"name"`
	Value string `json:"value"`
	nameList
}

func readHistory(ctx context.Context, c *session, in historyArguments) (any, error) {
	ask, err := buildInventoryRequest(in)
	if err != nil {
		return nil, err
	}
	found, err := c.resolve(ctx, in.Selection)
	if err != nil {
		return nil, err
	}

	// The machines that the condition cannot evaluate stay, so that the answer names them as unknown.
	names := slices.Concat(found.Names, found.Unjudged)
	ask.Machines = &apipb.ResolveRequest{
		Target: in.Target, Narrow: true, Among: target.Fold(names), Where: in.Where, Delegate: c.access.hasSubs,
	}
	answer := &historyAnswer{Machines: len(names)}
	if in.Changes {
		return answer, c.fillChanges(ctx, answer, ask, in.Offset)
	}
	return answer, c.fillInventory(ctx, answer, ask, in.Offset)
}

func buildInventoryRequest(in historyArguments) (*apipb.InventoryRequest, error) {
	ask := &apipb.InventoryRequest{Pattern: in.Pattern, Limit: document.MaxChanges}
	if in.Since != "" && !in.Changes {
		return nil, call.Errorf(call.Invalid, "\"since\" requires \"changes\": true; for a past inventory, use "+
			"\"until\"")
	}
	if in.Section != "" || !in.Changes {
		ask.Sections = []string{cmp.Or(in.Section, inventory.Packages)}
	}
	if err := inventory.CheckSections(ask.Sections...); err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}

	var badSince, badUntil error
	ask.SinceMs, badSince = parsePastTime("since", in.Since)
	ask.UntilMs, badUntil = parsePastTime("until", in.Until)
	if err := cmp.Or(badSince, badUntil); err != nil {
		return nil, err
	}
	if ask.SinceMs > cmp.Or(ask.UntilMs, time.Now().UnixMilli()) {
		return nil, call.Errorf(call.Invalid, "\"since\" must be before \"until\", which is now by default")
	}
	return ask, nil
}

func (c *session) fillInventory(
	ctx context.Context, answer *historyAnswer, ask *apipb.InventoryRequest, offset int,
) error {
	ask.Grouped = true
	resp, err := c.conn.Inventory.Inventory(ctx, ask)
	if err != nil {
		return err
	}

	doc := document.FoldedInventoryOf(ask.Sections[0], resp)
	for _, doubt := range doc.AskLists(ctx, c.conn.Inventory, ask) {
		c.Tell("%s", doubt)
	}
	c.addGaps(answer, doc.InventoryGaps)
	return answer.fill(answer, offset, len(doc.Items), func(i int) any {
		return inventoryRow{doc.Items[i].Name, doc.Items[i].Value, foldNames(doc.Items[i].ListMachines())}
	})
}

func (c *session) fillChanges(
	ctx context.Context, answer *historyAnswer, ask *apipb.InventoryRequest, offset int,
) error {
	resp, err := c.conn.Inventory.Changes(ctx, ask)
	if err != nil {
		return err
	}

	doc := document.ChangesOf(resp)
	if doc.More {
		c.Tell("only the newest %d changes are counted; for older ones, use \"until\"", document.MaxChanges)
	}
	c.addGaps(answer, doc.InventoryGaps)
	slices.Reverse(doc.Changes)
	return answer.fill(answer, offset, len(doc.Changes), func(i int) any { return doc.Changes[i] })
}

func (c *session) addGaps(answer *historyAnswer, gaps document.InventoryGaps) {
	if len(gaps.Unknown) > 0 {
		answer.Unknown = new(foldNames(slices.Collect(maps.Keys(gaps.Unknown))))
	}
	for _, line := range slices.Backward(gaps.Describe()) { // The many reasons for unknown machines come first there.
		c.Tell("%s", line)
	}
	answer.Notes = c.listNotes()
}
