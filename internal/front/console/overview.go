package console

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"

	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/front/machinelist"
	"dominion/internal/front/ui"
	"dominion/target"
)

const (
	maxBlocks  = 24 // The overview shows this many groups, those with the most trouble first.
	maxRecents = 8  // It shows this many events, and as many jobs.
)

type overview struct {
	Status           document.Status
	Problems, Advice ui.Table
	Offline          []machinelist.Machine // Offline has the first machines of Status.AwayNames.
	Lack             error
	Health           healthSum
	Fleet            block
	Blocks           []block
	MoreGroups       int
	Events           []document.Event
	OpenEvents       int
	HasMoreEvents    bool
	Jobs             []client.JobInfo
	OpenJobs         int
}

func (c *Console) showOverview(ctx context.Context, r *request) (view, error) {
	p := r.pulse
	d := overview{Status: document.StatusOf(p.status), OpenEvents: len(p.events), OpenJobs: len(p.jobs)}
	d.HasMoreEvents = len(p.events) > maxOpenEvents
	d.Events = p.events[:min(len(p.events), maxRecents)]
	var (
		asking    sync.WaitGroup
		recent    []client.JobInfo
		recentErr error
	)
	asking.Go(func() { recent, recentErr = p.listRecentJobs(ctx, c.conn) })

	// The status may say why the rest cannot be had, so it is shown in any case.
	l, err := r.listMachines(ctx)
	if l != nil {
		l.countTree(&d.Status)
		d.Fleet, d.Blocks = newBlocks(l, machinesWithEvents(p.events))
		d.MoreGroups = max(0, len(d.Blocks)-maxBlocks)
		d.Blocks = d.Blocks[:len(d.Blocks)-d.MoreGroups]
		drawBlocks(d.Blocks)
		d.Health = c.readHealthSum(ctx, r, l)
	}
	d.Problems, d.Advice = ui.StatusProblems(d.Status), ui.NoticeRows(d.Status, false)
	if l != nil {
		// Without their rows, the page shows the text of the status.
		d.Offline, _ = c.completeRows(ctx, l, l.findOffline(d.Status.AwayNames), false)
	}

	asking.Wait()
	recent = slices.DeleteFunc(withoutGraphJobs(slices.Clone(recent)), func(j client.JobInfo) bool {
		return slices.ContainsFunc(p.jobs, func(open client.JobInfo) bool { return open.ID == j.ID })
	})
	d.Jobs = slices.Concat(p.jobs, recent)
	d.Jobs, d.Lack = d.Jobs[:min(len(d.Jobs), maxRecents)], cmp.Or(err, p.lack, recentErr)
	return view{
		template: "overview", title: "Overview", section: "overview", data: d, every: pulseEvery, isLive: true,
	}, nil
}

// scheduleAdvice is a notice without the command that shows its schedule.
type scheduleAdvice struct{ Text, Schedule string }

// findScheduleAdvice returns nil unless a notice ends with that command. A notice has no field for its schedule.
func findScheduleAdvice(notice string) *scheduleAdvice {
	text, name, found := strings.Cut(notice, "; see: dominion schedule show ")
	if !found || strings.Contains(name, " ") {
		return nil
	}
	return &scheduleAdvice{Text: text, Schedule: name}
}

// findOffline returns the first few machines of a folded list that are not connected.
func (l *machineList) findOffline(folded string) (found []machinelist.Machine) {
	names, _ := target.Unfold(folded) // Without names, the page shows the text of the status.
	for i := range l.Machines {
		if m := &l.Machines[i]; len(found) < maxRecents && !m.Connected && slices.Contains(names, m.Name) {
			found = append(found, *m)
		}
	}
	return found
}

// countTree makes a status cover the whole tree, as status --delegate does.
func (l *machineList) countTree(d *document.Status) {
	if t := l.counted; l.Tree != nil {
		d.Tree, d.Away, d.AwayNames, d.Cloned, d.Refusals = t.Tree, t.Away, t.AwayNames, t.Cloned, t.Refusals
		d.ReplaceMapNotices(l.Tree.GetSummary())
	}
}

// newBlocks returns the counts of the whole fleet, and a block for each group and for the machines without one.
func newBlocks(l *machineList, hasEvent map[string]bool) (all block, blocks []block) {
	at := make(map[string]int)
	for i := range l.Machines {
		m := &l.Machines[i]
		all.add(m, hasEvent[m.Name])
		groups := m.Groups
		if len(groups) == 0 {
			groups = []string{""}
		}
		for _, g := range groups {
			if _, ok := at[g]; !ok {
				at[g], blocks = len(blocks), append(blocks, block{Group: g})
			}
			blocks[at[g]].add(m, hasEvent[m.Name])
		}
	}
	slices.SortFunc(blocks, func(a, b block) int {
		if len(blocks) > maxBlocks && a.All-a.Connected != b.All-b.Connected {
			return (b.All - b.Connected) - (a.All - a.Connected)
		}
		return cmp.Or(ui.CompareBool(a.Group == "", b.Group == ""), strings.Compare(a.Group, b.Group))
	})
	return all, blocks
}
