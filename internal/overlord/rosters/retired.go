package rosters

import "context"

// Forget drops the last known roster of machines that were retired.
func (k *Keeper) Forget(_ context.Context, machines []string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, name := range machines {
		if p := k.peers[name]; p != nil && p.session.Err() != nil {
			delete(k.peers, name)
		}
	}
	return nil
}
