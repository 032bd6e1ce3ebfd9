package routes

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/machine/probe"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/overlord/shared/subquery"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/session"
	"dominion/target"
)

const (
	probeTime  = 15 * time.Second // One attempt takes at most so long, with its ping.
	probeWidth = 500              // So many machines are asked for their services at once.
)

// ProbeMachines returns a report for each machine that a branch leads to. If a machine has several routes, an answer on
// one is enough.
func (rt *Router) ProbeMachines(ctx context.Context, reach *fleetpb.Branch) map[string]probe.Report {
	ctx, stop := context.WithTimeoutCause(ctx, probeTime, call.Errorf(call.NoAnswer, "no answer within %s", probeTime))
	defer stop()

	var mu sync.Mutex
	reports := make(map[string]probe.Report)
	var asking sync.WaitGroup
	for _, in := range planProbes(reach, nil) {
		asking.Go(func() {
			found := rt.probeAt(ctx, in)
			mu.Lock()
			defer mu.Unlock()
			for i, name := range in.Names {
				if !reports[name].HasAnswered() || found[i].Outcome == probe.Checked {
					reports[name] = found[i]
				}
			}
		})
	}
	asking.Wait()
	return reports
}

// planProbes returns the questions for the overlord at a path, and for those below it.
func planProbes(b *fleetpb.Branch, path []string) (out []session.PingsArgs) {
	names, _ := target.Unfold(b.GetMachines()) // The caller has checked the branch.
	size := session.MaxProbes
	if len(path) == 0 {
		size = call.MaxMachines
	}

	timeout := uint64(sessiontable.DefaultPing.Milliseconds())
	for some := range slices.Chunk(names, size) {
		out = append(out, session.PingsArgs{Path: path, Names: some, TimeoutMs: timeout, Probe: true})
	}
	for _, sub := range b.GetBelow() {
		out = append(out, planProbes(sub, append(slices.Clone(path), sub.GetName()))...)
	}
	return out
}

// probeAt returns a report for each name, in their order.
func (rt *Router) probeAt(ctx context.Context, in session.PingsArgs) []probe.Report {
	ask, overlord := rt.pingOwn, rt.Config.Name
	if len(in.Path) > 0 {
		ask, overlord = rt.pingsFrom, in.Path[len(in.Path)-1]
	}
	answer, err := ask(ctx, in)

	reports := make([]probe.Report, len(in.Names))
	for i := range reports {
		if err != nil {
			reports[i] = probe.NewReport(probe.Silent, "overlord/"+overlord+" is not responding: "+call.DetailOf(err))
			continue
		}
		reports[i] = readPong(answer.Pongs[i])
		if len(in.Path) > 0 {
			reports[i].SiteUptime = pingTimeout(answer.UptimeMs)
		}
	}
	return reports
}

// readPong converts what an overlord says of one machine.
func readPong(p session.Pong) probe.Report {
	switch {
	case p.Code != uint32(call.OK):
		return probe.NewReport(probe.Silent, p.Detail)
	case p.Probe == nil:
		return probe.NewReport(probe.Pinged, "its overlord did not ask for them")
	}
	return probe.Parse(p.Probe)
}

// pingOwn answers session.pings for this overlord's machines.
func (rt *Router) pingOwn(ctx context.Context, in session.PingsArgs) (out session.PingsResult, _ error) {
	// A silent machine must not cost the answers of the others.
	timeout := subquery.LimitWait(ctx, pingTimeout(in.TimeoutMs)).Truncate(time.Millisecond)
	byName := make(map[string]session.Pong, len(in.Names))
	names := slices.Compact(slices.Sorted(slices.Values(in.Names)))
	err := rt.Fleet.Ping(ctx, rt.CallID.Add(1), names, timeout, func(pongs []*apipb.Pong) error {
		for _, p := range pongs {
			byName[p.Machine] = session.Pong{Code: p.Code, Detail: truncate.Line(p.Detail, maxWhy), TookUs: p.TookUs}
		}
		return nil
	})
	if err != nil {
		return out, err
	}

	out.UptimeMs = uint64(max(time.Since(rt.Started).Milliseconds(), 1))
	for _, name := range in.Names {
		out.Pongs = append(out.Pongs, byName[name])
	}
	if in.Probe {
		rt.addServices(ctx, in.Names, out.Pongs)
	}
	return out, nil
}

// addServices completes the pongs of the machines that have answered.
func (rt *Router) addServices(ctx context.Context, names []string, pongs []session.Pong) {
	ctx, stop := context.WithTimeout(ctx, subquery.LimitWait(ctx, probeTime))
	defer stop()

	var g errgroup.Group
	g.SetLimit(probeWidth)
	for i, name := range names {
		if pongs[i].Code == uint32(call.OK) {
			g.Go(func() error {
				pongs[i] = rt.askForServices(ctx, name)
				return nil
			})
		}
	}
	_ = g.Wait() // The goroutines return no errors.
}

func (rt *Router) askForServices(ctx context.Context, name string) session.Pong {
	var answer []byte
	if err := subquery.Ask(ctx, rt.Core, name, session.MethodProbe, nil, &answer); err != nil {
		return session.Pong{Code: uint32(call.NoAnswer), Detail: truncate.Line(call.DetailOf(err), maxWhy)}
	}

	report := probe.Parse(answer)
	if report.Blocked == "" {
		report.Blocked = rt.probeEntrance(ctx, name)
	}
	encoded, _ := json.Marshal(report) // It has only numbers and strings.
	return session.Pong{Probe: encoded}
}

// probeEntrance returns Report.Blocked for the host of a site whose own machines cannot connect to it again. It asks a
// few of them, and one success is enough. For any other machine it returns "".
func (rt *Router) probeEntrance(ctx context.Context, site string) (blocked string) {
	d := rt.Directory.Last()
	if !d.Hosts.Has(site) {
		return ""
	}

	in := session.PingsArgs{Path: []string{site}, TimeoutMs: uint64(time.Second.Milliseconds()), Probe: true}
	isAtSite := func(m directory.Machine) bool { return m.Via == site }
	for _, name := range d.ListBelow(site).List() {
		if len(in.Names) < maxWitnesses && !d.Hosts.Has(name) && slices.ContainsFunc(d.Find(name), isAtSite) {
			in.Names = append(in.Names, name)
		}
	}

	for _, report := range rt.probeAt(ctx, in) {
		if report.Blocked != "" {
			blocked = "the machines of this site cannot connect to it"
		} else if report.HasAnswered() {
			return ""
		}
	}
	return blocked
}
