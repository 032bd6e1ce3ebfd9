// Package methods knows which methods an order may name.
package methods

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/minion"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/sys/retry"
	"dominion/internal/wire/session"
	"dominion/module"
	"dominion/target"
)

// Limits and timing of the offers, in which machines list their site methods.
const (
	maxOffers   = 64 << 20        // bytes of all offers that are kept
	offerTime   = 5 * time.Second // timeout for a machine to send its offer
	offerAgain  = 5 * time.Minute // longest delay before a late or busy machine is asked again
	offerPulls  = 16              // machines that are asked at a time
	belowGather = time.Second     // least time between two updates for the parent
)

var errOfferLate = fmt.Errorf("no answer within %s", offerTime)

type offerDigest [sha256.Size]byte

// Catalogue knows the built-in methods, and those that machines offer beside them. Many machines
// offer the same, so it fetches each offer once, by its digest. It stores nothing: after a restart the
// connected machines report their offers again.
type Catalogue struct {
	*core.Core
	Table   *module.Table   // the built-in methods
	builtin map[string]bool // names of their modules
	pulls   chan struct{}   // semaphore of size offerPulls

	mu       sync.Mutex // guards the fields below
	offers   map[offerDigest]*offer
	machines map[string]offerDigest // only machines that offer something
	size     int                    // bytes of all offers
	asking   map[offerDigest]chan struct{}
	last     map[string]string // by machine: its last digest, if that offer is not known yet
	made     *offered          // cached result of compose; nil: stale
	toldAt   time.Time         // when an update for the parent was last sent at once

	telling *core.Task
}

// New returns a catalogue of the built-in methods.
func New(co *core.Core) (c *Catalogue, err error) {
	c = &Catalogue{
		Core: co, builtin: make(map[string]bool), pulls: make(chan struct{}, offerPulls), offers: make(map[offerDigest]*offer),
		machines: make(map[string]offerDigest), asking: make(map[offerDigest]chan struct{}), last: make(map[string]string),
	}
	c.telling = core.OnDemand("tell the parent of the methods below", core.NeverFails(c.sendOffers))
	list := minion.Modules(nil, nil)
	for _, m := range list {
		c.builtin[m.Name] = true
	}
	c.Table, err = module.NewTable(list)
	return c, err
}

type offer struct {
	module.Offer
	size, machines int
}

// siteMethod is a site's own method, as machines offer it. It is immutable.
type siteMethod struct {
	// versions lists the variants that machines have, the most common first.
	versions []methodVersion
}

type methodVersion struct {
	schema   module.Schema
	text     string // the schema as JSON
	names    string // folded; only this overlord's own machines
	machines int    // machines that have it, including those below sub-overlords
}

// disabledModule is a module that machines have but cannot use.
type disabledModule struct {
	module.Disabled
	names    string // folded
	machines int
}

// offered is an immutable snapshot of the fleet's offers.
type offered struct {
	methods  map[string]*siteMethod
	disabled []disabledModule // sorted
}

// Arrived records the offer digest in a machine's HELLO, and fetches an unknown offer in the background.
func (c *Catalogue) Arrived(s *session.Session) {
	digest := s.PeerHello().Offer
	if c.noteDigest(s.Peer().Name, digest) {
		return
	}
	c.Background.Go(func() {
		backoff := retry.Backoff{First: offerTime, Most: offerAgain}
		for {
			err := c.fetchOffer(c.Life, s, digest)
			if err == nil {
				return
			}
			c.Log.Warn("cannot fetch a machine's list of methods", "machine", s.Peer().Name, "error", err)
			if !errors.Is(err, errOfferLate) && call.CodeOf(err) != call.Busy {
				return
			}
			select {
			case <-time.After(backoff.Next()):
			case <-s.Done():
				return
			case <-c.Life.Done():
				return
			}
		}
	})
}

// Learn records a digest that a machine reports after HELLO, and fetches the offer if it is unknown.
func (c *Catalogue) Learn(ctx context.Context, s *session.Session, digest []byte) error {
	if c.noteDigest(s.Peer().Name, digest) {
		return nil
	}
	return c.fetchOffer(ctx, s, digest)
}

// noteDigest records a machine's digest, and reports whether its offer is known.
func (c *Catalogue) noteDigest(machine string, digest []byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(digest) == 0 {
		delete(c.last, machine)
		c.set(machine, offerDigest{}, nil)
		return true
	}
	c.last[machine] = string(digest)
	return c.assignIfKnownLocked(machine, digest)
}

// assignIfKnownLocked assigns a known offer to a machine. It reports whether nothing is left to fetch, which is also
// true if the machine has since sent another digest. The caller holds c.mu.
func (c *Catalogue) assignIfKnownLocked(machine string, digest []byte) bool {
	if c.last[machine] != string(digest) {
		return true
	}
	if len(digest) != len(offerDigest{}) {
		return false
	}
	d := offerDigest(digest)
	known := c.offers[d]
	if known == nil {
		return false
	}
	delete(c.last, machine)
	c.set(machine, d, known)
	return true
}

// fetchOffer fetches a machine's offer, or waits for a running fetch of the same digest.
func (c *Catalogue) fetchOffer(ctx context.Context, s *session.Session, digest []byte) error {
	if len(digest) != len(offerDigest{}) {
		return call.Errorf(call.Invalid, "the digest of its method list has the wrong length (%d bytes)", len(digest))
	}
	d := offerDigest(digest)
	for {
		c.mu.Lock()
		if c.assignIfKnownLocked(s.Peer().Name, digest) {
			c.mu.Unlock()
			return nil
		}
		other := c.asking[d]
		mine := make(chan struct{})
		if other == nil {
			c.asking[d] = mine
		}
		c.mu.Unlock()
		if other == nil {
			err := c.pullOffer(ctx, s, d)
			c.mu.Lock()
			delete(c.asking, d)
			c.mu.Unlock()
			close(mine)
			return err
		}
		select { // afterwards the offer is known, or this machine is asked
		case <-other:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// pullOffer downloads an offer from a machine and checks it.
func (c *Catalogue) pullOffer(ctx context.Context, s *session.Session, d offerDigest) error {
	select {
	case c.pulls <- struct{}{}:
		defer func() { <-c.pulls }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	ctx, stop := context.WithTimeoutCause(ctx, offerTime, errOfferLate)
	defer stop()
	var out []byte
	if err := s.Ask(ctx, session.MethodOffer, nil, &out); err != nil {
		return err
	}
	var r session.OfferResult
	if err := json.Unmarshal(out, &r); err != nil {
		return call.Errorf(call.Invalid, "its method list cannot be read: %v", err)
	}
	if sha256.Sum256(r.Offer) != d {
		return call.Errorf(call.Invalid, "its method list does not match the digest that it announced")
	}
	parsed, err := module.ParseOffer(r.Offer)
	if err != nil {
		return call.Errorf(call.Invalid, "its method list is invalid: %v", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.size+len(r.Offer) > maxOffers {
		return call.Errorf(call.Busy, "the method lists of all machines exceed the limit of %d bytes", maxOffers)
	}
	if name := s.Peer().Name; c.last[name] == string(d[:]) { // otherwise its offer has changed meanwhile
		known := &offer{Offer: parsed, size: len(r.Offer)}
		c.offers[d] = known
		c.size += known.size
		for machine := range c.last { // including machines whose own fetch failed
			c.assignIfKnownLocked(machine, d[:])
		}
	}
	return nil
}

// Forget drops a machine that is no longer enrolled.
func (c *Catalogue) Forget(machine string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.last, machine)
	c.set(machine, offerDigest{}, nil)
}

// set changes a machine's offer; nil means none. The caller holds c.mu.
func (c *Catalogue) set(machine string, d offerDigest, now *offer) {
	before, had := c.machines[machine]
	if had && now != nil && before == d || !had && now == nil {
		return
	}
	if now != nil {
		now.machines++
		c.machines[machine] = d
	} else {
		delete(c.machines, machine)
	}
	if had {
		old := c.offers[before]
		if old.machines--; old.machines == 0 {
			delete(c.offers, before)
			c.size -= old.size
		}
	}
	c.made = nil
	c.tellParent()
}

// isBuiltin reports whether a method's module is built in or reserved. Offers of such methods are ignored.
func (c *Catalogue) isBuiltin(name string) bool {
	mod, _, _ := strings.Cut(name, ".")
	return module.Reserved(mod) || c.builtin[mod]
}

// offered returns the current snapshot of the fleet's offers.
func (c *Catalogue) offered() *offered {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.made == nil {
		c.made = c.compose()
	}
	return c.made
}

// compose merges the machines' offers. It reads each distinct offer once, and folds each distinct list of
// names once. The caller holds c.mu.
func (c *Catalogue) compose() *offered {
	by := make(map[offerDigest][]string, len(c.offers))
	for machine, d := range c.machines {
		by[d] = append(by[d], machine)
	}
	methods, faults := make(map[string]map[string]*gathering), make(map[module.Disabled]*gathering)
	for d, names := range by {
		o := c.offers[d]
		for i := range o.Methods {
			c.version(methods, &o.Methods[i]).add(d, len(names))
		}
		for i := range o.Below {
			c.version(methods, &o.Below[i].Schema).machines += min(o.Below[i].Machines, call.MaxMachines) * len(names)
		}
		for _, x := range o.Disabled {
			if faults[x] == nil {
				faults[x] = new(gathering)
			}
			faults[x].add(d, len(names))
		}
	}
	fold := nameFolder(by)
	out := &offered{methods: make(map[string]*siteMethod, len(methods))}
	for name, versions := range methods {
		m := &siteMethod{}
		for text, g := range versions {
			m.versions = append(m.versions, methodVersion{schema: g.schema, text: text, names: fold(g.digests), machines: g.machines})
		}
		slices.SortFunc(m.versions, func(a, b methodVersion) int {
			return cmp.Or(cmp.Compare(b.machines, a.machines), cmp.Compare(a.text, b.text))
		})
		out.methods[name] = m
	}
	for x, g := range faults {
		out.disabled = append(out.disabled, disabledModule{Disabled: x, names: fold(g.digests), machines: g.machines})
	}
	slices.SortFunc(out.disabled, func(a, b disabledModule) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Reason, b.Reason))
	})
	return out
}

// gathering collects the machines that have one method version or disabled module.
type gathering struct {
	schema   module.Schema
	digests  []offerDigest // of the offers that contain it
	machines int
}

// add counts an offer's machines once, even if a hostile offer lists an item twice.
func (g *gathering) add(d offerDigest, machines int) {
	if n := len(g.digests); n == 0 || g.digests[n-1] != d {
		g.digests = append(g.digests, d)
		g.machines += machines
	}
}

// version returns the gathering for one version of a method.
func (c *Catalogue) version(methods map[string]map[string]*gathering, s *module.Schema) *gathering {
	text, err := json.Marshal(s)
	if err != nil || c.isBuiltin(s.Name) {
		return new(gathering) // a throwaway, so the method is ignored
	}
	if methods[s.Name] == nil {
		methods[s.Name] = make(map[string]*gathering)
	}
	g := methods[s.Name][string(text)]
	if g == nil {
		g = &gathering{schema: *s}
		methods[s.Name][string(text)] = g
	}
	return g
}

// nameFolder returns a memoized function that folds the names of the machines with the given offers.
func nameFolder(by map[offerDigest][]string) func([]offerDigest) string {
	done := make(map[string]string)
	return func(digests []offerDigest) string {
		slices.SortFunc(digests, func(a, b offerDigest) int { return bytes.Compare(a[:], b[:]) })
		var key []byte
		for _, d := range digests {
			key = append(key, d[:]...)
		}
		folded, ok := done[string(key)]
		if !ok {
			var names []string
			for _, d := range digests {
				names = append(names, by[d]...)
			}
			folded = target.Fold(names)
			done[string(key)] = folded
		}
		return folded
	}
}

// tellParent sends the offers at once, so that a call can follow a module's push. It batches the changes that follow. The
// caller holds c.mu.
func (c *Catalogue) tellParent() {
	if c.Parent == nil || c.Parent.Agent == nil {
		return
	}
	if time.Since(c.toldAt) < belowGather {
		c.telling.WakeAfterPause()
		return
	}
	c.toldAt = time.Now()
	c.telling.Wake()
}

func (c *Catalogue) sendOffers(ctx context.Context) { c.Parent.Agent.OfferBelow(ctx, c.below()) }

// below returns the offered methods in the form that the parent gets.
func (c *Catalogue) below() []module.Below {
	var out []module.Below
	for _, m := range c.offered().methods {
		for _, v := range m.versions {
			out = append(out, module.Below{Schema: v.schema, Machines: v.machines})
		}
	}
	slices.SortFunc(out, func(a, b module.Below) int {
		return cmp.Or(cmp.Compare(b.Machines, a.Machines), cmp.Compare(a.Schema.Name, b.Schema.Name), compareSchemas(a.Schema, b.Schema))
	})
	return out
}

func compareSchemas(a, b module.Schema) int {
	x, _ := json.Marshal(a) // cannot fail: version has marshalled it already
	y, _ := json.Marshal(b)
	return bytes.Compare(x, y)
}
