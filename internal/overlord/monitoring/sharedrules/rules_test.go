package sharedrules

import (
	"context"
	"crypto/ecdsa"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/minion/rules"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/store/metatest"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// site is a Keeper with the operator alice, and the group web of web1.
type site struct {
	*Keeper
	t      *testing.T
	faults *faulttest.Faults
	log    strings.Builder
	alice  signer
}

type signer struct {
	pki.Identity
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func newSite(t *testing.T) *site {
	t.Helper()
	co, faults := coretest.OpenWithFaults(t)
	m, err := methods.New(co)
	must(t, err)
	ac := access.New(co, m)
	s := &site{Keeper: New(co, ac, targets.New(co, ac)), t: t, faults: faults}
	co.Log = slog.New(slog.NewTextHandler(&s.log, nil))
	coretest.SetGroup(t, co, "web", "web1")
	s.alice = s.operator("alice")
	return s
}

func (s *site) operator(name string) signer {
	key, err := pki.NewKey()
	must(s.t, err)
	id := pki.Identity{Role: pki.Operator, Name: name}
	cert, err := s.Keys.Authority().Sign(pki.Template{Identity: id, PublicKey: key.Public()}, time.Now())
	must(s.t, err)
	return signer{id, cert, key}
}

func (s *site) as(o signer) context.Context {
	return caller.With(s.t.Context(), caller.Caller{Identity: o.Identity})
}

// next returns the next document of a group, with one rule for each name.
func (s *site) next(group string, names ...string) rules.Document {
	old := s.own[group].Serial
	d := rules.Document{Overlord: s.Config.Name, Group: group, Replaces: old, Serial: old + 1}
	for _, name := range names {
		d.Rules = append(d.Rules, rules.Shared{Name: name, When: "uptime > 1"})
	}
	return d
}

func (s *site) sign(o signer, d rules.Document) rules.Signed {
	signed, err := rules.Sign(d, o.key, o.cert.Raw)
	must(s.t, err)
	return signed
}

func (s *site) send(o signer, d rules.Signed) (tooOld string, err error) {
	in := &apipb.SignedRules{Body: d.Body, Signature: d.Signature, OperatorCert: d.Cert}
	out, err := s.SetRules(s.as(o), in)
	if err != nil {
		return "", err
	}
	return out.TooOld, nil
}

func (s *site) try(o signer, d rules.Document) error {
	_, err := s.send(o, s.sign(o, d))
	return err
}

func (s *site) set(o signer, group string, names ...string) {
	s.t.Helper()
	must(s.t, s.try(o, s.next(group, names...)))
}

func (s *site) inherit(list ...rules.Signed) error {
	raw, err := json.Marshal(list)
	must(s.t, err)
	return s.Inherit(s.t.Context(), raw)
}

func (s *site) setPolicy(text string) {
	coretest.WriteFile(s.t, s.Core, statedir.Policy, text)
	must(s.t, s.access.LoadPolicy())
}

func (s *site) setLiveGroup(name, members, where string) {
	in := &apipb.SetGroupRequest{Name: name, Members: members, Where: where, Live: true}
	_, err := s.targets.SetGroup(s.as(s.alice), in)
	must(s.t, err)
}

// restart replaces the Keeper by one that knows only the store.
func (s *site) restart() error {
	s.Keeper = New(s.Core, s.access, s.targets)
	return s.Load(s.t.Context())
}

func (s *site) wantInForce(when string, want ...string) {
	s.t.Helper()
	var got []string
	docs := s.inForce()
	for _, d := range docs {
		got = append(got, d.Group+":"+d.Rules[0].Name)
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("%s: %q are in force; want %q", when, got, want)
	}
}

func TestRefusedRulesChangeNothing(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.set(s.alice, "web", "old")
	s.setLiveGroup("big", "*", "facts.memory_gb > 64")
	size := s.Storage.LogSize()
	for _, tt := range []struct {
		name   string
		change func(*rules.Document)
		want   call.Code
	}{
		{"a broken condition", func(d *rules.Document) { d.Rules[0].When = "uptime >" }, call.Invalid},
		{"another overlord", func(d *rules.Document) { d.Overlord = "other" }, call.Invalid},
		{"a stale base", func(d *rules.Document) { d.Replaces = 0 }, call.Conflict},
		{"a repeated serial number", func(d *rules.Document) { d.Serial = 1 }, call.Conflict},
		{"no such group", func(d *rules.Document) { d.Group, d.Replaces = "db", 0 }, call.NotFound},
	} {
		d := s.next("web", "new")
		tt.change(&d)
		wantCode(t, tt.name, s.try(s.alice, d), tt.want)
	}
	signed := s.sign(s.alice, s.next("web", "new"))
	_, err := s.send(s.operator("bob"), signed)
	wantCode(t, "sent by another operator", err, call.Denied)
	signed.Body = append(signed.Body, ' ')
	_, err = s.send(s.alice, signed)
	wantCode(t, "changed after signing", err, call.Invalid)
	coretest.AddMachine(t, s.Core, "web1", "{}") // The kept members need the store again.
	s.faults.FailAll("sharedrules.(*Keeper).members")
	wantCode(t, "members that cannot be read", s.try(s.alice, s.next("big", "new")), call.Unavailable)
	s.faults.Mend()
	if s.wantInForce("afterwards", "web:old"); s.Storage.LogSize() != size {
		t.Error("a refused change is on the audit log")
	}
}

func TestSettingRulesNeedsTheRight(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.setPolicy("- {operators: alice, methods: 'test.*', targets: '*'}")
	wantCode(t, "without the right", s.try(s.alice, s.next("web", "up")), call.Denied)
	s.wantInForce("afterwards")
}

func TestRulesOfADeletedGroupCanBeRemoved(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.set(s.alice, "web", "up")
	must(t, s.Storage.DeleteGroup(t.Context(), caller.Caller{}, "web"))
	must(t, s.sender.Await(t.Context()))
	s.set(s.alice, "web")
	s.wantInForce("afterwards")
}

func TestAllRulesFitIntoOneCall(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.own["db"] = groupRules{Opened: rules.Opened{Signed: rules.Signed{Body: make([]byte, maxRuleBytes)}}}
	wantCode(t, "too many bytes", s.try(s.alice, s.next("web", "up")), call.TooMany)
	delete(s.own, "db")
	s.set(s.alice, "web", "up")
	for i := range maxRuleGroups - 1 {
		s.own[fmt.Sprint("g", i)] = groupRules{}
	}
	wantCode(t, "one group too many", s.try(s.alice, s.next("*", "up")), call.TooMany)
	wantCode(t, "a group that has rules", s.try(s.alice, s.next("web", "down")), call.OK)
}

func TestRulesAreInForceOnlyOnceTheyAreStored(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.faults.Sweep(t, "sharedrules.(*Keeper).SetRules", func() error {
		s.wantInForce("before the store has them")
		return s.try(s.alice, s.next("web", "up"))
	})
	s.faults.Sweep(t, "sharedrules.(*Keeper).Inherit", func() error { return s.inherit(s.sign(s.alice, s.next("*", "top"))) })
	s.faults.Sweep(t, "sharedrules.(*Keeper).Load", s.restart)
	s.wantInForce("after a restart", "web:up", "*:top")
}

func TestDamagedRulesDoNotStopTheStart(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.set(s.alice, "web", "up")
	damage := func(tx *store.Tx) error { return metatest.Set(t.Context(), tx, "rules/db", "{}") }
	must(t, s.Storage.DB.Update(t.Context(), damage))
	must(t, s.restart())
	if s.wantInForce("after a restart",
		"web:up"); len(s.own) != 1 || !strings.Contains(s.log.String(), "ignoring stored rules") {
		t.Errorf("%d groups have rules, and the log is: %s", len(s.own), &s.log)
	}
}

func TestInheritedRulesAreVerifiedAndYieldToOwnOnes(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	bob := s.operator("bob")
	web, db := s.sign(bob, s.next("web", "above")), s.sign(bob, s.next("db", "above"))
	must(t, s.inherit(web, db))
	wantCode(t, "no list", s.Inherit(t.Context(), []byte("{}")), call.Invalid)
	wantCode(t, "a false signature", s.inherit(rules.Signed{Body: web.Body, Signature: db.Signature, Cert: db.Cert}),
		call.Invalid)
	s.setPolicy("- {operators: alice, methods: rules.set, targets: '*'}")
	s.wantInForce("bob has no right here", "db:above", "web:above")
	s.set(s.alice, "web", "own")
	s.wantInForce("own rules", "db:above", "web:own")
	s.access.AddUnlisted([]pki.Revoked{pki.Revoke(bob.cert, "lost")})
	s.wantInForce("bob is revoked", "web:own")
}

func TestRulesEndWithTheRightOfTheirSigner(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	coretest.SetGroup(t, s.Core, "db", "db1")
	s.set(s.alice, "db")
	s.set(s.alice, "web", "up")
	s.set(s.operator(caller.Root), "*", "all")
	s.wantInForce("at first", "web:up", "*:all")
	s.setPolicy("[]")
	s.wantInForce("without the right", "*:all")
	s.wantNotice("the rules for web are not in force, because operator/alice may no longer set rules")
	list, err := s.Rules(t.Context(), nil)
	must(t, err)
	if d := list.Documents; len(d) != 3 || d[0].Denied || !d[2].Denied || d[2].Revoked {
		t.Errorf("Rules = %v; want those of web marked as denied", d)
	}
}

func (s *site) wantNotice(text string) {
	s.t.Helper()
	if got := s.Notices(); len(got) != 1 || !strings.Contains(got[0].Text, text) {
		s.t.Errorf("Notices = %v; want only %q", got, text)
	}
}

// The revocation list forgets a certificate that has expired, and rules outlive their certificate.
func TestRulesOfARevokedOperatorEndForGood(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	coretest.SetGroup(t, s.Core, "db", "db1")
	spare := s.operator("alice")
	s.set(s.alice, "web", "up")
	s.set(spare, "db", "spare")
	s.set(s.operator("bob"), "*", "all")
	v := enrol.Revocation{OtherKeys: []enrol.Cert{{Fingerprint: pki.FingerprintOf(spare.cert)}}}
	groups := s.SignedBy("alice", v)
	if !slices.Equal(groups, []string{"web"}) {
		t.Fatalf("SignedBy = %q; want web", groups)
	}
	s.faults.Sweep(t, "sharedrules.(*Keeper).Revoke", func() error { return s.Revoke(t.Context(), groups) })
	must(t, s.restart())
	s.wantInForce("after a restart", "db:spare", "*:all")
	s.wantNotice("because operator/alice was revoked")
	if again := s.SignedBy("alice", v); again != nil {
		t.Errorf("%q would be ended twice", again)
	}
	size := s.Storage.LogSize()
	for row, err := range s.Storage.DB.LogRows(t.Context(), size-1, size) {
		if err != nil || !strings.Contains(string(row.Leaf), "ended, since operator/alice was revoked") {
			t.Errorf("the last audit record: %q, %v", row.Leaf, err)
		}
	}
}
