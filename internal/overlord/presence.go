package overlord

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/session"
	"dominion/internal/store"
	"dominion/internal/truncate"
	"dominion/target"
)

// PresenceConfig says when a machine that is away raises an event.
type PresenceConfig struct {
	// After is how long a machine has had no session by then. Zero: 5 minutes.
	After Duration `yaml:"after"`
}

const (
	defaultAwayAfter = 5 * time.Minute
	aliveEvery       = 20 * time.Second // bounds the error of "last seen" after the overlord was killed
	metaAlive        = "alive_ms"       // when the overlord last had its sessions
)

// presence keeps when and why sessions ended, and raises events about machines that stay away.
type presence struct {
	o     *Overlord
	after time.Duration
	began time.Time     // when machines could connect first
	open  []store.Event // about machines that are away or cloned; owned by raise

	mu      sync.Mutex
	unsaved map[string]bool // machines whose session has ended
	alive   time.Time       // as stored
}

// whyAway says why a session ended, for people.
func whyAway(err error) string {
	if errors.Is(err, session.ErrDead) {
		return "no heartbeat for " + session.DeadAfter.String()
	}
	if g, ok := errors.AsType[*session.Goaway](err); ok {
		if g.Code == call.Unavailable {
			return "agent stopped"
		}
		return "agent left: " + truncate.Line(g.Reason, maxRefusal)
	}
	if e, ok := errors.AsType[*call.Error](err); ok && e.Code != call.SessionLost {
		return truncate.Line(e.Detail, maxRefusal)
	}
	return "connection lost"
}

// awayText returns "away since 04:19 UTC (agent stopped)".
func awayText(since, now time.Time, why string) string {
	layout := "15:04 UTC"
	if since.UTC().Format(time.DateOnly) != now.UTC().Format(time.DateOnly) {
		layout = time.DateOnly + " " + layout
	}
	return fmt.Sprintf("away since %s (%s)", since.UTC().Format(layout), why)
}

// load reads who was seen when. Sessions without a stored end have ended with the last overlord.
func (p *presence) load(ctx context.Context, o *Overlord) error {
	p.o, p.after, p.began, p.alive = o, cmp.Or(time.Duration(o.cfg.Presence.After), defaultAwayAfter), time.Now(), time.Now()
	text, err := o.storage.db.Meta(ctx, metaAlive)
	if err != nil && !errors.Is(err, store.ErrNotFound) {
		return err
	}
	alive, _ := strconv.ParseInt(text, 10, 64) // zero at the first start
	rows, err := o.storage.db.Minions(ctx, false)
	if err != nil {
		return err
	}
	if p.open, err = o.storage.db.OpenEventsOf(ctx, ownSource); err != nil {
		return err
	}
	o.fleet.mu.Lock()
	defer o.fleet.mu.Unlock()
	for _, r := range rows {
		if m := o.fleet.known[r.Name]; m != nil && !r.LastSeen.IsZero() {
			if m.since, m.reason = r.LastSeen, r.Away; r.Away == "" {
				m.since, m.reason = time.UnixMilli(max(alive, ms(r.LastSeen))), "not connected since the overlord started"
				p.left(r.Name)
			}
		}
	}
	for _, e := range p.open {
		if m := o.fleet.known[e.Machine]; m != nil && e.Name == cloneEvent {
			o.fleet.clones[e.Machine] = &clone{key: e.Value, text: e.Text, seen: p.began}
		}
	}
	return nil
}

// left notes that the end of a session has to be stored.
func (p *presence) left(names ...string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.unsaved == nil {
		p.unsaved = make(map[string]bool)
	}
	for _, name := range names {
		p.unsaved[name] = true
	}
}

// store writes all ends of sessions in one transaction, and that the other sessions still last.
func (p *presence) store(ctx context.Context) error {
	_, up := p.o.fleet.count()
	p.mu.Lock()
	due := len(p.unsaved) > 0 || up > 0 && time.Since(p.alive) >= aliveEvery
	p.mu.Unlock()
	if !due {
		return nil
	}
	return p.write(ctx)
}

func (p *presence) write(ctx context.Context) error {
	now := time.Now()
	p.mu.Lock()
	names := slices.Collect(maps.Keys(p.unsaved))
	p.unsaved, p.alive = nil, now
	p.mu.Unlock()
	err := p.o.storage.db.Update(ctx, func(tx *store.Tx) error {
		for _, name := range names {
			if m, ok := p.o.fleet.look(name); ok && m.session == nil {
				if err := tx.MinionLeft(ctx, name, m.since, m.reason); err != nil {
					return err
				}
			}
		}
		return tx.SetMeta(ctx, metaAlive, strconv.FormatInt(ms(now), 10))
	})
	if err != nil {
		p.left(names...)
	}
	return err
}

// stop stores the moment at which the overlord ends its sessions. It waits for a second at most.
func (p *presence) stop(ctx context.Context) {
	if p.o.storage.problem() != "" {
		return
	}
	ctx, done := context.WithTimeout(ctx, time.Second)
	p.o.background.Go(func() {
		defer done()
		if err := p.write(ctx); err != nil {
			p.o.log.Debug("presence not stored", "error", err)
		}
	})
	<-ctx.Done()
}

// addPresence names in a status the machines that are away or cloned.
func (f *fleet) addPresence(out *apipb.StatusResponse) {
	const named = 10
	f.mu.RLock()
	defer f.mu.RUnlock()
	out.Away = uint64(len(f.known) - f.up)
	var away []string
	for i := 0; i < len(f.names) && len(away) < min(named, int(out.Away)); i++ {
		if f.known[f.names[i]].session == nil {
			away = append(away, f.names[i])
		}
	}
	out.AwayNames, out.ClonedNames = target.Fold(away), target.Fold(slices.Collect(maps.Keys(f.clones)))
}
