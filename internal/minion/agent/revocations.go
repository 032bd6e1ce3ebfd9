package agent

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"slices"

	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// HeldLists returns the signed lists in force. The caller must not change them.
func (a *Agent) HeldLists() pki.HeldLists {
	if h := a.lists.Load(); h != nil {
		return *h
	}
	return nil
}

// IsListLost reports whether the saved list was damaged, and no overlord has answered since. No waiting work may start.
func (a *Agent) IsListLost() bool { return a.listLost.Load() }

// restoreRevocations loads the saved lists. Without its list the machine cannot tell who is revoked, so after
// damage it takes no order before an overlord has answered.
func (a *Agent) restoreRevocations(saved savedFiles) error {
	if saved[FileRevocations.Name] == nil {
		return nil
	}
	if a.trust.Root() == nil {
		return fmt.Errorf("read %s: the file belongs to a root certificate that this machine no longer has; remove "+
			"the file to enrol again",
			FileRevocations.Name)
	}
	held, _, err := pki.HeldLists(nil).With(a.trust.Root(), saved[FileRevocations.Name])
	if err != nil {
		a.listLost.Store(true)
		a.setAside(FileRevocations.Name, saved, err)
	}
	others, err := fileOtherLists.Read(saved)
	for i := 0; err == nil && i < min(len(others), pki.MaxHeldLists); i++ {
		held, _, err = held.With(a.trust.Root(), others[i])
	}
	if err != nil {
		a.setAside(fileOtherLists.Name, saved, err)
	}
	a.lists.Store(&held)
	a.verifier.setRevoked(held.Union())
	return nil
}

// TakeRevocations adds the entries of a signed list to those in force, saves them, and ends the sessions of
// revoked overlords. It returns the highest number. The error is a *call.Error, with Conflict for an older list.
func (a *Agent) TakeRevocations(signed []byte) (uint64, error) {
	a.saving.Lock()
	defer a.saving.Unlock()
	before := a.HeldLists()
	held, changed, err := before.With(a.trust.Root(), signed)
	if err != nil {
		return a.verifier.revocations().Number(), call.Errorf(call.Invalid, "%v", err)
	}
	if changed {
		a.enforceLists(before, held)
	}
	a.listLost.Store(false)
	newest := held[0]
	if !bytes.Equal(newest.Signed, signed) {
		got, _ := pki.ParseRevocations(a.trust.Root(), signed) // With has verified it
		if got.Number() < newest.List.Number() {
			return newest.List.Number(), call.Errorf(call.Conflict, "%v: received list number %d, but the current "+
				"number is %d",
				pki.ErrOlder, got.Number(), newest.List.Number())
		}
	}
	return newest.List.Number(), nil
}

// enforceLists puts changed lists in force, and saves them.
func (a *Agent) enforceLists(before, held pki.HeldLists) {
	list := held.Union()
	a.lists.Store(&held)
	a.verifier.setRevoked(list)
	a.Review()
	for _, l := range a.allLinks() {
		if reason, revoked := list.Revoked(l.session.PeerCert()); revoked {
			a.log.Warn("session closed: the overlord's certificate was revoked", "overlord", l.peer, "reason", reason)
			l.session.Close(call.Revoked, "your certificate was revoked: "+reason)
		}
	}
	// The other lists are saved first and dropped last, so that a crash in between loses no entry.
	others := held[1:].Signed()
	if len(held) > 1 {
		keepFile(a, fileOtherLists, others)
	}
	keepFile(a, FileRevocations, held[0].Signed)
	if len(held) == 1 && len(before) > 1 {
		keepFile(a, fileOtherLists, others)
	}
	a.log.Info("revocation list accepted", "number", list.Number(), "entries", len(list.Entries()))
	if a.onList != nil {
		a.onList(held[0].Signed, held[0].List)
	}
}

// findUnseenList returns a signed list whose digest is not among seen, or nil.
func (a *Agent) findUnseenList(seen ...[]byte) []byte {
	for _, s := range a.HeldLists() {
		digest := pki.ListDigest(s.Signed)
		if !slices.ContainsFunc(seen, func(d []byte) bool { return bytes.Equal(d, digest) }) {
			return s.Signed
		}
	}
	return nil
}

// answerRevocations answers session.revocations.
func (a *Agent) answerRevocations(args []byte) (session.RevocationsResult, error) {
	var in session.RevocationsArgs
	if err := DecodeArgs(args, &in); err != nil {
		return session.RevocationsResult{}, err
	}
	n, err := a.TakeRevocations(in.List)
	return session.RevocationsResult{Number: n, Others: a.findUnseenList(pki.ListDigest(in.List)) != nil}, err
}

// answerLists answers session.lists.
func (a *Agent) answerLists(args []byte) (session.RevocationsArgs, error) {
	var in session.ListsArgs
	if err := DecodeArgs(args, &in); err != nil {
		return session.RevocationsArgs{}, err
	}
	return session.RevocationsArgs{List: a.findUnseenList(in.Seen...)}, nil
}

// IsRevoked reports whether a certificate of a chain is on the list in force.
func (a *Agent) IsRevoked(chain []*x509.Certificate) bool {
	_, isRevoked := a.verifier.revocations().Revoked(chain...)
	return isRevoked
}
