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
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/overlord/shared/subquery"
	"dominion/internal/sys/await"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/session"
)

// reconnectTime is how long after its start an overlord expects its machines to be back.
const reconnectTime = 30 * time.Second

// NewPingingProbe returns a Probe for which only a machine that answers a ping is alive, because a session outlasts a
// power cut. If an overlord cannot ping, its sessions count, and warn gets the reason. warn is called concurrently.
func (rt *Router) NewPingingProbe(warn func(text string)) delegation.Probe {
	return func(ctx context.Context, path delegation.Path) (delegation.Answer, error) {
		answer, err := rt.probeSettled(ctx, path)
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
			warn(fmt.Sprintf("%s did not ping its machines, so those that are connected stay in the map: %s",
				path, why))
		}

		for i := range answer.Machines {
			if m := &answer.Machines[i]; silent[m.Name] {
				m.Alive, m.Problem = false, "no answer to a ping"
			}
		}
		return answer, nil
	}
}

// probeSettled is Probe, but waits for machines that have not reconnected since their overlord started. The start of a
// sub-overlord is not known here, so its machines get the time of a ping.
func (rt *Router) probeSettled(ctx context.Context, path delegation.Path) (delegation.Answer, error) {
	wait := sessiontable.DefaultPing
	if len(path) == 0 {
		wait = reconnectTime - time.Since(rt.Started)
	}
	end := time.Now().Add(limitToHalf(ctx, wait))
	isExpected := func(m delegation.Machine) bool { return !m.Alive && m.Problem == sessiontable.NotBackYet }
	for {
		answer, err := rt.Probe(ctx, path)
		if err != nil || time.Until(end) <= 0 || !slices.ContainsFunc(answer.Machines, isExpected) {
			return answer, err
		}
		if err := await.Sleep(ctx, min(time.Second, time.Until(end))); err != nil {
			return answer, err
		}
	}
}

// limitToHalf shortens a wait to half of the time that ctx has left, so that the answers can still return.
func limitToHalf(ctx context.Context, wait time.Duration) time.Duration {
	if end, ok := subquery.Deadline(ctx); ok {
		return min(wait, time.Until(end)/2)
	}
	return wait
}

// findSilent has the overlord at a path ping its own machines, and returns the set of those that did not answer.
func (rt *Router) findSilent(ctx context.Context, path delegation.Path, names []string) (map[string]bool, error) {
	timeout := limitToHalf(ctx, sessiontable.DefaultPing)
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
