package console

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/front/document"
	"dominion/internal/machine/inventory"
	"dominion/internal/sys/await"
	"dominion/internal/text/nameset"
	"dominion/target"
)

const (
	maxProbed  = 200 // The overview asks for services only in a fleet of at most so many machines.
	probeEvery = time.Minute
	probeWidth = 8
)

var errNotProbed = fmt.Errorf("the overview does not check the services of more than %d machines", maxProbed)

// healthSum adds up the health of all machines.
type healthSum struct {
	Checks     []checkSum
	IsPending  bool // IsPending reports whether some replies have not arrived yet.
	IsUnprobed bool // IsUnprobed reports whether the fleet is too large to check its services.
}

// checkSum has the machines on which one check needs attention, and those on which it is unknown.
type checkSum struct {
	ID, Title, Level string
	Wrong, Unknown   machineLinks
}

// machineLinks has sorted names.
type machineLinks []string

// First returns the names that get a link of their own.
func (m machineLinks) First() []string { return m[:min(len(m), maxRecents)] }

// ListAll returns the address of the list of all the machines. It is empty if it would be too long.
func (m machineLinks) ListAll() string {
	if folded := target.Fold(m); len(folded) <= maxLinkedNames {
		return link("/machines", "q", folded)
	}
	return ""
}

// NeedsAttention reports whether some machine's page says so.
func (s healthSum) NeedsAttention() bool {
	return slices.ContainsFunc(s.Checks, func(c checkSum) bool { return len(c.Wrong) > 0 })
}

// HasUnknown reports whether some check of some machine is unknown.
func (s healthSum) HasUnknown() bool {
	return slices.ContainsFunc(s.Checks, func(c checkSum) bool { return len(c.Unknown) > 0 })
}

func (s *healthSum) add(machine string, c check) {
	at := slices.IndexFunc(s.Checks, func(sum checkSum) bool { return sum.ID == c.ID })
	if at < 0 {
		at = len(s.Checks)
		if c.ID == "agent" { // Only a machine with a problem has this check, and its page begins with it.
			at = 0
		}
		s.Checks = slices.Insert(s.Checks, at, checkSum{ID: c.ID, Title: c.Title, Level: levelOK})
	}

	switch sum := &s.Checks[at]; {
	case c.Verdict == verdictPending:
		s.IsPending = true
		fallthrough
	case c.Level == levelUnknown:
		sum.Unknown = append(sum.Unknown, machine)
		if sum.Level == levelOK {
			sum.Level = levelUnknown
		}
	case c.Level == levelWarning, c.Level == levelCritical:
		sum.Wrong = append(sum.Wrong, machine)
		if sum.Level != levelCritical {
			sum.Level = c.Level
		}
	}
}

// healthAdder asks the questions of a healthReader about all machines at once, and keeps adding up their health.
type healthAdder struct {
	all    healthReader // all has the replies about the target "*".
	fleet  *fleet
	probes sync.Map      // probes has a probeReply by the name of each machine.
	added  chan struct{} // added is closed when there is a first sum.
	sum    polled[healthSum]
}

type probeReply struct {
	reply[*apipb.ProbeServicesResponse]
	at time.Time
}

// readHealthSum returns the health of all machines. As with readHealth, loading a page asks nothing.
func (c *Console) readHealthSum(ctx context.Context, r *request, l *machineList) healthSum {
	if !r.live {
		return healthSum{IsPending: len(l.Machines) > 0}
	}

	a := &healthAdder{fleet: r.fleet, added: make(chan struct{})}
	a.all = healthReader{conn: c.conn, name: "*", isBelow: l.Tree != nil, asked: make(chan struct{})}
	a, _ = c.healthSums.look(c, fmt.Sprint(a.all.isBelow), a) // Two keys are never too many.
	awaitForATick(ctx, a.added)
	sum, err := a.sum.load()
	sum.IsPending = sum.IsPending || err != nil
	return sum
}

func (a *healthAdder) work(ctx context.Context) error {
	h := &a.all
	questions := []func(context.Context){
		a.askWhenActive(h.rights.bind(h.askRights)), a.probeServices,
		a.askWhenActive(h.updates.bind(h.askSection(inventory.Security))),
		a.askWhenActive(h.reboot.bind(h.askSection(inventory.Reboot))),
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { keepAsking(ctx, questions, 5*a.fleet.list.Load().pause(), h.asked) })

	awaitForATick(ctx, h.asked)
	announce := sync.OnceFunc(func() { close(a.added) })
	for {
		began := time.Now()
		a.sum.store(a.addUp(a.fleet.list.Load(), a.fleet.pulse.Load()), nil)
		announce()
		if err := await.Sleep(ctx, max(pulseEvery, 20*time.Since(began))); err != nil {
			return err
		}
	}
}

// askWhenActive returns a question that is repeated less often while the fleet is quiet.
func (a *healthAdder) askWhenActive(ask func(context.Context)) func(context.Context) {
	var asked time.Time
	at := new(pulse)
	return func(ctx context.Context) {
		if !a.fleet.isResting(asked, at) {
			asked = time.Now()
			at = a.fleet.pulse.Load()
			ask(ctx)
		}
	}
}

// probeServices asks the online machines that have given no recent reply.
func (a *healthAdder) probeServices(ctx context.Context) {
	machines := a.fleet.list.Load().Machines
	if len(machines) > maxProbed {
		return
	}

	var g errgroup.Group
	g.SetLimit(probeWidth)
	for _, m := range machines {
		if !m.Connected {
			a.probes.Delete(m.Name)
		} else if time.Since(a.findProbe(m.Name).at) > probeEvery {
			g.Go(func() error {
				one := healthReader{conn: a.all.conn, name: m.Name, isBelow: m.Via != ""}
				p := probeReply{at: time.Now()}
				p.value, p.err = one.askServices(ctx)
				if p.err != nil && call.CodeOf(p.err) != call.Denied { // The next round asks again.
					p.at = time.Time{}
				}
				a.probes.Store(m.Name, p)
				return nil
			})
		}
	}
	_ = g.Wait() // Each error is a reply.
}

func (a *healthAdder) findProbe(machine string) (p probeReply) {
	if stored, ok := a.probes.Load(machine); ok {
		return stored.(probeReply)
	}
	p.err = errPending
	return p
}

// addUp judges each machine as its page does, by its part of the replies.
func (a *healthAdder) addUp(l *machineList, p *pulse) (sum healthSum) {
	sum.IsUnprobed = len(l.Machines) > maxProbed
	updates, reboot := splitByMachine(&a.all.updates), splitByMachine(&a.all.reboot)
	events := groupEventsByMachine(p.events)
	refusing := nameset.Of(listRefusing(l, p)...)
	for _, m := range l.Machines {
		h := &healthReader{name: m.Name}
		h.rights.store(a.all.rights.load())
		h.updates.store(updates(m.Name))
		h.reboot.store(reboot(m.Name))
		probe := a.findProbe(m.Name)
		if sum.IsUnprobed {
			probe.err = errNotProbed
		}
		h.services.store(probe.value, probe.err)
		if refusing.Has(m.Name) { // An outline lacks the problems of machines.
			m.Problem = "it refuses orders"
		}

		for _, c := range h.judgeState(m, &pulse{events: events[m.Name], lack: findEventDoubt(p)}) {
			sum.add(m.Name, c)
		}
	}
	return sum
}

func listRefusing(l *machineList, p *pulse) []string {
	status := document.StatusOf(p.status)
	l.countTree(&status)
	names, _ := target.Unfold(status.RefusingNames) // The status itself names those of a list that was cut.
	return names
}

// splitByMachine returns a function that gives one machine's part of a reply.
func splitByMachine(all *polled[document.Inventory]) func(machine string) (document.Inventory, error) {
	doc, err := all.load()
	items := make(map[string][]document.InventoryItem)
	for i, item := range doc.Items {
		for _, machine := range item.Machines {
			items[machine] = doc.Items[i : i+1] // One item decides the level.
		}
	}
	return func(machine string) (document.Inventory, error) {
		part := doc
		part.Items = items[machine]
		return part, err
	}
}

func groupEventsByMachine(events []document.Event) map[string][]document.Event {
	groups := make(map[string][]document.Event)
	for i, e := range events {
		for machine := range machinesWithEvents(events[i : i+1]) {
			e.Machine = machine
			groups[machine] = append(groups[machine], e)
		}
	}
	return groups
}
