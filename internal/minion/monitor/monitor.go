// Package monitor is the part of an agent that watches the machine by rules: those of minion.yaml, and the signed ones
// that overlords deliver. Package rules evaluates them.
package monitor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/minion/agent"
	"dominion/internal/minion/events"
	"dominion/internal/minion/observer"
	"dominion/internal/minion/rules"
	"dominion/internal/modules/check"
	"dominion/internal/sys/await"
	"dominion/internal/sys/statefile"
	"dominion/internal/text/errtext"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
)

const maxDocuments = 256 // from one overlord

// fileRules has the signed rules that each overlord gave.
var fileRules = statefile.DeclareJSON[map[string][]rules.Signed]("rules", statefile.StartAfresh,
	statefile.OfIdentity|statefile.OfRoot)

// sharedRules are the rules that overlords keep for this machine.
type sharedRules struct {
	agent   *agent.Agent
	own     rules.Set
	plugins check.Plugins
	changed chan struct{} // capacity 1

	mu    sync.Mutex
	given map[string][]rules.Signed // by overlord
}

// Part declares the part. own has the rules of minion.yaml.
func Part(own rules.Set, plugins check.Plugins) agent.Part {
	return agent.Part{
		Files:         []statefile.Entry{fileRules.Entry},
		IsMachineOnly: true,
		Open: func(a *agent.Agent) (agent.Hooks, error) {
			s := &sharedRules{agent: a, own: own, plugins: plugins, changed: make(chan struct{}, 1), given: readGiven(a)}
			return agent.Hooks{
				Value:     s,
				Routes:    []session.Route{session.Handle(session.MethodRules, s.receive)},
				Run:       s.watchRules,
				Review:    s.review,
				Dismissed: s.forget,
			}, nil
		},
	}
}

func readGiven(a *agent.Agent) map[string][]rules.Signed {
	given, err := fileRules.Read(a.Dir())
	if err != nil {
		a.Log().Warn("cannot read the saved rules; they are inactive until the agent next connects", "error", err)
	}
	if given == nil {
		given = make(map[string][]rules.Signed)
	}
	return given
}

func (s *sharedRules) receive(_ context.Context, from *session.Session, args []byte) (rules.Receipt, error) {
	overlord := from.Peer().Name
	stops, err := rules.ParseStops(args)
	if stops != nil && err == nil {
		err = s.applyStops(overlord, stops)
	} else if err == nil {
		err = s.take(overlord, args)
	}
	return s.makeReceipt(overlord), err
}

// makeReceipt leaves out refusals by the roster, which the command foresees.
func (s *sharedRules) makeReceipt(overlord string) rules.Receipt {
	s.mu.Lock()
	defer s.mu.Unlock()
	refused := make(map[string]uint64)
	for _, signed := range s.given[overlord] {
		doc, err := s.open(overlord, signed)
		if err != nil && strings.HasPrefix(call.DetailOf(err), errtext.OwnPolicy) {
			refused[doc.Group] = doc.Serial
		}
	}
	return rules.Receipt{Refused: refused}
}

// applyStops stops some of an overlord's rules, until it sends its documents again.
func (s *sharedRules) applyStops(overlord string, stops *rules.Stops) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.given[overlord]) == 0 {
		return nil
	}

	var kept []rules.Signed
	for _, signed := range s.given[overlord] {
		doc, err := signed.Open(s.agent.Trust())
		if err != nil {
			continue
		}
		if doc, goesOn := stops.Apply(doc); goesOn {
			kept = append(kept, doc.Signed)
		}
	}

	s.given[overlord] = kept
	s.review()
	return fileRules.Write(s.agent.Dir(), s.given)
}

// review triggers a new check of the rules, after a change of policy or revocations.
func (s *sharedRules) review() {
	await.Notify(s.changed)
}

// take replaces the documents of an overlord. It keeps one that is newer than its replacement.
func (s *sharedRules) take(overlord string, args []byte) error {
	var list []rules.Signed
	if err := agent.DecodeArgs(args, &list); err != nil {
		return err
	}
	if len(list) > maxDocuments {
		return call.Errorf(call.Invalid, "rules of %d groups; at most %d are allowed", len(list), maxDocuments)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	have := make(map[string]rules.Opened)
	for _, signed := range s.given[overlord] {
		if doc, err := s.open(overlord, signed); err == nil {
			have[doc.Overlord+"/"+doc.Group] = doc
		}
	}
	for i, signed := range list {
		doc, err := signed.Open(s.agent.Trust())
		if err != nil {
			return call.Errorf(call.Invalid, "%v", err)
		}
		if newer := have[doc.Overlord+"/"+doc.Group]; newer.Serial > doc.Serial {
			list[i] = newer.Signed
		}
	}
	s.given[overlord] = list
	s.review()
	return fileRules.Write(s.agent.Dir(), s.given)
}

// open verifies a document. Its signer must be allowed to read this machine's figures.
func (s *sharedRules) open(overlord string, signed rules.Signed) (rules.Opened, error) {
	doc, err := signed.Open(s.agent.Trust())
	if err != nil {
		return doc, err
	}
	return doc, s.agent.MayRun(overlord, doc.Signer.Leaf, doc.Claim, policy.Request{
		Who: policy.SubjectOf(doc.Signer.Identity.Name, doc.Signer.Leaf), Calls: policy.CallsOf(rules.Right),
		Timeless: true,
	})
}

// forget drops the rules of an overlord for good. A later session brings them again.
func (s *sharedRules) forget(overlord string) {
	if err := s.take(overlord, []byte("[]")); err != nil {
		s.agent.Log().Error("cannot remove the rules from disk", "overlord", overlord, "error", err)
	}
}

// inForce returns own plus the valid shared rules, and a version that changes with them. If names collide,
// the machine's own rule wins, and then the first that an overlord sent.
func (s *sharedRules) inForce(own rules.Set) (all rules.Set, version string, refused error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, overlord := range slices.Sorted(maps.Keys(s.given)) {
		for _, signed := range s.given[overlord] {
			doc, err := s.open(overlord, signed)
			if call.CodeOf(err) == call.Denied && doc.Group != "" && len(doc.Rules) == 0 { // No rule is missing.
				continue
			}

			var set rules.Set
			if err == nil {
				doc.Rules = doc.ListRunning()
				set, err = doc.Compile()
			}
			if err != nil {
				refused = errors.Join(refused, fmt.Errorf("rules of group %s: %w", doc.Group, err))
				continue
			}
			own, version = own.With(set), version+string(signed.Signature)+fmt.Sprint(signed.Stopped)
		}
	}
	return own, version, refused
}

// watchRules watches this machine by its rules until ctx ends, and restarts when they change.
func (s *sharedRules) watchRules(ctx, _ context.Context) {
	stop, running := func() {}, "none"
	defer func() { stop() }()
	for {
		set, version, refused := s.inForce(s.own)
		if refused != nil {
			s.agent.Log().Warn("rules not used, because this machine refused them", "error", refused)
		}
		if s.needsEvent(refused) {
			events.Report(s.agent, rules.OwnPrefix+"rules", event.Warning, refused.Error())
		} else {
			events.Report(s.agent, rules.OwnPrefix+"rules", event.OK, "all rules are active")
		}
		if version != running {
			stop()
			stop, running = s.startWatcher(ctx, set), version
		}
		select {
		case <-s.changed:
		case <-ctx.Done():
			return
		}
	}
}

// needsEvent reports whether an error of inForce has a reason that no overlord can foresee, such as this machine's
// policy. The overlord reports a revoked signer once for all machines.
func (s *sharedRules) needsEvent(refused error) bool {
	if joined, isList := refused.(interface{ Unwrap() []error }); isList {
		return slices.ContainsFunc(joined.Unwrap(), s.needsEvent)
	}
	return refused != nil && (s.agent.RosterVersion() != nil || call.CodeOf(refused) != call.Revoked)
}

func (s *sharedRules) startWatcher(ctx context.Context, set rules.Set) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	w := rules.Watcher{Set: set, Spool: events.FindSpool(s.agent), Plugins: s.plugins, Log: s.agent.Log()}
	w.Changes = agent.Find[observer.Observer](s.agent).OutsideSince
	var wg sync.WaitGroup
	wg.Go(func() { w.Run(ctx) })
	return func() {
		cancel()
		wg.Wait()
	}
}
