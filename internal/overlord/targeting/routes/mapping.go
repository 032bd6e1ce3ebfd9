package routes

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/delegation"
	"dominion/internal/overlord/shared/subquery"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/target"
)

const (
	// mapPageBytes is the approximate size of a page of session.map. A page fits in one frame, and a
	// parent can request many at once without exhausting memory.
	mapPageBytes = 240 << 10
	// maxWhy bounds the reported reason for a lost session, in bytes.
	maxWhy = 200
	// pageStep is how many machines are read at a time while a page fills, so that few are read in vain.
	pageStep = 1000
	// probeWaits bounds the probe of a sub-overlord that is sending, in timeouts of the build.
	probeWaits = 4
	// pendingWait is well below summaryWait, so that a slow store does not make its overlord look silent.
	pendingWait = 300 * time.Millisecond
)

// MapBelow answers session.map with a page of local machines, or relays the request along its path.
func (rt *Router) MapBelow(ctx context.Context, args []byte) (session.MapResult, error) {
	var in session.MapArgs
	if err := json.Unmarshal(args, &in); err != nil {
		return session.MapResult{}, call.Errorf(call.Invalid, "arguments: %v", err)
	}
	if subquery.CheckDepth(len(in.Path)) != nil {
		return session.MapResult{}, call.Errorf(call.Invalid, "the path has %d overlords; the limit is %d",
			len(in.Path), call.MaxHops)
	}
	if len(in.After) > call.MaxName {
		return session.MapResult{}, call.Errorf(call.Invalid, "the machine name at which the page starts is too "+
			"long: %d bytes", len(in.After))
	}
	if len(in.Names) > maxAskedNames {
		return session.MapResult{}, call.Errorf(call.Invalid, "the list of machine names is too long: %d bytes",
			len(in.Names))
	}
	if len(in.Path) == 0 {
		return rt.mapPage(ctx, in)
	}
	return subquery.Relay(ctx, in.Path[0], in, rt.mapFrom)
}

// mapPage returns a page of this overlord's machines, starting after in.After, or their census.
func (rt *Router) mapPage(ctx context.Context, in session.MapArgs) (out session.MapResult, err error) {
	allowed := rt.limitMapInHold(in)
	// Without the store, names and states are still better than a branch that looks unreachable.
	if out, err = rt.describeOwn(ctx, allowed); err != nil && allowed.Details {
		allowed.Details = false
		out, err = rt.describeOwn(ctx, allowed)
	}
	if err != nil || in.After != "" || in.Names != "" {
		return out, err
	}

	if in.Pending {
		out.Pending = rt.countPending(ctx)
	}
	if in.Details {
		out.Problems = rt.reportProblems(ctx)
	}
	if out.Detailed && in.Groups {
		if out.Groups, err = rt.foldedGroups(ctx); err != nil {
			return session.MapResult{}, err
		}
	}
	return out, nil
}

// countPending returns the number of requests for a certificate, or nil if the store does not answer at once.
func (rt *Router) countPending(ctx context.Context) *uint32 {
	if rt.Storage.DB.Away() > 0 {
		return nil
	}
	ctx, stop := context.WithTimeout(ctx, pendingWait)
	defer stop()

	// The rejected requests count too, because cert pending lists them, and names a site by this number.
	requests, err := rt.Storage.DB.Pendings(ctx)
	if err != nil {
		return nil
	}
	return new(uint32(len(requests)))
}

// describeOwn returns the machines of a page.
func (rt *Router) describeOwn(ctx context.Context, in session.MapArgs) (session.MapResult, error) {
	if in.Census && in.After == "" && in.Names == "" {
		if page, fits, err := rt.censusPage(ctx, in); fits || err != nil {
			return page, err
		}
	}

	names := rt.Fleet.Names()
	if in.Names != "" {
		var err error
		if names, err = target.Unfold(in.Names); err != nil {
			return session.MapResult{}, call.Errorf(call.Invalid, "names: %v", err)
		}
	}
	from, found := slices.BinarySearch(names, strings.ToLower(in.After))
	if found {
		from++
	}
	return rt.fillPage(ctx, names[from:], in)
}

// fillPage describes the first of some sorted names, as many as fit into a page.
func (rt *Router) fillPage(ctx context.Context, names []string, in session.MapArgs) (session.MapResult, error) {
	out, room := session.MapResult{Machines: []session.MapMachine{}, Detailed: in.Details}, mapPageBytes
	if in.Details {
		room = detailPageBytes
	}

	for some := range slices.Chunk(names, pageStep) {
		machines, err := rt.describeAsAsked(ctx, some, in)
		if err != nil {
			return session.MapResult{}, err
		}
		for _, m := range machines {
			room -= machineSize(&m)
			if out.More = room < 0 && len(out.Machines) > 0 || len(out.Machines) == session.MaxMapPage; out.More {
				return out, nil
			}
			out.Machines = append(out.Machines, m)
		}
	}
	return out, nil
}

// machineSize estimates the encoded size of a machine.
func machineSize(m *session.MapMachine) int {
	return len(m.Name) + len(m.Fingerprint) + len(m.Problem) + 90 + detailSize(m.Detail)
}

// describe returns the state of the named machines, in the same order, without any that were just removed.
func (rt *Router) describe(ctx context.Context, names []string) ([]session.MapMachine, error) {
	out := make([]session.MapMachine, 0, len(names))
	away := false
	for _, name := range names {
		st, ok := rt.Fleet.State(name)
		if !ok {
			continue
		}
		m := session.MapMachine{Name: name, Overlord: st.Sub, Alive: st.Session != nil}
		m.Ephemeral = rt.Storage.Ephemeral.Has(name)
		if m.Alive {
			m.Fingerprint = pki.FingerprintOf(st.Session.PeerCert())
		} else {
			m.Problem, away = truncate.Bytes(st.Reason, maxWhy), true
		}
		out = append(out, m)
	}
	if !away {
		return out, nil
	}
	certs, err := rt.Storage.Members(ctx)
	if err != nil {
		return nil, err
	}
	for i := range out {
		if m := &out[i]; !m.Alive {
			m.Fingerprint = certs[m.Name].Fingerprint
		}
	}
	return out, nil
}

// mapFrom sends session.map to the first sub-overlord of a path.
func (rt *Router) mapFrom(ctx context.Context, in session.MapArgs) (session.MapResult, error) {
	hop := in.Path[0]
	in.Path = in.Path[1:]
	b, err := subquery.AskHop(ctx, rt.Core, hop, session.MethodMap, in)
	if err != nil {
		return session.MapResult{}, err
	}
	return decodePage(b, hop)
}

// decodePage decodes an answer to session.map. Package delegation validates the machines in it.
func decodePage(b []byte, hop string) (session.MapResult, error) {
	var out session.MapResult
	if err := json.Unmarshal(b, &out); err != nil {
		return out, call.Errorf(call.Invalid, "the response from %s is malformed: %v", hop, err)
	}
	if len(out.Machines) > session.MaxMapPage || out.More && len(out.Machines) == 0 {
		return out, call.Errorf(call.Invalid, "the response from %s is malformed: a page has %d machines",
			hop, len(out.Machines))
	}
	return out, nil
}

// probePages asks an overlord for its machines, and shows each page to observe.
func (rt *Router) probePages(
	ctx context.Context, path delegation.Path, observe func([]session.MapMachine),
) (delegation.Answer, error) {
	if len(path) == 0 {
		machines, err := rt.describe(ctx, rt.Fleet.Names())
		observe(machines)
		return delegation.Answer{Machines: machinesOf(nil, machines)}, err
	}
	if err := subquery.CheckDepth(len(path)); err != nil {
		return delegation.Answer{}, err
	}
	return allPages(func(after string) (session.MapResult, error) {
		page, err := rt.mapFrom(ctx, session.MapArgs{Path: path, After: after})
		observe(page.Machines)
		return page, err
	})
}

// limitProbeSilence makes a probe fail once its overlord has sent nothing for wait.
func limitProbeSilence(probe delegation.Probe, wait time.Duration) delegation.Probe {
	return func(ctx context.Context, path delegation.Path) (delegation.Answer, error) {
		ctx, stop := subquery.LimitSilence(ctx, wait, fmt.Errorf("no answer within %s", wait))
		defer stop()

		answer, err := probe(ctx, path)
		if err != nil && ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return answer, err
	}
}

// allPages joins the pages of an answer. The names must ascend, or a hop could send pages forever.
func allPages(ask func(after string) (session.MapResult, error)) (delegation.Answer, error) {
	var out delegation.Answer
	for after := ""; ; {
		page, err := ask(after)
		if err != nil {
			return delegation.Answer{}, err
		}
		for _, m := range page.Machines {
			if m.Name <= after {
				return delegation.Answer{}, call.Errorf(call.Invalid, "its response is malformed: %.80q is out of "+
					"order after %.80q", m.Name, after)
			}
			after = m.Name
		}
		out.Machines = machinesOf(out.Machines, page.Machines)
		if !page.More {
			return out, nil
		}
		if len(out.Machines) > delegation.MaxNodes {
			return delegation.Answer{}, call.Errorf(call.TooMany, "its response lists more than %d machines",
				delegation.MaxNodes)
		}
	}
}

func machinesOf(to []delegation.Machine, page []session.MapMachine) []delegation.Machine {
	to = slices.Grow(to, len(page))
	for _, m := range page {
		to = append(to, delegation.Machine{Name: m.Name, Fingerprint: m.Fingerprint, Alive: m.Alive, Overlord: m.Overlord, Problem: m.Problem})
	}
	return to
}
