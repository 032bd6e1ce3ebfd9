package monitor

import (
	"crypto/ecdsa"
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/minion/agent"
	"dominion/internal/minion/events"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/minion/miniontest/parttest"
	"dominion/internal/minion/rules"
	"dominion/internal/modules/check"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
)

// An overlord can neither write rules, nor bring back older ones.
func TestSharedRules(t *testing.T) {
	a := newMachine(t)
	f, s := a.Fleet, agent.Find[sharedRules](a.Agent)
	sign := func(by OperatorKey, serial int) rules.Signed { // with as many rules as its serial number
		d := rules.Document{Group: "web", Serial: uint64(serial)}
		for i := range serial {
			d.Rules = append(d.Rules, rules.Shared{Name: fmt.Sprint("r", i), When: "memory.percent > 90"})
		}
		return Must[rules.Signed](t)(rules.Sign(d, by.Key, by.Cert.Raw))
	}
	give := func(what string, doc rules.Signed, want int) {
		t.Helper()
		err := s.take("dc1", Must[[]byte](t)(json.Marshal([]rules.Signed{doc})))
		if set, _, _ := s.inForce(rules.Set{}); set.Len() != want {
			t.Errorf("%s: %d rules, %v; want %d", what, set.Len(), err, want)
		}
	}
	give("the first", sign(f.Alice, 2), 2)
	give("an older one", sign(f.Alice, 1), 2)
	give("the overlord's own",
		sign(OperatorKey{Key: f.Overlord.PrivateKey.(*ecdsa.PrivateKey), Cert: f.Overlord.Leaf}, 3), 2)
	changed := sign(f.Alice, 3)
	changed.Body = sign(f.Alice, 4).Body
	give("a changed one", changed, 2)
	give("a newer one", sign(f.Alice, 3), 3)
	Must[uint64](t)(a.TakeRevocations(f.Revoking(t, 1, f.Alice.Cert)))
	give("of a revoked operator", sign(f.Alice, 4), 0)
	give("of one who may not read figures", sign(f.Operator(t, policy.LimitedName("bob", "test.ping")), 5), 0)
}

func newMachine(t *testing.T) *parttest.Machine {
	return parttest.New(t, events.Part(nil), Part(rules.Set{}, check.Plugins{}))
}

func signRules(t *testing.T, f *Fleet, group, when string) rules.Signed {
	doc := rules.Document{Group: group, Serial: 1, Rules: []rules.Shared{{Name: group, When: when}}}
	return Must[rules.Signed](t)(rules.Sign(doc, f.Alice.Key, f.Alice.Cert.Raw))
}

func rulesInForce(s *parttest.Machine) int {
	set, _, _ := agent.Find[sharedRules](s.Agent).inForce(rules.Set{})
	return set.Len()
}

func TestSharedRulesLastUntilTheirOverlordIsDismissed(t *testing.T) {
	t.Parallel()
	s := newMachine(t)
	give := func(args []byte) error {
		_, err := Piped(t, s.Agent, NewOverlord(t, s.Fleet)).Own(session.MethodRules, args)
		return err
	}
	good := signRules(t, s.Fleet, "web", "memory.percent > 200")
	WantNil(t, give(ToJSON(t, []rules.Signed{good})))
	WantErrorCode(t, give([]byte("{")), call.Invalid)
	WantError(t, give(ToJSON(t, slices.Repeat([]rules.Signed{good}, maxDocuments+1))), "at most 256")
	if s.Restart(); rulesInForce(s) != 1 {
		t.Fatal("the rule is lost")
	}
	PutFolder(t, s.Path(fileRules.Name))
	s.Agent.Dismiss("dc1", "stolen")
	s.Book.Want(t, "cannot remove the rules from disk", 1)
	if Piped(t, s.Agent, NewOverlord(t, s.Fleet)); rulesInForce(s) != 0 {
		t.Error("the next session brought the rule back")
	}
}

func TestWatcherFollowsTheSharedRules(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newMachine(t)
		forged := signRules(t, s.Fleet, "web", "memory.percent > 200")
		forged.Signature[8] ^= 1
		agent.Find[sharedRules](s.Agent).given["dc2"] = []rules.Signed{forged}
		events.Report(s.Agent, "gone", event.Warning, "Its rule no longer exists.")
		s.Start()
		Pass(0)
		if s.Book.Want(t, "rules not used", 1); events.FindSpool(s.Agent).IsOpen("gone") || rulesInForce(s) != 0 {
			t.Error("want the watcher to run without the forged rule")
		}
		WantNil(t, agent.Find[sharedRules](s.Agent).take("dc1",
			ToJSON(t, []rules.Signed{signRules(t, s.Fleet, "db", "1 +")})))
		Pass(0)
		s.Book.Want(t, "rules of group db", 1)
	})
}

func TestDroppedRulesRaiseAnEventWithoutARoster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newMachine(t)
		s.Start()
		raisesEvent := func(signed rules.Signed) bool {
			WantNil(t, agent.Find[sharedRules](s.Agent).take("dc1", ToJSON(t, []rules.Signed{signed})))
			Pass(0)
			return events.FindSpool(s.Agent).IsOpen("dominion.rules")
		}

		bob := s.Fleet.Operator(t, policy.LimitedName("bob", "test.ping"))
		doc := rules.Document{Group: "web", Serial: 1, Rules: []rules.Shared{{Name: "a", When: "true"}}}
		if !raisesEvent(Must[rules.Signed](t)(rules.Sign(doc, bob.Key, bob.Cert.Raw))) {
			t.Error("denied rules raise no event")
		}

		doc.Rules = nil
		if raisesEvent(Must[rules.Signed](t)(rules.Sign(doc, bob.Key, bob.Cert.Raw))) {
			t.Error("the event stays after the last rule was removed")
		}

		Must[uint64](t)(s.TakeRevocations(s.Fleet.Revoking(t, 1, s.Fleet.Alice.Cert)))
		if raisesEvent(signRules(t, s.Fleet, "web", "true")) {
			t.Error("each machine reports a revoked signer")
		}
	})
}
