package routes

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/delegation"
	"dominion/internal/overlord/fleet"
	"dominion/internal/session"
	"dominion/internal/truncate"
)

// NewPingingProbe returns a Probe for which only a machine that answers a ping is alive, because a session outlasts a
// power cut. If an overlord cannot ping, its sessions count, and warn gets the reason. warn is called concurrently.
func (rt *Router) NewPingingProbe(warn func(text string)) delegation.Probe {
	return func(ctx context.Context, path delegation.Path) (delegation.Answer, error) {
		answer, err := rt.Probe(ctx, path)
		if err != nil {
			return answer, err
		}

		var names []string
		for _, m := range answer.Machines {
			if m.Alive && !m.Overlord { // A sub-overlord gets a probe, with the whole timeout.
				names = append(names, m.Name)
			}
		}
		silent, err := rt.findSilent(ctx, path, names)
		if err != nil && len(path) == 0 {
			return answer, err
		}
		if err != nil {
			why := truncate.Line(err.Error(), maxWhy)
			if call.CodeOf(err) == call.NotFound {
				why = "it or an overlord above it is older than 0.3.0"
			}
			warn(fmt.Sprintf("%s did not ping its machines, so those with a session stay in the map: %s", path, why))
		}

		for i := range answer.Machines {
			if m := &answer.Machines[i]; silent[m.Name] {
				m.Alive, m.Problem = false, "no answer to a ping"
			}
		}
		return answer, nil
	}
}

// findSilent has the overlord at a path ping its own machines, and returns the set of those that did not answer.
func (rt *Router) findSilent(ctx context.Context, path delegation.Path, names []string) (map[string]bool, error) {
	timeout := fleet.DefaultPing
	if end, ok := ctx.Deadline(); ok { // The answers need time to return.
		timeout = min(timeout, time.Until(end)/2)
	}
	silent := make(map[string]bool)
	if len(path) == 0 {
		return silent, rt.Fleet.Ping(ctx, rt.CallID.Add(1), names, timeout, func(pongs []*apipb.Pong) error {
			for _, p := range pongs {
				silent[p.Machine] = p.Code != uint32(call.OK)
			}
			return nil
		})
	}

	var (
		requests errgroup.Group
		mu       sync.Mutex // mu guards silent.
	)
	for some := range slices.Chunk(names, session.MaxPings) {
		requests.Go(func() error {
			args := session.PingsArgs{Path: path, Names: some, TimeoutMs: uint64(max(timeout.Milliseconds(), 1))}
			r, err := rt.pingsFrom(ctx, args)
			if err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			for i, name := range some {
				silent[name] = r.Pongs[i].Code != uint32(call.OK)
			}
			return nil
		})
	}
	return silent, requests.Wait()
}
