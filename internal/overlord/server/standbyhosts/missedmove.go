package standbyhosts

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/text/nameset"
	"dominion/internal/text/shellword"
	"dominion/internal/text/truncate"
	"dominion/internal/work/job"
	"dominion/target"
)

// metaMove holds the machines that lack the announced addresses.
var metaMove = meta.NewKey[moveRecord]("move", meta.JSON, meta.Warn)

const (
	methodMove = "agent.move"
	moveTime   = time.Minute // moveTime is how long a connected machine may take to answer that order.
	maxNames   = 200         // maxNames limits the bytes of the names in a notice.
)

// moveRecord is the progress of the last announced move.
type moveRecord struct {
	Addresses []string  `json:"addresses"`
	At        time.Time `json:"at"`
	Hosts     []string  `json:"hosts"`    // Hosts is what ListHosts returned then.
	Missed    string    `json:"missed"`   // Missed has the folded machines that have not confirmed.
	NamedAt   time.Time `json:"named_at"` // NamedAt is when they had these names.
}

// dropReplaced removes the addresses that hosts have given up for those of the move. The first is this host's own.
func (r *moveRecord) dropReplaced(hosts []string) []string {
	isUnknown := func(address string) bool { return !slices.Contains(hosts, address) }
	if r == nil || len(hosts) == 0 || len(r.Addresses) < len(r.Hosts) || slices.ContainsFunc(r.Addresses, isUnknown) {
		return hosts
	}

	own := hosts[0]
	return slices.DeleteFunc(hosts, func(address string) bool {
		return address != own && slices.Contains(r.Hosts, address) && !slices.Contains(r.Addresses, address)
	})
}

// moveProgress tracks which machines have followed a move.
type moveProgress struct {
	record atomic.Pointer[moveRecord] // record is nil unless a move was recorded.

	// The command announces a move after it has given the order, so the first results come earlier.
	mu        sync.Mutex // mu is also held while record changes.
	lastOrder []string   // lastOrder has the addresses of the last result.
	confirmed []string   // confirmed has the machines that have taken them.
}

func (hs *Host) loadMove(ctx context.Context) error {
	record, found, err := metaMove.Get(ctx, hs.Storage.DB)
	if found {
		hs.move.record.Store(&record)
	}
	return errors.Join(err, hs.LoadAnnounced(ctx))
}

// beginMove notes which machines must confirm new addresses. Later ones get them from their install line.
func (hs *Host) beginMove(ctx context.Context, addresses []string) error {
	hs.move.mu.Lock()
	defer hs.move.mu.Unlock()
	if r := hs.move.record.Load(); r != nil && slices.Equal(r.Addresses, addresses) {
		return nil
	}

	missed := hs.Fleet.Names()
	if slices.Equal(hs.move.lastOrder, addresses) {
		missed = nameset.Subtract(missed, hs.move.confirmed)
	}
	return hs.saveMoveLocked(ctx, moveRecord{Addresses: addresses, At: time.Now(), Hosts: hs.ListHosts()}, missed)
}

// NoteMoved is told of the machines on which an order has succeeded, and counts those of agent.move.
func (hs *Host) NoteMoved(ctx context.Context, p *job.Plan, machines []string) {
	var in struct {
		Overlord  string   `json:"overlord"`
		Addresses []string `json:"addresses"`
		DryRun    bool     `json:"dry_run"`
	}
	if p.Order.Method != methodMove || json.Unmarshal(p.Args, &in) != nil {
		return
	}
	if in.DryRun || in.Overlord != hs.Config.Name {
		return
	}

	hs.move.mu.Lock()
	defer hs.move.mu.Unlock()
	if !slices.Equal(hs.move.lastOrder, in.Addresses) {
		hs.move.lastOrder, hs.move.confirmed = in.Addresses, nil
	}
	hs.move.confirmed = nameset.Sort(append(hs.move.confirmed, machines...))

	// A later order may give some machines other addresses on purpose.
	if r := hs.move.record.Load(); r != nil && (slices.Equal(r.Addresses, in.Addresses) || p.Created.After(r.At)) {
		if err := hs.excuseLocked(ctx, r, machines); err != nil {
			hs.Log.Warn("cannot store the progress of the move to a new address", "error", err)
		}
	}
}

func (hs *Host) excuseLocked(ctx context.Context, r *moveRecord, machines []string) error {
	missed := nameset.Subtract(hs.listMissed(r), slices.Sorted(slices.Values(machines)))
	if target.Fold(missed) == r.Missed {
		return nil
	}
	return hs.saveMoveLocked(ctx, *r, missed)
}

func (hs *Host) saveMoveLocked(ctx context.Context, r moveRecord, missed []string) error {
	r.Missed, r.NamedAt = target.Fold(missed), time.Now()
	hs.move.record.Store(&r)
	return hs.Storage.DB.Update(ctx, func(tx *store.Tx) error { return metaMove.Set(ctx, tx, r) })
}

// listMissed returns the enrolled machines that have not confirmed, sorted and under their present names.
func (hs *Host) listMissed(r *moveRecord) []string {
	missed, _ := target.Unfold(r.Missed) // saveMoveLocked has folded them.
	for _, rename := range hs.Storage.Renames() {
		hasHappened := rename.Stage == storage.RenameCarried || rename.Stage == storage.RenameDone
		if hasHappened && rename.At.After(r.NamedAt) && slices.Contains(missed, rename.Old) {
			missed = append(missed, rename.New)
		}
	}

	enrolled := hs.Fleet.Names()
	return nameset.Sort(slices.DeleteFunc(missed, func(name string) bool { return !nameset.Contains(enrolled, name) }))
}

// describeMissed returns "" unless a machine lacks the addresses and is not just getting them.
func (hs *Host) describeMissed(r *moveRecord) string {
	missed := slices.DeleteFunc(hs.listMissed(r), func(name string) bool {
		s := hs.Fleet.Session(name)
		return s != nil && s.Since().Before(r.At) && time.Since(r.At) < moveTime
	})
	if len(missed) == 0 {
		return ""
	}

	names, addresses := target.Fold(missed), strings.Join(r.Addresses, ",")
	fix := "dominion move " + shellword.Quote(addresses)
	if len(names) <= maxNames {
		fix += " " + shellword.Quote(names)
	}
	return fmt.Sprintf("the new address is not confirmed by %s; while the old address still works, run: %s "+
		"--wait-for 7d --async",
		truncate.Marked(names, maxNames), fix)
}

// describeLostFailover returns "" unless a move has named fewer hosts than the overlord had, and still has.
func (hs *Host) describeLostFailover(r *moveRecord) string {
	hosts := hs.ListHosts()
	isAlone := !hs.hasHosts() && time.Since(hs.Started) > 3*keysEvery
	if isAlone || len(r.Addresses) >= min(len(r.Hosts), len(hosts)) {
		return ""
	}

	all := nameset.Sort(slices.Concat(r.Addresses, hosts))
	return fmt.Sprintf("the last move listed only %d of %d hosts, so machines may not reconnect after a failover; "+
		"run: dominion move %s", len(r.Addresses), len(hosts), shellword.Quote(strings.Join(all, ",")))
}
