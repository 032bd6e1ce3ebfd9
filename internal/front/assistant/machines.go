package assistant

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/front/machinelist"
	"dominion/internal/front/order"
	"dominion/internal/text/phrase"
	"dominion/target"
)

// Selection has the arguments that choose machines. It is exported because JSON schemas skip other embedded structs.
type Selection struct {
	Target string `json:"target" jsonschema:"the machines, such as web1, web*,db[1-3], @group, or * for all"`
	Where  string `json:"where,omitempty" jsonschema:"a CEL condition that narrows the target, such as facts.os == 'debian' or pkg('openssl') < version('3.0.15-1')"`
}

// resolve finds the machines at every level of the tree.
func (c *session) resolve(ctx context.Context, s Selection) (client.Resolved, error) {
	options := client.Options{Where: s.Where}
	options.SetDelegate(c.access.hasSubs)
	chosen, err := c.conn.Target(s.Target, options)
	if err != nil {
		return client.Resolved{}, s.adviseOnSyntax(err)
	}

	resolve := chosen.Resolve
	if options.Delegate {
		resolve = chosen.ResolveTree
	}
	found, err := resolve(ctx)
	if err != nil {
		return found, s.adviseOnSyntax(err)
	}
	c.newSender().TellMissed(found, &options)
	return found, refuseUnknown(found)
}

func (s Selection) adviseOnSyntax(err error) error {
	if s.Where == "" || call.CodeOf(err) != call.Invalid {
		return err
	}
	return advise(err, "Correct the arguments. Conditions look like these:\n"+conditionExamples)
}

// refuseUnknown keeps a mistyped name from passing for a machine that has nothing to report.
func refuseUnknown(found client.Resolved) error {
	missing := order.ListMissing(found)
	if len(missing) == 0 {
		return nil
	}
	return call.Errorf(call.NoMatch, "no machine is named %s", phrase.FoldedNames(missing))
}

const machinesHelp = `Lists machines with their state, facts and labels, or their open events (alerts). It uses what the
overlord has stored, so it also covers offline machines, and contacts no machine. The response counts all matching
machines by state, and lists them in pages.`

type machinesArguments struct {
	Selection
	Fields []string `json:"fields,omitempty" jsonschema:"the columns, such as groups, labels.rack, last_seen, address, facts.kernel, facts.memory_gb, facts.cpu.count or facts.site.NAME; default: state, facts.os, facts.version, groups, labels, note"`
	Events bool     `json:"events,omitempty" jsonschema:"list the open events, the most severe first, in place of the machines"`
	Offset int      `json:"offset,omitempty" jsonschema:"the next_offset of the previous page"`
}

type machinesAnswer struct {
	States     map[string]nameList `json:"states"`
	OpenEvents int                 `json:"open_events"`
	Notes      []string            `json:"notes,omitempty"`
	page
}

func listMachines(ctx context.Context, c *session, in machinesArguments) (any, error) {
	if len(in.Fields) == 0 {
		in.Fields = strings.Fields("state facts.os facts.version groups labels note")
	}
	columns, err := chooseColumns(in.Fields)
	if err != nil {
		return nil, err
	}
	found, err := c.resolve(ctx, in.Selection)
	if call.CodeOf(err) == call.NoMatch && in.Where != "" && found.Unknown == nil {
		return nil, advise(err, "If you were searching, this is the result. Otherwise check the target and the condition.")
	} else if err != nil {
		return nil, err
	}

	names := slices.Concat(found.Names, order.ListUndecided(found)) // Those are listed as unreachable.
	machines, err := c.describeMachines(ctx, in, names)
	if err != nil {
		return nil, err
	}
	events, err := c.listOpenEvents(ctx, in.Selection, names)
	if err != nil {
		return nil, err
	}

	if c.access.lacksFacts {
		c.Tell("%s", noFacts)
	}
	answer := &machinesAnswer{States: countStates(machines), OpenEvents: len(events), Notes: c.listNotes()}
	if in.Events {
		return answer, answer.fill(answer, in.Offset, len(events), func(i int) any { return buildEventRow(events[i]) })
	}
	return answer, answer.fill(answer, in.Offset, len(machines), func(i int) any {
		return buildMachineRow(&machines[i], columns)
	})
}

func chooseColumns(names []string) (columns []machinelist.Field, _ error) {
	for _, name := range names {
		field, err := machinelist.FieldOf(name)
		if err != nil {
			return nil, call.Errorf(call.Invalid, "fields: %v", err)
		}
		columns = append(columns, field)
	}
	return columns, nil
}

func (c *session) describeMachines(
	ctx context.Context, in machinesArguments, names []string,
) ([]machinelist.Machine, error) {
	isFact := func(field string) bool { return strings.HasPrefix(field, "facts.") }
	ask := &apipb.MinionsRequest{
		Target: in.Target, Narrow: true, Among: target.Fold(names), Facts: slices.ContainsFunc(in.Fields, isFact),
	}
	resp, err := c.conn.Tree.Minions(ctx, &apipb.TreeMinionsRequest{
		Minions: ask, Groups: slices.Contains(in.Fields, "groups"),
	})
	if err != nil {
		return nil, err
	}

	for _, sub := range resp.GetSummary().GetOverlords() {
		if sub.GetProblem() != "" {
			c.Tell("no response from the sub-overlord %s: machines may be missing", sub.GetPath())
		}
	}
	return machinelist.OfTree(resp), nil
}

func describeState(m *machinelist.Machine) string {
	return strings.Replace(m.State(), "lost", "offline", 1)
}

func countStates(machines []machinelist.Machine) map[string]nameList {
	names := make(map[string][]string)
	for i := range machines {
		state := describeState(&machines[i])
		names[state] = append(names[state], machines[i].Name)
	}

	states := make(map[string]nameList)
	for state, all := range names {
		states[state] = foldNames(all)
	}
	return states
}

// buildMachineRow leaves out empty values.
func buildMachineRow(m *machinelist.Machine, columns []machinelist.Field) map[string]any {
	row := map[string]any{"name": m.Name}
	for _, column := range columns {
		if value := column.Value(m); machinelist.Cell(value) != "" {
			row[column.Name] = value
		}
	}
	if row["state"] != nil {
		row["state"] = describeState(m)
	}
	return row
}

// listOpenEvents returns the most severe events first. For the whole fleet, they include the overlord's own.
func (c *session) listOpenEvents(ctx context.Context, s Selection, names []string) (events []document.Event, _ error) {
	ask := &apipb.EventsRequest{Open: true}
	if s != (Selection{Target: "*"}) {
		ask.Target = target.Fold(names)
	}
	stream, err := c.conn.Events.Events(ctx, ask)
	if err != nil {
		return nil, err
	}
	defer stream.Close() //nolint:errcheck // It is read to its end.

	for stream.Receive() {
		for _, e := range stream.Msg().GetEvents() {
			events = append(events, document.EventOf(e))
		}
	}
	slices.SortStableFunc(events, func(a, b document.Event) int { return cmp.Compare(b.Level, a.Level) })
	return events, stream.Err()
}

type eventRow struct {
	nameList
	Name  string     `json:"name"`
	Level string     `json:"level"`
	Since *time.Time `json:"since,omitempty"`
	Text  string     `json:"text"`
	Value string     `json:"value,omitempty"`
}

func buildEventRow(e document.Event) eventRow {
	names, err := target.Unfold(e.Machines)
	if err != nil || len(names) == 0 {
		names = []string{e.Machine}
	}
	return eventRow{foldNames(names), e.Name, e.Level.String(), e.Since, e.Text, e.Value}
}
