package confddata

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/store"
	"dominion/internal/sys/await"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/cluster"
	"dominion/target"
)

// Timing of automatic changes.
const (
	gatherFor   = time.Second // changes of the inventory within this time make one version
	addressHold = time.Minute // minimum time between two changes of a machine's address
	lookAgain   = time.Minute
)

// inventoryReader converts the fleet to cluster.Machine values. It damps flapping addresses, so that not
// every change makes a version.
type inventoryReader struct {
	mu   sync.Mutex
	from map[string]machineAddress // where a machine's sessions came from
}

type machineAddress struct {
	address string
	changed time.Time // zero: unchanged since the start
}

// seen returns the address to publish for a machine whose session comes from address.
func (w machineAddress) seen(address string, now time.Time) machineAddress {
	switch {
	case address == "" || address == w.address:
	case w.address == "":
		w.address = address
	case now.Sub(w.changed) >= addressHold:
		w = machineAddress{address, now}
	}
	return w
}

// load reads the address of each machine's last session.
func (i *inventoryReader) load(ctx context.Context, db *store.DB) error {
	rows, err := db.Minions(ctx, false)
	if err != nil {
		return err
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.from = make(map[string]machineAddress, len(rows))
	for _, r := range rows {
		if a := addressOf(r.Address); a != "" {
			i.from[r.Name] = machineAddress{address: a}
		}
	}
	return nil
}

// addressOf returns the host part of a connection's address, or "" if a node cannot have that address.
func addressOf(hostport string) string {
	host, _, err := net.SplitHostPort(hostport)
	if err != nil {
		return ""
	}
	a, err := cluster.ParseAddress(host)
	if err != nil {
		return ""
	}
	return a
}

// machines returns the inventory at time now.
func (i *inventoryReader) machines(f *sessiontable.Fleet, now time.Time) []cluster.Machine {
	i.mu.Lock()
	defer i.mu.Unlock()
	names := f.Names()
	out, known := make([]cluster.Machine, 0, len(names)), make(map[string]machineAddress, len(names))
	for _, n := range names {
		w := i.from[n]
		if s := f.Session(n); s != nil {
			w = w.seen(addressOf(s.RemoteAddr().String()), now)
		}
		known[n] = w
		out = append(out, cluster.Machine{Name: n, Address: w.address})
	}
	i.from = known // drops machines that are no longer enrolled
	return out
}

// InventoryChanged signals that the inventory may have changed. It does not block.
func (k *Keeper) InventoryChanged() {
	await.Notify(k.kick)
}

// Run keeps the cluster's nodes in sync with the inventory until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	k.signAgain(ctx) // the certificate may have been renewed before Run began
	again := time.NewTicker(lookAgain)
	defer again.Stop()
	gather := time.NewTimer(gatherFor)
	defer gather.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-again.C:
			k.signAgain(ctx)
			k.sync(ctx)
		case <-gather.C:
			k.sync(ctx)
		case <-k.kick:
			select {
			case <-gather.C:
			default:
			}
			gather.Reset(gatherFor)
			select { // batch the changes that arrive meanwhile
			case <-ctx.Done():
				return
			case <-gather.C:
			}
			k.sync(ctx)
		}
	}
}

// sync makes a version if the inventory has changed.
func (k *Keeper) sync(ctx context.Context) {
	if k.now.Load() == nil {
		return
	}
	_, _, err := k.apply(ctx, change{
		actor: k.Actor(), action: "cluster.sync", subject: "nodes", detail: "the inventory changed", tell: nodesChanged,
		make: func(v *version) (*cluster.Document, error) {
			return v.doc.Apply(time.Now(), k.inventory())
		},
	})
	if err != nil && ctx.Err() == nil {
		k.Log.Warn("cannot update the cluster data from the inventory; retrying", "error", err)
	}
}

// inventory returns the change that syncs the nodes with the inventory.
func (k *Keeper) inventory() cluster.Change {
	return cluster.Sync(k.reader.machines(&k.Fleet, time.Now()))
}

// nodesChanged describes the nodes that were added, removed or moved between two versions.
func nodesChanged(before, after *cluster.Document) string {
	was := make(map[string]string)
	for _, n := range before.Nodes() {
		was[n.Name] = n.Primary
	}
	var came, moved, gone []string
	for _, n := range after.Nodes() {
		switch ip, ok := was[n.Name]; {
		case !ok:
			came = append(came, n.Name)
		case ip != n.Primary:
			moved = append(moved, n.Name)
		}
		delete(was, n.Name)
	}
	for n := range was {
		gone = append(gone, n)
	}
	var b strings.Builder
	for _, c := range []struct {
		what  string
		names []string
	}{{"new", came}, {"other address", moved}, {"gone", gone}} {
		if len(c.names) > 0 {
			fmt.Fprintf(&b, "; %s: %s", c.what, truncate.Bytes(target.Fold(c.names), 1000))
		}
	}
	return b.String()
}

// signAgain re-signs the current version after the overlord's certificate was renewed. A later candidate
// would refuse an expired certificate.
func (k *Keeper) signAgain(ctx context.Context) {
	if k.lock(ctx) != nil {
		return
	}
	defer k.unlock()
	v := k.now.Load()
	if v == nil || k.signer == nil || k.signer.Equal(k.Keys.Server.Load().Leaf) {
		return
	}
	next := *v
	next.made = time.UnixMilli(time.Now().UnixMilli())
	signer, err := k.signHeader(&next)
	if err == nil {
		err = k.Storage.DB.Update(ctx, func(tx *store.Tx) error { return tx.SetClusterHeader(ctx, next.serial, next.header) })
	}
	if err != nil {
		k.Log.Warn("cannot sign the cluster data with the renewed certificate; retrying", "error", err)
		return
	}
	k.signer = signer
	k.now.Store(&next)
	k.candidates.announce(&next)
}
