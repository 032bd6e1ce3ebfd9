package agent

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"

	"dominion/api/fleetpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/trust/pki"
)

// Limits on the sharers that an overlord may name.
const (
	maxSharers   = 64
	maxAddresses = 16
	maxAddress   = 300 // bytes
)

// sharer is an overlord that serves the same store as one that the machine
// enrolled with.
type sharer struct {
	Name      string   `json:"name"`
	Addresses []string `json:"addresses"` // host:port
}

// heads holds the remembered checkpoints of overlords' audit logs.
type heads struct {
	mu       sync.Mutex
	memories audit.Memories
}

// restore loads the files that an earlier process saved. It goes on without a damaged one that an overlord can supply.
func (a *Agent) restore(opt Options) (err error) {
	saved, held := opt.saved, &a.verifier.roster
	held.now.Store(restoreRoster(saved[FileRoster.Name], saved[fileRosterDigest.Name], opt.Roster))
	held.isUnpinned.Store(opt.Roster == "")
	if a.Roster() != nil && opt.IsRosterPinned != nil {
		held.isUnpinned.Store(!opt.IsRosterPinned())
	}

	a.heads.memories = audit.Memories{}
	if err := a.restoreRevocations(saved); err != nil {
		return err
	}
	if b := saved[FileCheckpoints.Name]; b != nil {
		if ms, err := audit.ParseMemories(b); err == nil {
			a.heads.memories = ms
		} else {
			a.setAside(FileCheckpoints.Name, saved, err)
		}
	}
	if err := a.later.restore(saved); err != nil {
		a.later.notes = nil
		a.setAside(fileLater.Name, saved, err)
	}
	a.barred, err = fileBarred.Read(saved)
	if err != nil {
		a.setAside(fileBarred.Name, saved, err)
	}
	if a.sharers, err = fileSharers.Read(saved); err != nil {
		a.setAside(fileSharers.Name, saved, err)
	}
	return nil
}

// hello builds this machine's HELLO.
func (a *Agent) hello(remembered audit.Memories) *fleetpb.Hello {
	h := &fleetpb.Hello{
		Features: a.features, Roster: a.describeRoster().Encode(),
		Offer: a.offerDigest(), RevocationsDigest: pki.ListDigest(a.HeldLists().Signed()...),
		AgentVersion: a.version, TimeMs: a.now().UnixMilli(), RevocationNumber: a.verifier.revocations().Number(),
		JournalId: a.states.id, JournalBirthMs: a.bornMs(), Checkpoints: remembered.Notes(),
	}
	for _, part := range a.parts {
		if part.Hello != nil {
			part.Hello(h)
		}
	}
	return h
}

// notes returns the remembered checkpoints.
func (a *Agent) notes() [][]byte { return a.remembered().Notes() }

// remembered returns the memories of audit logs. The map is never modified.
func (a *Agent) remembered() audit.Memories {
	a.heads.mu.Lock()
	defer a.heads.mu.Unlock()
	return a.heads.memories
}

// takeHead checks that an overlord's audit log continues the remembered checkpoint, and remembers the
// newest one.
func (a *Agent) takeHead(overlord string, head *fleetpb.LogHead) error {
	a.heads.mu.Lock()
	defer a.heads.mu.Unlock()
	m, err := a.heads.memories.Accept(head, a.auditTrust(overlord))
	if err != nil {
		return err
	}
	id := m.Checkpoint.LogID
	if old, ok := a.heads.memories[id]; ok && old.Checkpoint == m.Checkpoint {
		return nil
	}
	next := maps.Clone(a.heads.memories)
	next[id] = m
	a.heads.memories = next
	keepFile(a, FileCheckpoints, next.Marshal())
	return nil
}

// auditTrust verifies the root's statements about logs. The log key must belong to the overlord itself or
// to one that shares its store, so that an overlord cannot show another's log.
func (a *Agent) auditTrust(overlord string) audit.Trust {
	return audit.Trust{
		LogKey: func(signed []byte) (string, string, ed25519.PublicKey, error) {
			k, err := pki.OpenLogKey(a.trust.Root(), signed)
			if err != nil {
				return "", "", nil, err
			}
			if k.Overlord != overlord && !a.shares(overlord, k.Overlord) {
				return "", "", nil, fmt.Errorf("it is the log key of overlord/%s, and the session is with overlord/%s", k.Overlord, overlord)
			}
			if now := a.now(); now.After(k.NotAfter.Add(call.Tolerance)) {
				return "", "", nil, fmt.Errorf("it expired at %s and this clock shows %s", stamp(k.NotAfter), stamp(now))
			}
			return k.LogID, k.Overlord, k.PublicKey, nil
		},
		Recovery: func(signed []byte) (*fleetpb.Recovery, error) { return pki.OpenRecovery(a.trust.Root(), signed) },
	}
}

// shares reports whether one overlord has named another as sharing its store, or
// was named by it.
func (a *Agent) shares(one, other string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	names := func(by, who string) bool {
		return slices.ContainsFunc(a.sharers[by], func(s sharer) bool { return s.Name == who })
	}
	return names(one, other) || names(other, one)
}

// takeSharers remembers which overlords share the store of overlord by. It ignores the claim unless the
// machine enrolled with by.
func (a *Agent) takeSharers(by string, named []*fleetpb.OverlordName) {
	var list []sharer
	for _, n := range named {
		name, err := call.ParseName(n.GetName())
		if err != nil || name == by || len(list) == maxSharers {
			continue
		}
		s := sharer{Name: name}
		for _, addr := range n.GetAddresses() {
			if len(s.Addresses) < maxAddresses && len(addr) <= maxAddress {
				s.Addresses = append(s.Addresses, addr)
			}
		}
		list = append(list, s)
	}
	a.saving.Lock()
	defer a.saving.Unlock()
	a.mu.Lock()
	if !a.enrolled[by] || slices.EqualFunc(a.sharers[by], list, equalSharer) {
		a.mu.Unlock()
		return
	}
	next := maps.Clone(a.sharers)
	if next == nil {
		next = make(map[string][]sharer)
	}
	if next[by] = list; len(list) == 0 {
		delete(next, by)
	}
	a.sharers = next
	a.mu.Unlock()
	keepFile(a, fileSharers, next)
}

func equalSharer(x, y sharer) bool {
	return x.Name == y.Name && slices.Equal(x.Addresses, y.Addresses)
}

// Ask calls one of the session's own methods at an overlord: see session.Session.Ask. Without a session the error
// is call.NoSession.
func (a *Agent) Ask(ctx context.Context, overlord, method string, args, result any) error {
	l := a.FindLink(overlord)
	if l == nil {
		return call.Errorf(call.NoSession, "no session with overlord/%s", overlord)
	}
	return l.session.Ask(ctx, method, args, result)
}

// Pull calls one of the session's own methods at an overlord, and returns the stream that answers it: see
// session.Session.Pull. Without a session the error is call.NoSession.
func (a *Agent) Pull(ctx context.Context, overlord, method string, args []byte, stream string) (io.ReadCloser, error) {
	l := a.FindLink(overlord)
	if l == nil {
		return nil, call.Errorf(call.NoSession, "no session with overlord/%s", overlord)
	}
	p, err := l.session.Pull(ctx, method, args, stream)
	if err != nil {
		return nil, err
	}
	return p, nil
}

// IsSameOverlord reports whether two names are those of one overlord, or of two that share a store.
func (a *Agent) IsSameOverlord(one, other string) bool { return one == other || a.shares(one, other) }
