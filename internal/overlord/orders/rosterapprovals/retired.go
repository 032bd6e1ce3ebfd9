package rosterapprovals

import (
	"context"

	"dominion/internal/overlord/shared/directory"
)

// forgetPeers drops the last known roster of machines that are gone.
func (k *Keeper) forgetPeers(_ context.Context, c directory.Change) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, name := range c.Names.List() {
		if p := k.peers[name]; p != nil && p.session.Err() != nil {
			delete(k.peers, name)
		}
	}
	return nil
}
