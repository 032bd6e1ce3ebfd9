package overlord

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/call"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/wire/session"
)

const maxFacts = 256 << 10 // bytes of JSON

// declareFleetPart adds the fleet service, which several parts answer together, and what machines say of themselves.
func (o *Overlord) declareFleetPart() core.Part {
	return core.Part{
		Arrived: o.refreshFacts,
		Notices: func() []*apipb.Notice { return append(o.adviseStrictOrders(), o.adviseAddress()...) },
		Tasks:   []core.Task{core.Every(time.Second, "raise events about notices", o.raiseNotices)},
		FromMachines: []session.Route{
			session.HandleReport(session.MethodFacts, o.receiveFacts),
			session.Handle(session.MethodInventory, o.receiveInventory),
			session.Handle(session.MethodReconnect, func(ctx context.Context, s *session.Session, _ []byte) (any, error) {
				return struct{}{}, o.dialAgain(ctx, s.Peer().Name)
			}),
		},
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewFleetServiceHandler(fleetService{fleetAPI{o}, o.jobs, o.targets}, options,
				connect.WithReadMaxBytes(maxWithMap)))
			mux.Handle(apipbconnect.NewGroupServiceHandler(o.targets, options))
			mux.Handle(apipbconnect.NewOwnerServiceHandler(o.targets, options))
		},
	}
}

func (o *Overlord) receiveFacts(ctx context.Context, s *session.Session, facts []byte) error {
	var doc map[string]json.RawMessage
	if len(facts) > maxFacts || json.Unmarshal(facts, &doc) != nil {
		return call.Errorf(call.Invalid, "facts are a JSON object of at most %d bytes", maxFacts)
	}

	return o.Storage.PutFacts(ctx, s.Peer().Name, facts)
}

// refreshFacts asks a machine for its facts if the stored ones are from before a restore. An agent sends them only when
// they change, so conditions would select machines by those of the backup.
func (o *Overlord) refreshFacts(s *session.Session) {
	restore := o.Storage.Restore()
	isRestored := restore.Held() || !restore.Ended.IsZero()
	if !isRestored || len(s.PeerHello().GetFactsDigest()) == 0 {
		return
	}

	o.Background.Go(func() {
		ctx, stop := context.WithTimeout(o.Life, sessiontable.CallTimeout)
		defer stop()

		stored, err := o.Storage.DB.Minion(ctx, s.Peer().Name)
		if err == nil && !restore.Held() && stored.FactsAt.After(restore.Ended) {
			return
		}

		var facts []byte
		err = s.Ask(ctx, session.MethodFacts, nil, &facts)
		if err == nil {
			err = o.receiveFacts(ctx, s, facts)
		}
		if err != nil && s.Err() == nil {
			o.Log.Warn("facts not refreshed after the restore", "machine", s.Peer().Name, "error", err)
		}
	})
}

func (o *Overlord) receiveInventory(ctx context.Context, s *session.Session, report []byte) (any, error) {
	machine := s.Peer().Name
	if o.Storage.AwaitsRename(machine) {
		return nil, call.Errorf(call.Busy, "the inventory still has this machine's former name")
	}
	return o.targets.Inventories.Receive(ctx, machine, report)
}
