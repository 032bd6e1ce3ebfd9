package console

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/front/document"
	"dominion/internal/front/machinelist"
	"dominion/internal/front/ui"
	"dominion/internal/modules/facts"
)

// maxFactLines limits one fact, such as the table of interfaces on a host of containers.
const maxFactLines = 40

type machinePage struct {
	machinelist.Machine
	Twins    []machinelist.Machine // These are all machines of its name, if there are several.
	Details  []factGroup
	Metrics  *metrics
	Timeline []moment
	Gaps     []string // They say which changes the timeline may lack.
	Lack     error
	Tree     bool

	Health    health
	Schedules []machineSchedule
	// SchedulesDoubt says why Schedules may be incomplete.
	SchedulesDoubt error
	// Nodes has the node of the machine's name, if there is one.
	Nodes []*apipb.Node
}

type factGroup struct {
	Title string
	Facts []fact
}

type fact struct {
	Name, Text string
	Time       *time.Time
	Block      bool // The text has several lines.
}

func (c *Console) showMachine(ctx context.Context, r *request) (view, error) {
	name := strings.ToLower(r.PathValue("name"))
	v := view{template: "machine", title: name, section: "machines", every: slowPages, isLive: true}
	l, err := r.listMachines(ctx)
	if err != nil {
		return v, err
	}
	found, err := c.completeRows(ctx, l, l.find(name), true)
	if err != nil {
		return v, err
	}
	if len(found) == 0 && name == r.pulse.status.GetName() { // The overlord's own events lead here.
		return c.showOverview(ctx, r)
	} else if len(found) == 0 {
		return v, call.Errorf(call.NotFound, "no machine is named %q", name)
	}
	at := slices.IndexFunc(found, func(m machinelist.Machine) bool { return m.Via == r.query.Get("via") })
	d := machinePage{Machine: found[max(at, 0)], Tree: l.Tree != nil}
	if len(found) > 1 {
		d.Twins = found
	}
	d.Details = groupFacts(d.Machine)
	h := c.readHealth(ctx, r, d.Machine)
	d.Health = h.judge(d.Machine, r.pulse)
	d.Schedules, d.SchedulesDoubt = h.listSchedules()
	d.Nodes, _ = h.nodes.load() // Without a reply the page claims nothing about a node.
	if d.Connected {
		d.Metrics = c.sampleMetrics(r, l, name)
	}
	d.Timeline, d.Gaps, d.Lack = c.readTimeline(ctx, name, d.Via != "", r.live)
	v.data = d
	return v, nil
}

// readHealth returns the reader of a machine's health. Only the updates of a visible page start it, and they wait a
// moment for its first replies. So loading a page asks nothing of the machine.
func (c *Console) readHealth(ctx context.Context, r *request, m machinelist.Machine) *healthReader {
	h := &healthReader{
		conn: c.conn, name: m.Name, isBelow: m.Via != "", hasNodes: r.pulse.status.GetNodes().GetAll() > 0,
		asked: make(chan struct{}),
	}
	if !r.live {
		return h
	}

	h, _ = c.healths.look(c, m.Via+"/"+m.Name, h) // With too many readers, the checks stay pending until one expires.
	awaitForATick(ctx, h.asked)
	return h
}

// awaitForATick waits until done is closed, but delays an update by at most one tick.
func awaitForATick(ctx context.Context, done <-chan struct{}) {
	select {
	case <-done:
	case <-time.After(tick):
	case <-ctx.Done():
	}
}

// groupFacts returns the facts that this program knows, in groups. It leaves out those that repeat another value.
func groupFacts(m machinelist.Machine) (groups []factGroup) {
	var values map[string]json.RawMessage
	if json.Unmarshal(ui.WithShortSizes(m.Facts), &values) != nil {
		return nil
	}

	groups = []factGroup{{Title: "System"}, {Title: "Hardware"}, {Title: "Network"}, {Title: "Custom facts"}}
	for _, field := range facts.Schema() {
		name := strings.TrimSuffix(field.Name, "_bytes")
		f, group := newFact(name, field.Type, values[name]), &groups[0]
		isRepeated := false
		switch name {
		case "hostname":
			isRepeated = f.Text == m.Name
		case "agent_version":
			isRepeated = f.Text == m.Version
		case "memory_gb":
			isRepeated = true
		case "cpu", "memory", "swap", "disks":
			group = &groups[1]
		case "addresses":
			isRepeated, group = values["interfaces"] != nil, &groups[2]
		case "interfaces":
			group = &groups[2]
		case "site":
			group = &groups[3]
		}
		if f.Text != "" && !isRepeated {
			group.Facts = append(group.Facts, f)
		}
	}
	return slices.DeleteFunc(groups, func(g factGroup) bool { return len(g.Facts) == 0 })
}

func newFact(name, kind string, value []byte) fact {
	lines := ui.ResultLines(value)
	if len(lines) > maxFactLines {
		lines = append(lines[:maxFactLines], fmt.Sprintf("… and %d more lines", len(lines)-maxFactLines))
	}

	f := fact{Name: strings.ReplaceAll(name, "_", " "), Text: strings.Join(lines, "\n"), Block: len(lines) > 1}
	if t, err := time.Parse(time.RFC3339, f.Text); err == nil && kind == "time" {
		f.Time = document.Time(t)
	}
	return f
}
