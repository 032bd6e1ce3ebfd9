package alerts

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/machine/notify"
	"dominion/internal/overlord/monitoring/eventhooks"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/store"
	"dominion/internal/text/preview"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/policy"
)

// Destinations implements AlertServiceHandler.
func (s *Service) Destinations(context.Context, *apipb.DestinationsRequest,
) (*apipb.DestinationsResponse, error) {
	s.rescan()
	s.mu.Lock()
	names := s.namesLocked()
	s.mu.Unlock()
	files, _ := os.ReadDir(s.hooksDir()) // Most hosts have no such directory, and status reports other faults.
	for _, f := range files {
		names = append(names, f.Name())
	}
	slices.Sort(names)
	out := &apipb.DestinationsResponse{Directory: s.hooksDir()}
	for _, name := range slices.Compact(names) {
		if d := s.describe(name); d != nil {
			out.Destinations = append(out.Destinations, d)
		}
	}
	return out, nil
}

// describe returns a destination or event hook without its secrets, or nil if there is none of that name.
func (s *Service) describe(name string) *apipb.Destination {
	s.mu.Lock()
	d := cmp.Or(s.usable[name], s.stored[name])
	problem, _ := s.problemLocked(name)
	waiting := s.waitingLocked(name)
	s.mu.Unlock()
	var out *apipb.Destination
	switch file := s.fileOf(name); {
	case d != nil && !d.unread:
		out = d.Hook.Describe(name, d.file)
		out.SetBy = d.SetBy
	case file != "":
		out, _ = notify.DescribeFile(file) // Check reports a file that cannot be read.
		if err := s.hooks.Runner.Check(eventhooks.PointEvent, name); err != nil {
			problem = err.Error()
		}
	case problem != "":
		out = &apipb.Destination{Name: name, Does: "nothing"}
	default:
		return nil
	}
	out.Waiting, out.Problem = uint64(waiting), problem
	return out
}

// fileOf returns the path of the event hook with a name, or "" if there is none.
func (s *Service) fileOf(name string) string {
	file := filepath.Join(s.hooksDir(), name)
	if _, err := os.Lstat(file); err != nil || filepath.Base(file) != name || filepath.Dir(file) != s.hooksDir() {
		return ""
	}
	return file
}

func errNoDestination(name string) error {
	return call.Errorf(call.NotFound, "unknown alert destination %.80q; see: dominion alert list", name)
}

func errIsFile(name string) error {
	return call.Errorf(call.Conflict, "the destination %s is defined by a file on the overlord's host; choose "+
		"another name, or as root on that "+
		"host run dominion alert set or dominion alert remove, without --stored", name)
}

// SetDestination implements AlertServiceHandler.
func (s *Service) SetDestination(ctx context.Context, r *apipb.SetDestinationRequest,
) (*apipb.SetDestinationResponse, error) {
	name := r.GetName()
	c, err := s.access.Admit(ctx, policy.AlertsSet, truncate.Bytes(name, 80))
	if err != nil {
		return nil, err
	}
	s.editing.Lock()
	defer s.editing.Unlock()
	old, d, dropped, err := s.planDestination(c, r)
	if err != nil {
		return nil, err
	}

	out := &apipb.SetDestinationResponse{Destination: d.Hook.Describe(name, ""), Dropped: dropped}
	out.Unchanged = !preview.Changes(compareDestinations(old, d))
	if out.Destination.SetBy = d.SetBy; old != nil && !old.unread {
		out.Replaced = old.Hook.String()
	}
	if !out.Unchanged {
		if err := s.saveDestination(ctx, d); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// planDestination checks a request, and returns the stored destination, which may be nil, and its replacement.
func (s *Service) planDestination(c caller.Caller, m *apipb.SetDestinationRequest,
) (old, next *destination, dropped []string, err error) {
	name := m.GetName()
	s.mu.Lock()
	old, count := s.stored[name], len(s.stored)
	s.mu.Unlock()
	switch {
	case event.CheckName(name) != nil:
		err = call.Errorf(call.Invalid, "%.80q is not a valid name: use letters, digits, dots and hyphens", name)
	case s.fileOf(name) != "":
		err = errIsFile(name)
	case len(m.Only) > 0 && (old == nil || old.unread):
		err = errNoDestination(name)
	case old == nil && count >= maxStored:
		err = call.Errorf(call.TooMany, "the limit of %d alert destinations has been reached", maxStored)
	}
	if err != nil {
		return nil, nil, nil, err
	}

	if next, dropped, err = s.buildDestination(c, old, m); err != nil {
		return nil, nil, nil, call.Errorf(call.Invalid, "%v", err)
	}
	return old, next, dropped, nil
}

// buildDestination applies a request to the old destination, and checks the result.
func (s *Service) buildDestination(c caller.Caller, old *destination, m *apipb.SetDestinationRequest,
) (d *destination, dropped []string, err error) {
	d = newDestination(m.Name, "", settings{Hook: notify.FromAPI(m.Settings), SetBy: c.Actor(), Root: c.Local})
	if missing := s.missingGroups(d.Hook); len(missing) > 0 {
		return nil, nil, errors.New("unknown group " + truncate.Line(missing[0], 80) + "; see: dominion group list")
	}
	if len(m.Only) == 0 {
		err = d.Hook.Check()
	} else {
		// Only root keeps root's way to local addresses, and a change never opens it: the rest is not root's choice.
		filters := !slices.ContainsFunc(m.Only, func(f string) bool {
			return f != "level" && f != "groups" && f != "merge_offline"
		})
		d.Root = old.Root && (c.Local || filters)
		d.Hook, dropped, err = old.Hook.Change(d.Hook, m.Only)
	}
	return d, dropped, cmp.Or(err, s.siteOf(d).Admit(d.Hook))
}

func (s *Service) saveDestination(ctx context.Context, d *destination) error {
	plain, err := json.Marshal(d.settings)
	if err != nil {
		return err
	}
	row := store.AlertDestination{Name: d.name, Settings: s.Storage.DB.SealKey().Seal(sealID(d.name), plain)}
	detail := d.Hook.String() + "; " + notify.DescribeFilter(d.Hook.Level, d.Hook.Groups)
	detail += notify.DescribeMerging(d.Hook.MergeOffline)
	err = s.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.Audit(&auditpb.Record{
			Actor: d.SetBy, Action: policy.AlertsSet.Name, Subject: d.name, Detail: truncate.Marked(detail, 1000),
		})
		return errors.Join(err, tx.PutAlertDestination(ctx, row))
	})
	if err != nil {
		return err
	}
	s.mu.Lock()
	s.stored[d.name] = d
	s.mu.Unlock()
	s.rescan()
	return nil
}

// RemoveDestination implements AlertServiceHandler. It is urgent, so that a full disk keeps nobody from ending a leak.
func (s *Service) RemoveDestination(ctx context.Context, r *apipb.RemoveDestinationRequest,
) (*apipb.RemoveDestinationResponse, error) {
	name := r.GetName()
	c, err := s.access.Admit(ctx, policy.AlertsSet, truncate.Bytes(name, 80))
	if err != nil {
		return nil, err
	}
	s.editing.Lock()
	defer s.editing.Unlock()
	s.rescan()
	out := s.describe(name)
	s.mu.Lock()
	stored := s.stored[name]
	if out == nil && event.CheckName(name) == nil && len(s.gone) < maxStored {
		s.gone[name] = true // The command has just removed its file.
	}
	s.mu.Unlock()
	if err := checkRemovable(name, out, stored); err != nil {
		return nil, err
	}
	if out.File != "" {
		out = stored.Hook.Describe(name, "")
	}
	err = s.Storage.DB.Update(store.Important(ctx), func(tx *store.Tx) error {
		_, err := tx.Audit(&auditpb.Record{
			Actor: c.Actor(), Action: policy.AlertsSet.Name, Subject: name,
			Detail: truncate.Marked("removed "+out.Does, 1000),
		})
		return errors.Join(err, tx.DeleteAlertDestination(ctx, name))
	})
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	delete(s.stored, name)
	s.mu.Unlock()
	s.rescan()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gone[name] = true // Run empties the queue, since it may be filling it right now.
	delete(s.losses, name)
	return &apipb.RemoveDestinationResponse{Destination: out}, nil
}

// checkRemovable refuses a name that only a file has, or nothing. listed and stored may be nil.
func checkRemovable(name string, listed *apipb.Destination, stored *destination) error {
	switch {
	case listed == nil:
		return errNoDestination(name)
	case stored == nil && listed.File != "":
		return errIsFile(name)
	}
	return nil
}

// TestDestination implements AlertServiceHandler.
func (s *Service) TestDestination(ctx context.Context, r *apipb.TestDestinationRequest,
	out *connect.ServerStream[apipb.TestDestinationResponse],
) error {
	name := r.GetName()
	if _, err := s.access.Admit(ctx, policy.AlertsSet, truncate.Bytes(name, 80)); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	outcome := make(chan error, 1)
	var sending sync.WaitGroup
	sending.Go(func() { outcome <- s.sendTest(ctx, name) })
	defer sending.Wait()
	defer stop()
	for heartbeat := time.Tick(serving.KeepaliveEvery); ; {
		select {
		case err := <-outcome:
			if err != nil {
				return err
			}
			return out.Send(&apipb.TestDestinationResponse{Destination: s.describe(name)})
		case <-heartbeat:
			if err := out.Send(&apipb.TestDestinationResponse{}); err != nil {
				return err
			}
		case <-s.Stopping:
			return call.Errorf(call.Unavailable, "the overlord is stopping")
		}
	}
}

// sendTest takes the way of an alert, but does not wait in the queue. A test that passes ends the queue's pause.
func (s *Service) sendTest(ctx context.Context, name string) error {
	s.rescan()
	s.mu.Lock()
	d := s.usable[name]
	s.mu.Unlock()
	var err error
	switch {
	case d != nil:
		err = d.Hook.Test(ctx, s.siteOf(d))
	case s.fileOf(name) != "":
		err = s.hooks.TestHook(ctx, name)
	default:
		return errNoDestination(name)
	}
	if err != nil {
		return call.Errorf(call.Failed, "%s", strings.TrimSpace(err.Error()))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.losses, name)
	for q, l := range s.lanes {
		if q.Destination == name && l.failure != nil {
			l.failure = nil
			signal(l.retry)
		}
	}
	return nil
}
