// Package gatherer is the part of an agent that gathers the machine's facts, and sends them when they have changed.
package gatherer

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/minion/agent"
	"dominion/internal/minion/events"
	"dominion/internal/minion/rules"
	"dominion/internal/modules/facts"
	"dominion/internal/sys/await"
	"dominion/internal/wire/session"
)

const (
	factsEvery  = 10 * time.Minute // between two gatherings, with up to a tenth of jitter
	factsGather = 30 * time.Second // timeout of one gathering
	factsWait   = 5 * time.Second  // Set waits so long for overlords that are slow or busy.
)

// eventFacts is open while a file of the site's facts gives none.
const eventFacts = rules.OwnPrefix + "facts"

// Gatherer has the machine's newest facts.
type Gatherer struct {
	agent    *agent.Agent
	site     facts.Site
	before   func(context.Context)
	regather chan struct{} // regather has room for one request to gather the facts now.
	report   *agent.Report

	mu     sync.Mutex
	doc    []byte // JSON; nil: none yet
	digest []byte
	told   map[string]string // by overlord: digest of the facts last sent
}

// Part declares the part. siteDir has the site's own facts. before is called before each regular gathering.
func Part(siteDir string, before func(context.Context)) agent.Part {
	return agent.Part{Open: func(a *agent.Agent) (agent.Hooks, error) {
		g := &Gatherer{
			agent: a, site: facts.Site{Dir: siteDir, Timeout: facts.SiteTimeout}, before: before,
			regather: make(chan struct{}, 1), told: make(map[string]string),
		}
		g.report = agent.NewStateReport(session.MethodFacts, g.send)

		return agent.Hooks{
			Value:   g,
			Routes:  []session.Route{session.Handle(session.MethodFacts, g.answer)},
			Reports: []*agent.Report{g.report},
			Run:     g.run,
			Reload:  func() { await.Notify(g.regather) },
			Hello:   func(h *fleetpb.Hello) { _, h.FactsDigest = g.Current() },
		}, nil
	}}
}

// run gathers facts at the start, after a reload, and periodically.
func (g *Gatherer) run(ctx, _ context.Context) {
	for ctx.Err() == nil {
		g.before(ctx)
		if _, err := g.Gather(ctx, g.agent.Version()); err != nil && ctx.Err() == nil {
			g.agent.Log().Warn("cannot gather facts", "error", err)
		}
		select {
		case <-ctx.Done():
		case <-g.regather:
		case <-time.After(factsEvery - factsEvery/20 + rand.N(factsEvery/10)):
		}
	}
}

// Gather collects the facts with those of the site, and gives them to the overlords if they have changed.
func (g *Gatherer) Gather(ctx context.Context, version string) (facts.Facts, error) {
	site, problems := g.site.Read(ctx)
	gathering, stop := context.WithTimeout(ctx, factsGather)
	defer stop()
	f, err := facts.Gather(gathering, version)
	if err != nil {
		return f, err
	}
	f.Site, f.Problems = site, append(f.Problems, problems...)
	doc, err := json.Marshal(f)
	if err != nil {
		return f, err
	}
	if len(problems) == 0 {
		events.Report(g.agent, eventFacts, event.OK, "all fact files in "+g.site.Dir+" were read successfully")
	} else {
		events.Report(g.agent, eventFacts, event.Warning, strings.Join(problems, "; "))
	}
	digest := f.Digest()
	g.Set(ctx, doc, digest[:])
	return f, nil
}

// Current returns the arguments of the last Set, or nil.
func (g *Gatherer) Current() (doc, digest []byte) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.doc, g.digest
}

// Set sets the machine's facts: a JSON object, and the digest of its stable part. It sends them at
// once to each overlord that last got another digest.
func (g *Gatherer) Set(ctx context.Context, doc, digest []byte) {
	g.mu.Lock()
	g.doc, g.digest = doc, digest
	g.mu.Unlock()

	ctx, stop := context.WithTimeout(ctx, factsWait)
	defer stop()
	g.agent.SendAndWait(ctx, g.report)
}

// send sends the facts to an overlord if they have changed.
func (g *Gatherer) send(ctx context.Context, l *agent.Link) error {
	g.mu.Lock()
	isFresh := g.doc != nil && g.told[l.Peer()] != string(g.digest)
	if isFresh {
		delete(g.told, l.Peer()) // A call that fails may have arrived.
	}
	g.mu.Unlock()
	if !isFresh {
		return nil
	}

	var doc, digest []byte
	newest := func() any {
		doc, digest = g.Current()
		return doc
	}
	if err := l.Ask(ctx, session.MethodFacts, newest, nil); err != nil {
		g.agent.Log().Warn("cannot send the facts to the overlord", "overlord", l.Peer(), "error", err)
		return err
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	g.told[l.Peer()] = string(digest)
	return nil
}

func (g *Gatherer) answer(context.Context, *session.Session, []byte) (json.RawMessage, error) {
	doc, _ := g.Current()
	if doc == nil {
		return nil, call.Errorf(call.Unavailable, "no facts have been gathered yet")
	}
	return doc, nil
}
