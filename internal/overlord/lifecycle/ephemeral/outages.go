package ephemeral

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"dominion/api/apipb"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/text/phrase"
	"dominion/internal/text/truncate"
)

const (
	leastLost  = 3               // Fewer machines are no outage, however small their pool is.
	together   = 2 * time.Minute // Machines vanish at once within this time, since heartbeats are not in step.
	outageLife = 24 * time.Hour  // After this time a pool is taken to be as small as it is meant to be.
	// perStraggler is how many machines must shut down in order to excuse one that is killed beside them.
	perStraggler = 4
)

// metaOutages has the open outages, by pool.
var metaOutages = meta.NewKey[map[string]outage]("ephemeral_outages", meta.JSON, meta.Warn)

// outage is the loss of most of a pool.
type outage struct {
	Since time.Time `json:"since"`
	Lost  int       `json:"lost"`
	Size  int       `json:"size"`  // Size counts the pool's machines before.
	Names string    `json:"names"` // Names are for people, and may be cut.

	IsUnseen bool `json:"unseen,omitempty"` // IsUnseen reports whether the overlord was not listening when they left.
}

// loss is a machine that has shut down, or has vanished and stayed offline for long enough to count.
type loss struct {
	pool      string
	at        time.Time
	isOrderly bool
	isUnseen  bool
}

// outages finds the pools that have lost most of their machines at once. A machine that shuts down in order is not
// lost, because a pool may be scaled in by any amount.
type outages struct {
	mu       sync.Mutex
	losses   map[string]loss
	open     map[string]outage
	unwanted map[string]bool // unwanted has the pools whose tokens an operator has all revoked.
	isDirty  bool
}

// noteLosses adds the machines that count as lost, and removes those that are back or whose loss is old.
// missing is returns.missing.
func (o *outages) noteLosses(
	machines []ownMachine, counted map[string]time.Duration, missing map[string]time.Time, awayAfter time.Duration,
) {
	if o.losses == nil {
		o.losses = make(map[string]loss)
	}
	maps.DeleteFunc(o.losses, func(_ string, l loss) bool { return time.Since(l.at) > awayAfter+returnTime+2*together })
	for _, m := range machines {
		switch since, isMissing := missing[m.Name]; {
		case m.state.Session != nil:
			delete(o.losses, m.Name)
		case isMissing && counted[m.Name] >= min(m.After, awayAfter):
			o.losses[m.Name] = loss{pool: m.Pool, at: since, isUnseen: true}
		case isMissing:
		case !m.state.HasVanished():
			o.losses[m.Name] = loss{pool: m.Pool, at: m.state.Since, isOrderly: true}
		case counted[m.Name] >= min(m.After, awayAfter):
			o.losses[m.Name] = loss{pool: m.Pool, at: m.state.Since}
		}
	}
}

// review opens and closes outages. alive counts the machines of each pool that are connected.
func (o *outages) review(alive map[string]int, now time.Time) {
	newest, lost, orderly := make(map[string]time.Time), make(map[string][]string), make(map[string]int)
	for _, l := range o.losses {
		if !l.isOrderly && l.at.After(newest[l.pool]) {
			newest[l.pool] = l.at
		}
	}
	for name, l := range o.losses {
		switch {
		case newest[l.pool].Sub(l.at) > together:
		case l.isOrderly:
			orderly[l.pool]++
		default:
			lost[l.pool] = append(lost[l.pool], name)
		}
	}

	if o.open == nil {
		o.open = make(map[string]outage)
	}
	for pool, names := range lost {
		known, isOpen := o.open[pool]
		spared := alive[pool] + orderly[pool]/perStraggler
		if len(names) < leastLost || len(names) <= spared || len(names) <= known.Lost || o.unwanted[pool] {
			continue
		}
		if !isOpen {
			known.Since = newest[pool]
		}
		known.Lost, known.Size = len(names), len(names)+alive[pool]
		known.IsUnseen = !slices.ContainsFunc(names, func(name string) bool { return !o.losses[name].isUnseen })
		known.Names = truncate.Marked(phrase.ReadableNames(names), maxNoticeNames)
		o.open[pool], o.isDirty = known, true
	}

	for pool, known := range o.open {
		if 2*alive[pool] >= known.Size || now.Sub(known.Since) > outageLife || o.unwanted[pool] {
			delete(o.open, pool)
			maps.DeleteFunc(o.losses, func(_ string, l loss) bool { return l.pool == pool })
			o.isDirty = true
		}
	}
}

func (o *outages) setUnwanted(pools map[string]bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.unwanted = pools
}

func (o *outages) listNotices() (notices []*apipb.Notice) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, pool := range slices.Sorted(maps.Keys(o.open)) {
		x := o.open[pool]
		text := fmt.Sprintf("%d of the %d ephemeral machines of pool %s went offline together at %s, without "+
			"shutting down: %s",
			x.Lost, x.Size, pool, phrase.StampOf(&x.Since), x.Names)
		if x.IsUnseen {
			text = fmt.Sprintf("%d of the %d ephemeral machines of pool %s have not reconnected since the overlord "+
				"came back at %s; unless the pool was scaled in meanwhile, they are lost: %s",
				x.Lost, x.Size, pool, phrase.StampOf(&x.Since), x.Names)
		}
		notices = append(notices, &apipb.Notice{Subject: eventstore.OutageSubject, Level: apipb.NoticeWarning, Text: text})
	}
	return notices
}

func (k *Keeper) loadOutages(ctx context.Context) (err error) {
	k.outages.open, _, err = metaOutages.Get(ctx, k.Storage.DB)
	return err
}

// watchPools brings the outages up to date, and stores them.
func (k *Keeper) watchPools(
	ctx context.Context, machines []ownMachine, counted map[string]time.Duration, now time.Time,
) error {
	alive := make(map[string]int)
	for _, m := range machines {
		if m.state.Session != nil {
			alive[m.Pool]++
		}
	}

	o := &k.outages
	o.mu.Lock()
	o.noteLosses(machines, counted, k.returns.missing, k.Config.Presence.AwayAfter())
	o.review(alive, now)
	open, isDirty := maps.Clone(o.open), o.isDirty
	o.isDirty = false
	o.mu.Unlock()
	if !isDirty {
		return nil
	}

	err := k.Storage.DB.Update(ctx, func(tx *store.Tx) error { return metaOutages.Set(ctx, tx, open) })
	o.mu.Lock()
	defer o.mu.Unlock()
	o.isDirty = o.isDirty || err != nil
	return err
}
