package console

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/front/machinelist"
	"dominion/internal/modules/metric"
	"dominion/internal/sys/await"
	"dominion/target"
)

const (
	pulseEvery    = time.Second
	pulseTimeout  = 5 * time.Second
	deniedPause   = 10 * time.Second // Each refusal goes on the audit log.
	longestRest   = time.Minute      // What depends on the clock is asked for at least this often.
	changeTimeout = 15 * time.Second // The overlord waits for a change for 10 s.
	maxOpenEvents = 1000
)

// watchMethod gives the samples for graphs. Lists fold or omit its jobs, since every look at a machine makes one.
const watchMethod = metric.WatchMethod

// fleet asks the overlord for what most pages show, once for all of them.
type fleet struct {
	conn           *client.Conn
	pulsed, listed chan struct{} // Each is closed after the first attempt.
	pulse          atomic.Pointer[pulse]
	list           atomic.Pointer[machineList]

	needsRows, needsFacts need          // A page needs these of all machines.
	needed                chan struct{} // needed has room for one signal that the list lacks something.
}

// pulse is what is cheap enough to ask for every second. It does not change once it is stored.
type pulse struct {
	status *apipb.StatusResponse // It is the last one that came, or nil.
	events []document.Event      // They are open.
	jobs   []client.JobInfo      // They are open.
	lack   error                 // It says why events or jobs are missing.
	err    error                 // It says why the overlord gives no status.
	since  time.Time             // It is the time of the first such error.

	isViewLimited bool // isViewLimited reports whether the operator's rights may hide entries of a list.

	// activeAt is when the audit log last grew, or the number of online machines changed.
	activeAt time.Time

	recent      reply[[]client.JobInfo] // recent is set when a page first needs it.
	askedRecent sync.Once

	version  uint64        // version is that of the overlord's state, or 0 if the state can change at any time.
	replaced chan struct{} // replaced is closed when the next pulse is stored.
}

// machineList has the machines of all levels. It does not change once it is stored.
type machineList struct {
	machinelist.Survey
	names   []string // These are sorted and unique, as are below and the members of groups.
	below   []string // These are behind sub-overlords.
	groups  map[string][]string
	labels  []string        // These are the fields of the labels in use.
	counted document.Status // It has the keys about machines, for the whole tree.
	factsAt time.Time
	err     error // It says why the list is old.

	// The list is usually an outline. Pages then ask for the rows that they show.
	lacksRows, lacksFacts bool
	shown                 *rowCache
	replaced              chan struct{} // replaced is closed when the next list is stored.
}

// lookAtFleet returns the newest pulse, which may have an error.
func (c *Console) lookAtFleet(ctx context.Context) (*fleet, *pulse) {
	fresh := &fleet{
		conn: c.conn, pulsed: make(chan struct{}), listed: make(chan struct{}), needed: make(chan struct{}, 1),
	}
	f, _ := c.fleets.look(c, "", fresh) // One key is never too many.
	select {
	case <-f.pulsed:
		return f, f.pulse.Load()
	case <-ctx.Done():
		return f, &pulse{err: ctx.Err()}
	}
}

// listMachines returns the newest list of machines.
func (r *request) listMachines(ctx context.Context) (*machineList, error) {
	select {
	case <-r.fleet.listed:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	l := r.fleet.list.Load()
	if l.groups == nil {
		return nil, l.err
	}
	return l, nil
}

func (f *fleet) work(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { f.keepListing(ctx) })

	p := &pulse{replaced: f.pulsed}
	for version := uint64(0); ; version = f.awaitChange(ctx, p) {
		old := p
		p = f.takePulse(ctx, old)
		p.version = version
		p.replaced = make(chan struct{})
		f.pulse.Store(p)
		close(old.replaced)

		pause := pulseEvery
		if p.err != nil && !isOutage(p.err) || call.CodeOf(p.lack) == call.Denied {
			pause = deniedPause
		}
		if err := await.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// awaitChange waits until a pulse may be out of date, and returns the version for the next one.
func (f *fleet) awaitChange(ctx context.Context, p *pulse) (version uint64) {
	if p.err != nil || p.lack != nil {
		return 0
	}

	for began := time.Now(); ; {
		limited, stop := context.WithTimeout(ctx, changeTimeout)
		resp, _ := f.conn.Fleet.AwaitChange(limited, &apipb.AwaitChangeRequest{Version: p.version}) // Status tells why.
		stop()
		version = resp.GetVersion()
		if version == 0 || version != p.version || time.Since(began) >= longestRest {
			return version
		}
	}
}

// listRecentJobs returns the newest jobs. The caller must not change them.
func (p *pulse) listRecentJobs(ctx context.Context, conn *client.Conn) ([]client.JobInfo, error) {
	p.askedRecent.Do(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), pulseTimeout) // Other pages get the reply too.
		defer cancel()
		p.recent.value, p.recent.err = conn.Jobs(ctx, client.JobFilter{Limit: 50})
	})
	return p.recent.value, p.recent.err
}

// awaitNext waits for the next pulse, unless the state can change at any time.
func (p *pulse) awaitNext(ctx context.Context, orElse <-chan struct{}) {
	if p == nil || p.version == 0 {
		return
	}
	select {
	case <-p.replaced:
	case <-orElse:
	case <-ctx.Done():
	}
}

// takePulse asks its questions together, unless the last status has failed: each refusal may go on the audit log.
func (f *fleet) takePulse(ctx context.Context, old *pulse) *pulse {
	ctx, cancel := context.WithTimeout(ctx, pulseTimeout)
	defer cancel()
	var wg sync.WaitGroup
	p := new(pulse)
	if old.err == nil {
		wg.Go(func() { f.addOpenWork(ctx, p) })
	}

	resp, err := f.conn.Fleet.Status(ctx, &apipb.StatusRequest{})
	if err != nil && ctx.Err() != nil {
		err = call.Errorf(call.Unavailable, "no answer from %s within %s", f.conn.Where(), pulseTimeout)
	}
	if err != nil {
		cancel()
		wg.Wait()
		return &pulse{status: old.status, err: err, since: cmp.Or(old.since, time.Now())}
	}

	if old.err != nil {
		f.addOpenWork(ctx, p)
	}
	wg.Wait()
	p.status = resp
	p.activeAt = old.activeAt
	hasChanged := resp.GetLogSize() != old.status.GetLogSize() || resp.GetConnected() != old.status.GetConnected()
	if hasChanged || old.err != nil {
		p.activeAt = time.Now()
	}
	return p
}

// isResting reports whether a question about inventories, which was asked at some pulse, can still wait. Without a
// version it waits for as long as the fleet had been quiet. That has a limit, because a scan is no activity.
func (f *fleet) isResting(asked time.Time, at *pulse) bool {
	now := f.pulse.Load()
	if now.version != 0 {
		return now.version == at.version && time.Since(asked) < time.Hour
	}
	return time.Since(asked) < min(asked.Sub(now.activeAt), longestRest)
}

// addOpenWork gives a pulse the open events and jobs, and says whether these may be incomplete.
func (f *fleet) addOpenWork(ctx context.Context, p *pulse) {
	var wg sync.WaitGroup
	wg.Go(func() {
		p.events, p.lack = listEvents(ctx, f.conn, &apipb.EventsRequest{Open: true, Limit: maxOpenEvents + 1})
		slices.SortStableFunc(p.events, func(a, b document.Event) int { return cmp.Compare(b.Level, a.Level) })
	})
	var rightsErr error
	wg.Go(func() { p.isViewLimited, rightsErr = askIsViewLimited(ctx, f.conn) })
	jobs, err := f.conn.Jobs(ctx, client.JobFilter{Open: true})
	wg.Wait()
	p.jobs, p.lack = withoutGraphJobs(jobs), cmp.Or(p.lack, err, rightsErr)
}

func withoutGraphJobs(jobs []client.JobInfo) []client.JobInfo {
	return slices.DeleteFunc(jobs, func(j client.JobInfo) bool { return j.Method == watchMethod })
}

// keepListing asks for the machines again and again. The pause grows with the fleet, so the overlord's load does not.
func (f *fleet) keepListing(ctx context.Context) {
	l := f.takeList(ctx, &machineList{})
	f.list.Store(l)
	close(f.listed)
	for at := (*pulse)(nil); ctx.Err() == nil; {
		select {
		case <-time.After(l.pause()):
			if l.err == nil {
				at.awaitNext(ctx, f.needed)
			}
		case <-f.needed:
		case <-ctx.Done(): // The last list has an error, so no page waits for another.
		}
		at = f.pulse.Load()
		old := l
		l = f.takeList(ctx, old)
		f.list.Store(l)
		close(old.replaced)
	}
}

func (l *machineList) pause() time.Duration {
	return time.Second + time.Duration(len(l.Machines))*400*time.Microsecond
}

// takeList returns the next list, or the old one with an error.
func (f *fleet) takeList(ctx context.Context, old *machineList) *machineList {
	l, err := f.askForList(ctx, old)
	if err != nil {
		kept := *old
		kept.err, kept.replaced = err, make(chan struct{})
		return &kept
	}

	l.shown, l.replaced = new(rowCache), make(chan struct{})
	l.index()
	return l
}

// askForList asks for an outline, and for more only while a page needs it.
func (f *fleet) askForList(ctx context.Context, old *machineList) (*machineList, error) {
	if p := f.pulse.Load(); p != nil && p.err != nil {
		return nil, p.err
	}
	o, err := machinelist.TakeOutline(ctx, f.conn)
	switch {
	case err != nil:
		return nil, err
	case !o.HasCensus || f.needsFacts.isRecent():
		return f.askForFacts(ctx, o.Status, old)
	case f.needsRows.isRecent():
		s, err := machinelist.Take(ctx, f.conn, o.Status, false)
		return &machineList{Survey: s, lacksFacts: true}, err
	}
	return &machineList{Survey: o.Survey, labels: o.LabelPaths, lacksRows: true, lacksFacts: true}, nil
}

// askForFacts returns a list with facts. They are most of its size, so they come from the old list while they are
// current. They are missing if they do not fit into one answer.
func (f *fleet) askForFacts(
	ctx context.Context, status *apipb.StatusResponse, old *machineList,
) (l *machineList, err error) {
	l = &machineList{factsAt: old.factsAt}
	refreshFacts := func() bool {
		l.factsAt = time.Now()
		s, err := machinelist.Take(ctx, f.conn, status, true)
		if err == nil {
			l.Survey = s
		}
		return err == nil
	}
	if old.factsAt.IsZero() && refreshFacts() {
		return l, nil
	}

	if l.Survey, err = machinelist.Take(ctx, f.conn, status, false); err != nil {
		return nil, err
	}
	if !l.keepFacts(old) && time.Since(l.factsAt) > 5*l.pause() {
		refreshFacts()
	}
	return l, nil
}

// index fills in what pages look up.
func (l *machineList) index() {
	l.groups = make(map[string][]string)
	if !l.lacksRows {
		l.labels = machinelist.LabelPaths(l.Machines)
	}
	for _, m := range l.Machines {
		l.names = append(l.names, m.Name)
		if m.Via != "" {
			l.below = append(l.below, m.Name)
		}
		for _, g := range m.Groups {
			l.groups[g] = append(l.groups[g], m.Name)
		}
	}
	l.names, l.below = slices.Compact(l.names), slices.Compact(l.below)
	if l.Tree != nil {
		l.counted.CountTree(l.Tree)
	}
}

// keepFacts takes the facts of the old list, and reports whether all of them are current.
func (l *machineList) keepFacts(old *machineList) (current bool) {
	current = true
	for i := range l.Machines {
		m := &l.Machines[i]
		for _, before := range old.find(m.Name) {
			if before.Via == m.Via && before.Facts != nil && m.FactsAt != nil {
				current = current && before.FactsAt.Equal(*m.FactsAt)
				m.Facts, m.FactsAt = before.Facts, before.FactsAt
			}
		}
		current = current && (m.FactsAt == nil || m.Facts != nil)
	}
	return current
}

// find returns the machines of a name. There are several if the name is in conflict.
func (l *machineList) find(name string) []machinelist.Machine {
	from, _ := slices.BinarySearchFunc(l.Machines, name, func(m machinelist.Machine, name string) int {
		return strings.Compare(m.Name, name)
	})
	to := from
	for to < len(l.Machines) && l.Machines[to].Name == name {
		to++
	}
	return l.Machines[from:to]
}

// resolve resolves a target among some names of the list. It fails for a group that only a site's program knows.
func (l *machineList) resolve(expr string, among []string) (target.Result, error) {
	e, err := target.Parse(expr)
	if err != nil {
		return target.Result{}, err
	}
	return e.Resolve(target.Env{Known: among, Group: func(name string) ([]string, bool) {
		members, ok := l.groups[name]
		return members, ok
	}})
}

// match is resolve for only the names that are known.
func (l *machineList) match(expr string, among []string) ([]string, error) {
	found, err := l.resolve(expr, among)
	return found.Names, err
}

// needsMap reports whether an order goes by the map: by the overlord's configuration, or to reach all of its target.
func (r *request) needsMap(l *machineList, expr string) bool {
	if r.pulse.status.GetDelegate() || len(l.below) == 0 {
		return r.pulse.status.GetDelegate()
	}
	names, err := l.match(expr, l.below)
	return err != nil || len(names) > 0
}
