package recovery

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

const (
	maxAsking = 256
	maxListed = 1000 // So many identities are listed for root.
)

// ListFor returns the signed list for the answer to a machine's HELLO, or nil if it needs none.
func (sv *Service) ListFor(hello *fleetpb.Hello) []byte {
	signed, list := sv.Access.ListInForce()
	if hello.RevocationNumber > list.Number() || bytes.Equal(hello.RevocationsDigest, pki.ListDigest(signed)) {
		return nil
	}
	return signed
}

// Arrived asks a machine that has connected for the lists that it may hold beside ours, and then tells the open
// jobs of it: a list may prove a restore, so that they must send nothing.
func (sv *Service) Arrived(s *session.Session) {
	name, digest := s.Peer().Name, s.PeerHello().RevocationsDigest
	if len(digest) > 0 && !bytes.Equal(digest, pki.ListDigest(sv.Access.SignedRevocations())) {
		sv.Background.Go(func() {
			if sv.askAndWait(s); !sv.MustRestart() {
				sv.Jobs.Arrived(name)
			}
		})
	} else {
		sv.noteHeard(name)
		sv.Jobs.Arrived(name)
	}
	if sv.mayAdoptCerts() {
		sv.Background.Go(func() { sv.adoptMachines(sv.Life, s) })
	}
}

// adoptMachines records the certificates of machines that enrolled or renewed after the backup.
func (sv *Service) adoptMachines(ctx context.Context, sessions ...*session.Session) {
	members, err := sv.Storage.Members(ctx)
	for _, s := range sessions {
		switch member, known := members[s.Peer().Name]; {
		case err != nil || s.Peer().Role != pki.Minion || s.Err() != nil:
		case !known, member.Fingerprint == pki.FingerprintOf(s.PeerCert()) && member.NotBefore.Before(s.PeerCert().NotBefore):
			sv.Access.AdoptCert(ctx, s.PeerCert())
		case member.Fingerprint != pki.FingerprintOf(s.PeerCert()) && member.NotBefore.After(s.PeerCert().NotBefore):
			// The name was given away while this machine was away. A recorded certificate is not affected.
			if err := sv.Access.Ban(ctx, s.Peer(), "another key got its name after a restore"); err != nil {
				sv.Log.Warn("cannot revoke a machine's old key; it is refused only until the overlord restarts",
					"machine", s.Peer().Name, "error",
					err)
			}
			sv.Certs.CutRevoked()
		}
	}
}

func (sv *Service) noteHeard(machine string) {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	sv.heard[machine] = true
}

// AskForLists takes a machine's signed lists back, in the background.
func (sv *Service) AskForLists(s *session.Session) { sv.Background.Go(func() { sv.askAndWait(s) }) }

// askAndWait takes a machine's signed lists back, unless it is being asked already.
func (sv *Service) askAndWait(s *session.Session) {
	if _, already := sv.asked.LoadOrStore(s, true); already {
		return
	}
	defer sv.asked.Delete(s)
	if sv.asking.Acquire(sv.Life, 1) != nil {
		return
	}
	defer sv.asking.Release(1)
	if err := sv.fetchLists(s); err == nil {
		sv.noteHeard(s.Peer().Name)
	} else if s.Err() == nil {
		sv.Log.Warn("cannot recover revocation lists from a machine", "machine", s.Peer().Name, "error", err)
	}
}

//nolint:contextcheck,nolintlint // The question outlives the request that prompted it.
func (sv *Service) fetchLists(s *session.Session) error {
	ctx, stop := context.WithTimeout(sv.Life, sessiontable.CallTimeout)
	defer stop()
	args := session.ListsArgs{Seen: [][]byte{pki.ListDigest(sv.Access.SignedRevocations())}}
	for range pki.MaxHeldLists {
		var got session.RevocationsArgs
		if err := s.Ask(ctx, session.MethodLists, args, &got); err != nil || len(got.List) == 0 {
			return err
		}
		if err := sv.takeList(ctx, s.Peer().Name, got.List); err != nil {
			return err
		}
		args.Seen = append(args.Seen, pki.ListDigest(got.List))
	}
	return nil
}

// takeList enforces a signed list that a machine held. One that this overlord should have made and does not know
// proves a restore.
func (sv *Service) takeList(ctx context.Context, from string, signed []byte) error {
	theirs, err := pki.ParseRevocations(sv.Keys.RootCert, signed)
	if err != nil {
		return call.Errorf(call.Invalid, "%v", err)
	}
	ours := sv.Access.Revocations()
	// A new list is stored before it is in force, and may come back that early in the answer to an enrolment.
	if stored, err := sv.Storage.DB.Revocations(ctx); err == nil && stored.Number > ours.Number() {
		if ours, err = pki.ParseRevocations(sv.Keys.RootCert, stored.Signed); err != nil {
			return err
		}
	}
	missing := ours.Missing(theirs)
	if len(missing) == 0 && theirs.Number() <= ours.Number() {
		return nil
	}
	if sv.Parent != nil {
		return sv.passListUp(ctx, signed)
	}
	if theirs.Number() >= ours.Number() && theirs.Issued().After(sv.Storage.RestoredAt()) {
		sv.Storage.Hold(ctx, fmt.Sprintf("%s has revocation list %d, which it lacks", from, theirs.Number()))
	}
	sv.noteReturned(from, missing)
	sv.Access.AddReturned(theirs)
	sv.mu.Lock()
	sv.highest = max(sv.highest, theirs.Number())
	sv.mu.Unlock()
	sv.Certs.CutRevoked()
	_ = sv.uniteLists(ctx) // Run tries again, and the entries are enforced meanwhile
	return nil
}

// passListUp gives a sub-overlord's agent a list from below, and tells the parent to ask for it.
func (sv *Service) passListUp(ctx context.Context, signed []byte) error {
	agent := sv.Parent.Agent
	before := pki.ListDigest(agent.Revocations().Signed()...)
	if err := agent.TakeRevocations(signed); err != nil {
		return err
	}
	if !bytes.Equal(before, pki.ListDigest(agent.Revocations().Signed()...)) {
		ctx, stop := context.WithTimeout(ctx, sessiontable.CallTimeout)
		defer stop()
		_ = agent.Ask(ctx, session.MethodLists, struct{}{}, &struct{}{}) // otherwise the parent asks at the next HELLO
	}
	return nil
}

// uniteLists signs one list with the returned entries, numbered above every returned list. It does nothing
// if the list in force is such a one, or if the root's key is elsewhere.
func (sv *Service) uniteLists(ctx context.Context) error {
	sv.uniting.Lock()
	defer sv.uniting.Unlock()
	sv.mu.Lock()
	floor := sv.highest
	sv.mu.Unlock()
	entries := sv.Access.Returned()
	if sv.Keys.Root == nil || len(entries) == 0 && (floor == 0 || floor < sv.Access.Revocations().Number()) {
		return nil
	}
	next, ids, err := sv.Storage.StoreList(ctx, storage.ListChange{
		Root: sv.Keys.RootCert, Actor: sv.Actor(), Look: sv.TrustedTime, Lost: true,
		Next: func(before *pki.RevocationList) (pki.SignedList, error) {
			list := before.Unite(time.Now(), entries, floor)
			signed, err := pki.SignRevocations(sv.Keys.Authority(), list)
			return pki.SignedList{Signed: signed, List: list}, err
		},
	})
	if err != nil {
		return fmt.Errorf("merge the revocation lists: %w", err)
	}
	sv.Certs.OnRevoked(next.Signed, next.List, ids)
	return nil
}
