package overview

import (
	"context"
	"encoding/json"
	"time"

	"dominion/call"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/wire/session"
)

const maxFacts = 256 << 10 // bytes of JSON

func (a *API) receiveFacts(ctx context.Context, s *session.Session, facts []byte) error {
	var doc map[string]json.RawMessage
	if len(facts) > maxFacts || json.Unmarshal(facts, &doc) != nil {
		return call.Errorf(call.Invalid, "facts must be a JSON object of at most %d bytes", maxFacts)
	}

	return a.Storage.PutFacts(ctx, s.Peer().Name, facts)
}

// refreshFacts asks a machine for its facts if the stored ones are from before a restore. An agent sends them only when
// they change, so conditions would select machines by those of the backup.
func (a *API) refreshFacts(s *session.Session) {
	isRestored := a.Storage.MayPredateRestore(time.Time{})
	if !isRestored || len(s.PeerHello().GetFactsDigest()) == 0 {
		return
	}

	a.Background.Go(func() {
		ctx, stop := context.WithTimeout(a.Life, sessiontable.CallTimeout)
		defer stop()

		stored, err := a.Storage.DB.Minion(ctx, s.Peer().Name)
		if err == nil && !a.Storage.MayPredateRestore(stored.FactsAt) {
			return
		}

		var facts []byte
		err = s.Ask(ctx, session.MethodFacts, nil, &facts)
		if err == nil {
			err = a.receiveFacts(ctx, s, facts)
		}
		if err != nil && s.Err() == nil {
			a.Log.Warn("cannot refresh a machine's facts after the restore", "machine", s.Peer().Name, "error", err)
		}
	})
}

func (a *API) receiveInventory(ctx context.Context, s *session.Session, report []byte) (any, error) {
	machine := s.Peer().Name
	if a.Storage.AwaitsRename(machine) {
		return nil, call.Errorf(call.Busy, "the inventory still has this machine's former name")
	}
	return a.Targets.Inventories.Receive(ctx, machine, report)
}
