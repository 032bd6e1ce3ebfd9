package core

import (
	"context"
	"errors"
	"net/http"
	"reflect"

	"connectrpc.com/connect"

	"dominion/api/apierr"
	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/internal/wire/session"
)

// AlsoInHold declares that a part works during the hold after a restore. The store then has the data of a backup, so
// the part itself must not act on what may have been revoked or cancelled since.
func (p Part) AlsoInHold() Part {
	p.worksInHold = true
	return p
}

var errUndeclared = errors.New("a part with Run or with hooks cannot wait for the end of a hold, and needs AlsoInHold")

// StopInHold returns a part whose tasks do not run during a hold, and whose services and session methods then refuse
// all calls. It then has no notices, but its state is still loaded. It leaves a part with AlsoInHold as it is.
func (co *Core) StopInHold(p Part) (Part, error) {
	if p.worksInHold {
		return p, nil
	}
	if hasOtherFields(p) {
		return Part{}, errUndeclared
	}

	p.Tasks = mapEach(p.Tasks, co.skipInHold)
	p.FromMachines = mapEach(p.FromMachines, co.refuseInHold)
	p.FromParent = mapEach(p.FromParent, co.refuseInHold)
	if list := p.Notices; list != nil {
		p.Notices = func() []*apipb.Notice {
			if co.Storage.Held() {
				return nil
			}
			return list()
		}
	}
	if mount := p.Mount; mount != nil {
		p.Mount = func(mux *http.ServeMux, options connect.HandlerOption) {
			mount(mux, connect.WithHandlerOptions(options, connect.WithRequestGate(co.checkRequestNotHeld)))
		}
	}
	return p, nil
}

// hasOtherFields reports whether a part sets a field that StopInHold neither stops nor knows to be harmless.
func hasOtherFields(p Part) bool {
	for field, value := range reflect.ValueOf(p).Fields() {
		switch field.Name {
		case "Tasks", "FromMachines", "FromParent", "Notices", "Mount": // These are stopped.
		case "Load", "Collect", "RestoreEffects": // These only read.
		default:
			if !value.IsZero() {
				return true
			}
		}
	}
	return false
}

func mapEach[T any](all []T, change func(T) T) (changed []T) {
	for _, one := range all {
		changed = append(changed, change(one))
	}
	return changed
}

func (co *Core) skipInHold(task *Task) *Task {
	do := task.Do
	task.Do = func(ctx context.Context) error {
		if co.Storage.Held() {
			return nil
		}
		return do(ctx)
	}
	return task
}

func (co *Core) refuseInHold(route session.Route) session.Route {
	if route.Serve != nil {
		return session.HandleOnReader(route.Name, func(s *session.Session, id uint64, c *fleetpb.Call) {
			if err := co.Storage.CheckNotHeld(); err != nil {
				co.Background.Go(func() { co.Reply(s, id, nil, err) })
				return
			}
			route.Serve(s, id, c)
		})
	}
	return session.Handle(route.Name, func(ctx context.Context, s *session.Session, args []byte) (any, error) {
		if err := co.Storage.CheckNotHeld(); err != nil {
			return nil, err
		}
		return route.Answer(ctx, s, args)
	})
}

func (co *Core) checkRequestNotHeld(
	ctx context.Context, _ connect.Spec, _ connect.Peer, _ http.Header,
) (context.Context, error) {
	if err := co.Storage.CheckNotHeld(); err != nil {
		refusal, _ := apierr.ToPeer(err)
		return nil, refusal
	}
	return ctx, nil
}
