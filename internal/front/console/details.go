package console

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dominion/internal/front/machinelist"
	"dominion/internal/sys/await"
)

const (
	needLasts     = time.Minute // The list stays detailed for this long after a page has needed that.
	maxCachedRows = 32          // A list keeps this many answers about the rows of pages.
)

// need records when a page has last needed something.
type need struct{ at atomic.Pointer[time.Time] }

func (n *need) renew() { n.at.Store(new(time.Now())) }

func (n *need) isRecent() bool {
	at := n.at.Load()
	return at != nil && time.Since(*at) < needLasts
}

// wantField makes the next lists have a field of every machine. It reports whether l has that field already.
func (f *fleet) wantField(l *machineList, field string) (hasField bool) {
	switch _, err := machinelist.FieldOf(field); {
	case err != nil || machinelist.IsInOutline(field):
		return true
	case strings.HasPrefix(field, "facts."):
		f.needsFacts.renew()
		hasField = !l.lacksFacts
	default:
		f.needsRows.renew()
		hasField = !l.lacksRows
	}

	if !hasField {
		await.Notify(f.needed)
	}
	return hasField
}

// listMachinesWith returns the newest list that has a field of every machine, and waits for one if necessary.
func (r *request) listMachinesWith(ctx context.Context, field string) (*machineList, error) {
	for {
		l, err := r.listMachines(ctx)
		if err != nil || r.fleet.wantField(l, field) {
			return l, err
		}
		if l.err != nil {
			return nil, l.err
		}
		select {
		case <-l.replaced:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// rowCache has the rows that pages have asked for since a list was made. The zero value is ready.
type rowCache struct {
	mu      sync.Mutex
	answers map[rowQuestion][]machinelist.Machine
}

type rowQuestion struct {
	names    string // names is folded.
	hasFacts bool
}

func (c *rowCache) find(q rowQuestion) (rows []machinelist.Machine, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	rows, ok = c.answers[q]
	return rows, ok
}

func (c *rowCache) add(q rowQuestion, rows []machinelist.Machine) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.answers == nil || len(c.answers) == maxCachedRows {
		c.answers = make(map[rowQuestion][]machinelist.Machine)
	}
	c.answers[q] = rows
}

// completeRows returns some machines of a list with all their fields, and with facts if asked. It leaves out a machine
// that has left the fleet since.
func (c *Console) completeRows(
	ctx context.Context, l *machineList, shown []machinelist.Machine, facts bool,
) (complete []machinelist.Machine, err error) {
	if isLacking := l.lacksRows || facts && l.lacksFacts; !isLacking || len(shown) == 0 {
		return shown, nil
	}

	q := rowQuestion{listNames(shown).String(), facts}
	rows, ok := l.shown.find(q)
	if !ok {
		if rows, err = l.Describe(ctx, c.conn, q.names, facts); err != nil {
			return nil, err
		}
		l.shown.add(q, rows)
	}

	for _, m := range shown {
		at := slices.IndexFunc(rows, func(r machinelist.Machine) bool { return r.Name == m.Name && r.Via == m.Via })
		if at < 0 && len(l.find(m.Name)) == 1 { // Its best route has changed.
			at = slices.IndexFunc(rows, func(r machinelist.Machine) bool { return r.Name == m.Name })
		}
		if at >= 0 {
			complete = append(complete, rows[at])
			complete[len(complete)-1].Groups = m.Groups
		}
	}
	return complete, nil
}
