package console

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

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
	Details  []fact
	Metrics  *metrics
	Timeline []moment
	Gaps     []string // They say which changes the timeline may lack.
	Lack     error
	Tree     bool
}

type fact struct {
	Name, Text string
	Time       *time.Time
	Block      bool // The text has several lines.
}

func (c *Console) showMachine(ctx context.Context, r *request) (view, error) {
	name := strings.ToLower(r.PathValue("name"))
	v := view{template: "machine", title: name, section: "machines", every: slowPages}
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
	d.Details = listFacts(d.Facts)
	if d.Connected {
		d.Metrics = c.sampleMetrics(r, l, name)
	}
	d.Timeline, d.Gaps, d.Lack = c.readTimeline(ctx, name, d.Via != "")
	v.data = d
	return v, nil
}

// listFacts returns the facts that this program knows, in the order of their schema.
func listFacts(doc []byte) (list []fact) {
	var values map[string]json.RawMessage
	if json.Unmarshal(ui.WithShortSizes(doc), &values) != nil {
		return nil
	}
	for _, field := range facts.Schema() {
		name := strings.TrimSuffix(field.Name, "_bytes")
		lines := ui.ResultLines(values[name])
		if len(lines) > maxFactLines {
			lines = append(lines[:maxFactLines], fmt.Sprintf("… and %d more lines", len(lines)-maxFactLines))
		}
		f := fact{Name: strings.ReplaceAll(name, "_", " "), Text: strings.Join(lines, "\n"), Block: len(lines) > 1}
		if t, err := time.Parse(time.RFC3339, f.Text); err == nil && field.Type == "time" {
			f.Time = document.Time(t)
		}
		if f.Text != "" {
			list = append(list, f)
		}
	}
	return list
}
