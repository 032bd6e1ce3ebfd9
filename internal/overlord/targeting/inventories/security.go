package inventories

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"dominion/internal/machine/inventory"
)

// The security table is read from the store only when a scrape wants it.
const (
	// rereadAfter is the age at which the table is due without a report: renames and clones change it too.
	rereadAfter = 5 * time.Minute
	// pausePerMachine is how long a table serves although reports have changed it. It gives 10 s for 1,000 machines.
	pausePerMachine = 10 * time.Millisecond
	// expireAfter is the age at which the table is no longer shown.
	expireAfter = 2 * rereadAfter
	// readWait is how long a scrape waits for a new table if the last one can still be shown.
	readWait = time.Second
)

// securityTable has the machines whose section security is known. It never changes.
type securityTable struct {
	read     time.Time
	machines map[string]securityRow
}

type securityRow struct {
	updates   int
	listsDate string // listsDate is the day of the package lists. It is empty if that is unknown, or they are frozen.
}

type securityCache struct {
	table     atomic.Pointer[securityTable]
	isChanged atomic.Bool        // isChanged reports whether a report has changed the store since the last read began.
	wanted    chan chan struct{} // wanted takes a channel to close after the next read.
}

// findUsable returns the table, or nil if there is none or it has expired.
func (c *securityCache) findUsable() *securityTable {
	if t := c.table.Load(); t != nil && time.Since(t.read) < expireAfter {
		return t
	}
	return nil
}

func (k *Keeper) isSecurityDue() bool {
	t := k.security.table.Load()
	if t == nil {
		return true
	}

	known, _ := k.Fleet.Count()
	age := time.Since(t.read)
	return age >= rereadAfter || k.security.isChanged.Load() && age >= time.Duration(known)*pausePerMachine
}

// findSecurityTable has the table read if it is due. It returns nil if no usable one is there in time.
func (k *Keeper) findSecurityTable(ctx context.Context) *securityTable {
	if !k.isSecurityDue() {
		return k.security.findUsable()
	}
	if k.security.findUsable() != nil {
		var stop context.CancelFunc
		ctx, stop = context.WithTimeout(ctx, readWait)
		defer stop()
	}

	done := make(chan struct{})
	select {
	case k.security.wanted <- done:
	case <-ctx.Done():
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
	return k.security.findUsable()
}

// serveSecurityReads reads for the scrapes, so that a read which takes longer than its scrape serves the next one.
func (k *Keeper) serveSecurityReads(ctx context.Context) {
	for {
		select {
		case done := <-k.security.wanted:
			k.refreshSecurity(ctx)
			close(done)
		case <-ctx.Done():
			return
		}
	}
}

func (k *Keeper) refreshSecurity(ctx context.Context) {
	if !k.isSecurityDue() { // Another scrape has asked first.
		return
	}
	reading, stop := context.WithTimeout(ctx, rereadAfter)
	defer stop()

	k.security.isChanged.Store(false)
	table, err := k.readSecurity(reading)
	if err == nil {
		k.security.table.Store(table)
		return
	}

	k.security.isChanged.Store(true)
	if ctx.Err() == nil {
		k.Log.Warn("cannot count the security updates", "error", err)
	}
}

// readSecurity only counts each machine's updates. Read would keep their names, and so refuse a large fleet.
func (k *Keeper) readSecurity(ctx context.Context) (*securityTable, error) {
	table, names := &securityTable{read: time.Now(), machines: make(map[string]securityRow)}, k.Fleet.Names()
	lists, err := k.Read(ctx, names, inventory.Lists, func(string) bool { return true }, 0)
	if err != nil {
		return nil, err
	}
	states, err := k.readRows(ctx, names, inventory.Security, 0)
	if err != nil {
		return nil, err
	}

	for name, s := range states {
		if s.Unknown != "" {
			continue
		}
		b, err := k.bases.load(ctx, k.Storage.DB, inventory.Security, s.row.Base)
		if err != nil {
			return nil, err
		}

		row := securityRow{listsDate: findListsDate(lists[name].Items)}
		for range b.items.Apply(s.row.Patch).All() {
			row.updates++
		}
		table.machines[name] = row
	}
	return table, nil
}

func findListsDate(lists inventory.Items) string {
	date, _ := lists.Find(inventory.ListsDate)
	_, isFrozen := lists.Find(inventory.ListsFrozen)
	if _, err := time.Parse(time.DateOnly, date); err != nil || isFrozen {
		return ""
	}
	return strings.Clone(date) // The table must not keep all items.
}
