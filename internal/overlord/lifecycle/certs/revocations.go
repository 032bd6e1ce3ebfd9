package certs

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/sys/retry"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
)

// OnRevoked puts a new list in force at the API, then at every minion, and ends the revoked sessions.
func (cm *Manager) OnRevoked(signed []byte, list *pki.RevocationList, ids []pki.Identity) {
	newest := cm.Access.SetRevocations(signed, list)
	cm.Log.Info("revocation list changed", "number", list.Number(), "revoked", fmt.Sprint(ids))
	cm.Background.Go(cm.cutOperators)
	cm.Background.Go(func() {
		cm.Hosts.SaveRevocations()
		if newest { // otherwise a later list with these entries was sent
			cm.PushRevocations()
		}
		cm.DropRevoked(ids)
	})
}

// OnRemoved takes revoked machines out of all targets at once; the broadcast of OnRevoked may wait for a
// second. The session is cut first, because that gives the peer the reason, and a sub-overlord the list.
func (cm *Manager) OnRemoved(ids []pki.Identity) {
	cm.cutRevoked()
	cm.DropRevoked(ids)
}

// OnGranted adds a newly enrolled machine to the fleet before it connects.
func (cm *Manager) OnGranted(id pki.Identity) {
	cm.membership.Lock()
	defer cm.membership.Unlock()
	switch id.Role {
	case pki.Minion:
		cm.Fleet.Enrolled(id.Name)
	case pki.Overlord:
		cm.Fleet.EnrolledSub(id.Name)
	default:
		return
	}
	cm.announce(directory.Arrived, id.Name)
}

// announce tells all parts of a change that stands whether or not they can follow it.
func (cm *Manager) announce(kind directory.Kind, names ...string) {
	if err := cm.Directory.Announce(cm.Life, directory.Change{Kind: kind, Names: nameset.Of(names...)}); err != nil {
		cm.Log.Error("cannot apply a machine's change of status everywhere in the overlord", "step", kind, "error", err)
	}
}

// DropRevoked forgets those of ids that are no longer members, and ends their sessions whichever
// certificate they use.
func (cm *Manager) DropRevoked(ids []pki.Identity) {
	if err := cm.forgetFormerMembers(ids); err != nil {
		cm.Log.Error("cannot remove revoked machines from the fleet", "error", err)
		return
	}
	cm.Jobs.Review()
}

func (cm *Manager) forgetFormerMembers(ids []pki.Identity) error {
	cm.membership.Lock()
	defer cm.membership.Unlock()
	certs, err := cm.Storage.Members(cm.Life)
	if err != nil {
		return err
	}
	for _, id := range ids {
		if _, ok := certs[id.Name]; !ok && (id.Role == pki.Minion || id.Role == pki.Overlord) {
			cm.Methods.Forget(id.Name)
			cm.Events.CloseAllOf(id.Name)
			sessions := cm.Fleet.AllSessionsOf(id.Name)
			if newest := cm.Fleet.Forget(id.Name); newest != nil && !slices.Contains(sessions, newest) {
				sessions = append(sessions, newest)
			}
			for _, s := range slices.Backward(sessions) {
				s.Close(call.Revoked, "the certificate was revoked")
			}
			cm.announce(directory.Left, id.Name)
		}
	}
	return nil
}

// cutExpired ends the sessions with an expired certificate. A healthy agent reconnects long before.
func (cm *Manager) cutExpired(now time.Time) {
	for _, s := range cm.Fleet.Sessions() {
		if end := s.PeerCert().NotAfter; now.After(end) {
			cm.Log.Warn("session closed: the machine's certificate expired", "machine", s.Peer().Name, "expired", end)
			s.Close(call.Denied, "the certificate of this machine expired")
		}
	}
}

// OnUnlisted enforces a revocation on this overlord while no signed list names it.
func (cm *Manager) OnUnlisted(entries []pki.Revoked, ids []pki.Identity) {
	cm.Access.AddUnlisted(entries)
	cm.OnMarked(ids)
}

// OnMarked cuts off and forgets, in the background, the peers that the store has marked as revoked.
func (cm *Manager) OnMarked(ids []pki.Identity) {
	cm.Background.Go(func() {
		cm.CutRevoked()
		cm.DropRevoked(ids)
	})
}

// CutRevoked ends the sessions, requests and waiting orders of everybody who is revoked.
func (cm *Manager) CutRevoked() {
	cm.cutRevoked()
	cm.cutOperators()
}

// cutOperators ends the open requests and the waiting orders of revoked operators.
func (cm *Manager) cutOperators() {
	cm.Access.CutRevokedRequests()
	cm.Jobs.Review()
}

// The minimum intervals between two broadcasts of the revocation list. Each boot of a diskless node makes a new list.
const (
	listEvery     = time.Second
	siteListEvery = 50 * time.Millisecond // A command waits for the sites, and the pauses of all levels add up.
)

// listSender merges broadcasts of the revocation list.
type listSender struct {
	waiting atomic.Bool // a goroutine is about to send the newest list
	mu      sync.Mutex  // held by the sender
	last    time.Time   // time of the last broadcast; guarded by mu
}

// PushRevocations cuts revoked sessions at once and broadcasts the list.
func (cm *Manager) PushRevocations() {
	cm.cutRevoked()

	var sending sync.WaitGroup
	defer sending.Wait()
	if len(cm.Fleet.Subs()) > 0 {
		sending.Go(func() { cm.broadcastList(&cm.siteLists, pki.Overlord, siteListEvery) })
	}
	cm.broadcastList(&cm.lists, pki.Minion, listEvery)
}

// broadcastList sends the newest list to the peers of one role, at most once per interval.
func (cm *Manager) broadcastList(sender *listSender, role pki.Role, interval time.Duration) {
	if !sender.waiting.CompareAndSwap(false, true) {
		return
	}
	sender.mu.Lock()
	defer sender.mu.Unlock()
	timer := time.NewTimer(time.Until(sender.last.Add(interval)))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-cm.Life.Done():
		return
	}
	sender.waiting.Store(false) // before reading the list, so that a newer one gets its own broadcast
	send, err := cm.listCall()
	if err != nil {
		cm.Log.Error("cannot encode the revocation list", "error", err)
		return
	}
	for _, s := range cm.Fleet.Sessions() {
		if s.Peer().Role != role {
			continue
		}
		if err := send(s); err != nil {
			cm.Log.Debug("cannot send the revocation list", "machine", s.Peer().Name, "error", err)
		}
	}
	sender.last = time.Now()
}

// cutRevoked stops the work of revoked peers, and then ends their sessions.
func (cm *Manager) cutRevoked() {
	revoked := slices.DeleteFunc(cm.Fleet.Sessions(), func(s *session.Session) bool {
		_, yes := cm.Access.PeerRevoked(s)
		return !yes
	})
	cm.Jobs.Dismiss(revoked)
	for _, s := range revoked {
		reason, _ := cm.Access.PeerRevoked(s)
		if s.Peer().Role == pki.Overlord { // send the list for its machines, though a hostile overlord can withhold it
			if send, err := cm.listCall(); err == nil {
				_ = send(s) // fails only if the session is gone
			}
			cm.withdrawSchedules(s)
		}
		s.Close(call.Revoked, "the certificate was revoked: "+reason)
	}
}

// withdrawSchedules gives a revoked sub-overlord an empty offer if no list names it yet. The session must close next,
// before the scheduler makes another offer.
func (cm *Manager) withdrawSchedules(s *session.Session) {
	if _, isListed := cm.Access.Revocations().Revoked(s.PeerCert()); !isListed {
		body, _ := proto.Marshal(&fleetpb.Call{Method: session.MethodSchedules, Args: []byte("{}")}) // It cannot fail.
		_ = s.Start(cm.CallID.Add(1), &listSent{cm: cm}, body)                                       // No answer will come.
	}
}

// listCall returns a function that sends the current list on a session.
func (cm *Manager) listCall() (send func(*session.Session) error, err error) {
	sent := &listSent{cm: cm, list: cm.Access.SignedRevocations()}
	args, err := json.Marshal(session.RevocationsArgs{List: sent.list})
	if err != nil {
		return nil, err
	}
	body, err := proto.Marshal(&fleetpb.Call{Method: session.MethodRevocations, Args: args})
	id := cm.CallID.Add(1)
	return func(s *session.Session) error {
		err := s.Start(id, sent, body)
		if retry.IsBusy(err) {
			cm.Background.Go(func() { sent.resend(s) })
		}
		return err
	}, err
}

// listSent takes the minions' answers to a revocation list.
type listSent struct {
	cm   *Manager
	list []byte
}

// Result implements session.Waiter.
func (w *listSent) Result(s *session.Session, _ uint64, body []byte) {
	r, err := session.DecodeResult(body)
	if err == nil && r.Code != 0 {
		err = &call.Error{Code: call.Code(r.Code), Detail: r.Detail}
	}

	if retry.IsBusy(err) {
		w.cm.Background.Go(func() { w.resend(s) })
		return
	}
	w.takeAnswer(s, r.GetOutput(), err)
}

// resend repeats the list to a busy minion, until the next HELLO or the broadcast of a newer list takes over.
//
//nolint:contextcheck,nolintlint // The repetition outlives the request that revoked.
func (w *listSent) resend(s *session.Session) {
	for {
		var answer []byte
		ctx, cancel := context.WithTimeout(w.cm.Life, sessiontable.CallTimeout)
		err := s.Ask(ctx, session.MethodRevocations, session.RevocationsArgs{List: w.list}, &answer)
		cancel()

		if s.Err() != nil || w.cm.Life.Err() != nil || !bytes.Equal(w.list, w.cm.Access.SignedRevocations()) {
			return
		}
		if !retry.IsBusy(err) {
			w.takeAnswer(s, answer, err)
			return
		}
	}
}

func (w *listSent) takeAnswer(s *session.Session, answer []byte, err error) {
	var told session.RevocationsResult
	if call.CodeOf(err) == call.Conflict || json.Unmarshal(answer, &told) == nil && told.Others {
		w.cm.AllParts.NoteOtherLists(s)
	} else if err != nil {
		w.cm.Log.Error("a machine rejected the revocation list", "machine", s.Peer().Name, "why", err.Error())
	}
}

// Lost implements session.Waiter.
func (*listSent) Lost(*session.Session, uint64, error) {}

// listFillingNotices warns before the revocation list refuses routine work. Each sub-overlord has the same list, so
// only the top overlord opens an event.
func (cm *Manager) listFillingNotices() []*apipb.Notice {
	text := enrol.DescribeFilling(cm.Access.Revocations(), time.Now())
	if text == "" {
		return nil
	}

	level := apipb.NoticeWarning
	if cm.Parent != nil {
		level = apipb.NoticeInfo
	}
	return []*apipb.Notice{{Subject: "revocations", Level: level, Text: text}}
}
