package sharedrules

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/minion/rules"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/store"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
)

// peer is a machine or sub-overlord that notes the rules which it is sent.
type peer struct {
	session *session.Session
	answer  call.Code
	calls   []string // Each has the groups of one call, with their members if it names any.
}

func (s *site) connect(identity string) *peer {
	p := new(peer)
	p.session, _ = sessiontest.Link(s.t, identity, nil, p.hear)
	s.Fleet.Join(p.session, time.Now(), func() bool { return false })
	return p
}

func (p *peer) hear(s *session.Session, id uint64, c *fleetpb.Call) {
	var list []rules.Signed
	if c.Method != session.MethodRules || json.Unmarshal(c.Args, &list) != nil {
		_ = s.Reply(id, &fleetpb.Result{})
		return
	}
	var groups []string
	for _, signed := range list {
		var d rules.Document
		_ = json.Unmarshal(signed.Body, &d)
		groups = append(groups, strings.TrimSuffix(d.Group+"="+signed.Members, "="))
	}
	p.calls = append(p.calls, strings.Join(groups, " "))
	_ = s.Reply(id, &fleetpb.Result{Code: uint32(p.answer)})
}

// wantSent distributes the rules, and compares the calls that the peer has got since the last time.
func (s *site) wantSent(when string, p *peer, want ...string) {
	s.t.Helper()
	must(s.t, s.sender.Await(s.t.Context()))
	_, err := p.session.Call(s.t.Context(), "session.sync", nil) // A session keeps the order of its calls.
	must(s.t, err)
	if !slices.Equal(p.calls, want) {
		s.t.Errorf("%s: %s got %q; want %q", when, p.session.Peer(), p.calls, want)
	}
	p.calls = nil
}

func TestMachineGetsItsRulesWheneverTheyChange(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	web, db := s.connect("minion/web1"), s.connect("minion/db1")
	s.wantSent("there have never been rules", web)
	s.set(s.alice, "*", "all")
	s.set(s.alice, "web", "up")
	s.wantSent("new rules", web, "*", "web *")
	s.wantSent("new rules", db, "*")
	coretest.SetGroup(t, s.Core, "web", "db1", "web1")
	s.wantSent("it has joined the group", db, "web *")
	s.wantSent("its rules are the same", web)
	web = s.connect("minion/web1")
	s.wantSent("a new session", web, "web *")
	s.setPolicy("[]")
	s.wantSent("the signer has lost the right", web, "")
}

func TestSubOverlordGetsAllRulesWithTheirMembers(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.setLiveGroup("db", "db*", "")
	s.set(s.alice, "db", "up")
	s.set(s.alice, "web", "up")
	above := s.sign(s.alice, s.next("far", "up"))
	above.Members = "far[1-3]"
	must(t, s.inherit(above))
	sub, far := s.connect("overlord/low"), s.connect("minion/far1")
	s.wantSent("new rules", sub, "db=db* far=far[1-3] web=web1")
	s.wantSent("the parent names it", far, "far")
}

func TestRestoredOverlordSendsRulesOnlyAfterItsHold(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	web := s.connect("minion/web1")
	s.wantSent("there have never been rules", web)
	s.Storage.ChangeRestore(func(r *store.Restore) { r.Since, r.Ended = time.Now(), time.Now() })
	s.wantSent("on hold", web)
	s.Storage.ChangeRestore(func(r *store.Restore) { r.Since = time.Time{} })
	s.wantSent("the machine may have rules that the store has lost", web, "")
}

func TestRulesAreKeptWhileTheMembersAreUnknown(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	web := s.connect("minion/web1")
	s.setLiveGroup("named", "*", `name == "web1" || facts.os == "a"`)
	s.set(s.alice, "named", "up")
	must(t, s.Storage.PutFacts(t.Context(), "web1", []byte("{}"))) // The kept members need the store again.
	s.faults.Sweep(t, "sharedrules.(*Keeper).prepareMessages", func() error { return s.sender.Await(t.Context()) })
	s.wantSent("after the faults", web, "named")
	s.faults.FailAll("sharedrules.(*Keeper).prepareMessages")
	s.wantSent("nothing has changed, so the store is not read", web)
}

func TestMachineThatRefusesItsRulesIsLogged(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	web := s.connect("minion/web1")
	web.answer = call.Denied
	s.set(s.alice, "web", "up")
	s.wantSent("new rules", web, "web")
	if !strings.Contains(s.log.String(), `rejected its rules" machine=web1`) {
		t.Errorf("the log: %s", &s.log)
	}
}
