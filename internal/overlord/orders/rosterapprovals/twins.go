package rosterapprovals

import (
	"maps"
	"slices"

	"dominion/internal/wire/session"
)

// releaseNameLocked makes room for a new peer of a session. A peer of another session may be the original of a clone,
// and gets versions for as long as it is connected.
func (k *Keeper) releaseNameLocked(s *session.Session) {
	name := s.Peer().Name
	if old := k.peers[name]; old != nil && old.session.Err() == nil {
		k.twins[old.session] = old
	}
	delete(k.twins, s)
	delete(k.peers, name)
}

// listAllPeers returns the peers and their twins. It forgets the twins that have left.
func (k *Keeper) listAllPeers() []*peer {
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.twins, func(s *session.Session, _ *peer) bool { return s.Err() != nil })
	return slices.AppendSeq(slices.Collect(maps.Values(k.peers)), maps.Values(k.twins))
}

// listPeers returns one peer for each name. Of a cloned name that is the connected one with the oldest version.
func (k *Keeper) listPeers() map[string]*peer {
	k.mu.Lock()
	peers, twins := maps.Clone(k.peers), maps.Clone(k.twins)
	k.mu.Unlock()

	for s, twin := range twins {
		name := s.Peer().Name
		p := peers[name]
		if p == nil || s.Err() != nil {
			continue
		}
		if p.session.Err() != nil || k.Fleet.CloneText(name) != "" && twin.state.Load().Serial < p.state.Load().Serial {
			peers[name] = twin
		}
	}
	return peers
}
