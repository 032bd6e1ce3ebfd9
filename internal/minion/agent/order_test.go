package agent

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/x509"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/call"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/module"
)

func TestOrderRuns(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	p := Attach(t, newAgent(t, f, nil), NewOverlord(t, f).Listen())
	r := p.Do(f.Call(t, Draft{Method: "test.ping"}))
	WantCode(t, r, call.OK)
	if len(r.Output) == 0 || r.TookUs == 0 {
		t.Errorf("result = %v; want output and time", r)
	}
	r = p.Do(f.Call(t, Draft{Method: "test.fail", Args: `{"message":"no"}`}))
	WantCode(t, r, call.Failed)
	if !strings.Contains(r.Detail, "no") {
		t.Errorf("detail = %q; want the method's own", r.Detail)
	}
}

// wrongOrder is one way in which an order may be wrong.
type wrongOrder struct {
	name   string
	draft  Draft
	change func(*fleetpb.Call)
	code   call.Code
	says   string
}

// wrongOrders returns every way; revoked is an operator whose certificate was
// revoked.
func wrongOrders(t *testing.T, f *Fleet, revoked OperatorKey) []wrongOrder {
	mallory := NewFleet(t) // another root
	web9 := f.Minion(t, "web9")
	minionKey := OperatorKey{Key: web9.PrivateKey.(*ecdsa.PrivateKey), Cert: web9.Leaf}
	rogue := mintOperator(t, f.Issuing) // operator/alice, minted with the key of the issuing CA
	return []wrongOrder{
		{name: "no order", change: func(c *fleetpb.Call) { c.Order = nil }, code: call.BadOrder},
		{name: "garbage for an order", change: func(c *fleetpb.Call) { c.Order = []byte("garbage") }, code: call.BadOrder},
		{
			name:   "another method in the call",
			change: func(c *fleetpb.Call) { c.Method = "test.fail" }, code: call.BadOrder, says: "method differs",
		},
		{name: "no salt", change: func(c *fleetpb.Call) { c.Salt = nil }, code: call.BadOrder, says: "salt"},
		{name: "no certificate", change: func(c *fleetpb.Call) { c.OperatorCert = nil }, code: call.BadOrder, says: "certificate"},
		{name: "garbage for a certificate", change: func(c *fleetpb.Call) { c.OperatorCert = []byte("garbage") }, code: call.BadOrder, says: "certificate"},
		{name: "signed by a minion's key", draft: Draft{By: minionKey}, code: call.BadOrder, says: "certificate"},
		{name: "signed by the overlord", draft: Draft{By: OperatorKey{Key: f.Overlord.PrivateKey.(*ecdsa.PrivateKey), Cert: f.Overlord.Leaf}}, code: call.BadOrder, says: "not an operator"},
		{name: "signed by an operator of another fleet", draft: Draft{By: mallory.Alice}, code: call.BadOrder, says: "certificate"},
		{name: "signed by an operator that an issuing CA made", draft: Draft{By: rogue}, code: call.BadOrder, says: "certificate"},
		{name: "another key under alice's certificate", draft: Draft{By: OperatorKey{Key: mallory.Alice.Key, Cert: f.Alice.Cert}}, code: call.BadOrder, says: "signature"},
		{name: "signature changed", change: func(c *fleetpb.Call) { c.Signature[8] ^= 1 }, code: call.BadOrder, says: "signature"},
		{name: "signed byte changed", change: func(c *fleetpb.Call) { c.Order[len(c.Order)-1] ^= 1 }, code: call.BadOrder, says: "signature"},
		{name: "revoked operator", draft: Draft{By: revoked}, code: call.Revoked, says: "left"},
		{name: "argument byte changed", draft: Draft{Method: "test.echo", Args: `{"text":"a"}`}, change: func(c *fleetpb.Call) { c.Args[9] ^= 1 }, code: call.BadOrder, says: "arguments"},
		{name: "salt changed", change: func(c *fleetpb.Call) { c.Salt[0] ^= 1 }, code: call.BadOrder, says: "arguments"},
		{name: "for other machines", draft: Draft{Names: []string{"web2", "web3"}}, code: call.BadOrder, says: `"web1" is not one of`},
		{
			name:   "another machine's place",
			change: func(c *fleetpb.Call) { c.LeafIndex ^= 1 }, code: call.BadOrder, says: "not one of",
		},
		{name: "a place beyond all", change: func(c *fleetpb.Call) { c.LeafIndex = 1 << 63 }, code: call.BadOrder},
		{
			name:   "proof left out",
			change: func(c *fleetpb.Call) { c.Proof = nil }, code: call.BadOrder, says: "not one of",
		},
		{name: "not valid yet", draft: Draft{Issued: time.Now().Add(time.Hour)}, code: call.ClockSkew, says: " behind"},
		{name: "expired", draft: Draft{Issued: time.Now().Add(-2 * time.Hour)}, code: call.Expired},
		{name: "not allowed by this machine", draft: Draft{Method: "test.sleep"}, code: call.Denied, says: "policy"},
		{name: "no such method", draft: Draft{Method: "nosuch.method"}, code: call.NotFound, says: "nosuch.method"},
		{name: "arguments that the method does not take", draft: Draft{Method: "test.ping", Args: `{"x":1}`}, code: call.Invalid},
	}
}

func TestOrderRefused(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	revoked := f.Operator(t, "bob")
	list := Must[[]byte](t)(pki.SignRevocations(f.Root, pki.NewRevocations().Add(time.Now(), pki.Revoke(revoked.Cert, "left"))))
	pol := Must[*policy.Policy](t)(policy.Parse([]byte(
		"- {operators: alice, methods: 'test.ping,nosuch.*,test.echo', targets: '*'}\n- {operators: bob, methods: '*', targets: '*'}\n")))
	for _, tt := range wrongOrders(t, f, revoked) {
		t.Run(tt.name, func(t *testing.T) {
			o := NewOverlord(t, f)
			o.Hello = func(_, h *fleetpb.Hello) { h.Revocations = list }
			p := Attach(t, newAgent(t, f, func(opt *Options) { opt.Policy = pol }), o.Listen())
			if tt.draft.Method == "" {
				tt.draft.Method = "test.ping"
			}
			c := f.Call(t, tt.draft)
			if tt.change != nil {
				tt.change(c)
			}
			r := p.Do(c)
			WantCode(t, r, tt.code)
			if !strings.Contains(r.Detail, tt.says) {
				t.Errorf("detail = %q; want it to say %q", r.Detail, tt.says)
			}
			if len(r.Output) != 0 {
				t.Errorf("a refused call has the output %q", r.Output)
			}
			// The session and everybody else are unharmed.
			WantCode(t, p.Do(f.Call(t, Draft{Method: "test.ping"})), call.OK)
		})
	}
}

// mintOperator does what the holder of an issuing CA's key could try.
func mintOperator(t *testing.T, by *pki.Authority) OperatorKey {
	t.Helper()
	key := Must[*ecdsa.PrivateKey](t)(pki.NewKey())
	tmpl := Must[*x509.Certificate](t)(x509.ParseCertificate(NewFleet(t).Alice.Cert.Raw))
	tmpl.PublicKey, tmpl.SignatureAlgorithm = nil, 0
	der := Must[[]byte](t)(x509.CreateCertificate(nil, tmpl, by.Cert, key.Public(), by.Key))
	return OperatorKey{Key: key, Cert: Must[*x509.Certificate](t)(x509.ParseCertificate(der))}
}

func TestOrderRepeated(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	o := NewOverlord(t, f).Listen()
	a := newAgent(t, f, nil)
	p := Attach(t, a, o)
	c := f.Call(t, Draft{Method: "test.ping"})
	WantCode(t, p.Do(c), call.OK)
	WantCode(t, p.Do(c), call.Repeated)
	// The same id signed anew, with other arguments, is repeated too.
	ord := Must[*call.Order](t)(call.ParseOrder(c.Order))
	WantCode(t, p.Do(f.Call(t, Draft{Method: "test.echo", Args: `{"text":"b"}`, Job: ord.Job})), call.Repeated)
	// A session that replaces this one does not make the machine forget.
	p2 := Attach(t, a, o)
	WantCode(t, p2.Do(c), call.Repeated)
}

func TestClockWrongByAnHour(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	for _, tt := range []struct {
		name string
		off  time.Duration
		says string
	}{
		{"ahead", time.Hour, "1h0m0s ahead of"},
		{"behind", -time.Hour, "1h0m0s behind"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			a := newAgent(t, f, func(opt *Options) { opt.Now = func() time.Time { return time.Now().Add(tt.off) } })
			p := Attach(t, a, NewOverlord(t, f).Listen())
			r := p.Do(f.Call(t, Draft{Method: "test.ping"}))
			WantCode(t, r, call.ClockSkew)
			if !strings.Contains(r.Detail, tt.says) {
				t.Errorf("detail = %q; want it to say %q", r.Detail, tt.says)
			}
			// A short order on a clock that is ahead is not merely "expired".
			WantCode(t, p.Do(f.Call(t, Draft{Method: "test.ping", Life: 10 * time.Minute})), call.ClockSkew)
		})
	}
}

func TestOverlordsWrongClockDoesNotHarm(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	o := NewOverlord(t, f)
	o.Hello = func(_, h *fleetpb.Hello) { h.TimeMs = time.Now().Add(3 * time.Hour).UnixMilli() }
	p := Attach(t, newAgent(t, f, nil), o.Listen())
	WantCode(t, p.Do(f.Call(t, Draft{Method: "test.ping"})), call.OK)
}

func TestOperatorCacheFollowsRevocations(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	v := &verifier{name: "web1", trust: f.Trust}
	op := Must[*operator](t)(v.operator(f.Alice.Cert.Raw))
	if again := Must[*operator](t)(v.operator(f.Alice.Cert.Raw)); again != op {
		t.Error("the certificate was verified twice")
	}
	v.setRevoked(pki.NewRevocations().Add(time.Now(), pki.Revoke(f.Alice.Cert, "gone")))
	if now := Must[*operator](t)(v.operator(f.Alice.Cert.Raw)); !now.revoked || now.reason != "gone" {
		t.Errorf("after revocation: %+v", now)
	}
	for range maxOperators + 10 {
		_ = Must[*operator](t)(v.operator(f.Operator(t, "x").Cert.Raw))
	}
	if n := len(v.operators); n > maxOperators {
		t.Errorf("%d operators are cached; at most %d", n, maxOperators)
	}
}

func TestOperatorCertificateDates(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	for _, tt := range []struct {
		name string
		at   time.Time
		skew time.Duration
		code call.Code
	}{
		{"after its end", time.Now().Add(pki.OperatorLife + time.Hour), 0, call.BadOrder},
		{"just after its end", time.Now().Add(pki.OperatorLife + time.Minute), 0, call.OK},
		{"before its beginning", time.Now().Add(-pki.Backdate - time.Hour), 0, call.BadOrder},
		{"a clock ahead by a year", time.Now().Add(365 * 24 * time.Hour), 365 * 24 * time.Hour, call.ClockSkew},
	} {
		t.Run(tt.name, func(t *testing.T) {
			v := &verifier{name: "web1", trust: f.Trust}
			_, err := v.checkOperator(f.Alice.Cert.Raw, sessionView{skew: tt.skew, peer: "dc1"}, tt.at)
			if call.CodeOf(err) != tt.code {
				t.Errorf("checkOperator = %v; want %s", err, tt.code)
			}
		})
	}
}

var update = flag.Bool("update", false, "write testdata anew")

// fixedCall returns a root and a call for web1 that it covers, the same in every
// process, and a time at which the call may run. Fuzzing needs that: its
// workers must agree on what an input does.
func fixedCall(t testing.TB) (*pki.Trust, *fleetpb.Call, time.Time) {
	t.Helper()
	if *update {
		f := NewFleet(t)
		for name, b := range map[string][]byte{
			"root.crt": pki.MarshalCerts(f.Root.Cert),
			"call.pb":  Must[[]byte](t)(proto.Marshal(f.Call(t, Draft{Method: "test.echo", Args: `{"text":"a"}`}))),
		} {
			if err := os.WriteFile(filepath.Join("testdata", name), b, 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	certs := Must[[]*x509.Certificate](t)(pki.ParseCerts(Must[[]byte](t)(os.ReadFile("testdata/root.crt"))))
	c := new(fleetpb.Call)
	if err := proto.Unmarshal(Must[[]byte](t)(os.ReadFile("testdata/call.pb")), c); err != nil {
		t.Fatal(err)
	}
	o := Must[*call.Order](t)(call.ParseOrder(c.Order))
	return Must[*pki.Trust](t)(pki.NewTrust(certs[0])), c, o.IssuedAt
}

func FuzzVerify(f *testing.F) {
	trust, good, now := fixedCall(f)
	table := Must[*module.Table](f)(module.NewTable(listModules(nil)))
	verify := func(c *fleetpb.Call) (verdict, error) {
		v := &verifier{name: "web1", trust: trust, methods: table, jobs: &jobStates{birth: time.Unix(1, 0)}}
		return v.verify(c, sessionView{peer: "dc1"}, now)
	}
	if _, err := verify(good); err != nil {
		f.Fatal(err)
	}
	alice := Must[pki.Verified](f)(trust.VerifyRaw([][]byte{good.OperatorCert}, now)).Leaf.PublicKey.(*ecdsa.PublicKey)
	b := Must[[]byte](f)(proto.Marshal(good))
	f.Add(b)
	f.Add(b[:len(b)/2])
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		c := new(fleetpb.Call)
		if proto.Unmarshal(b, c) != nil {
			return // the session refuses such a frame
		}
		d, err := verify(c)
		if err != nil {
			if e, ok := errors.AsType[*call.Error](err); !ok || e.Code == call.Internal {
				t.Fatalf("error %v has no code of its own", err)
			}
			return
		}
		// Only alice's very bytes run.
		if call.VerifySignature(alice, c.Order, c.Signature) != nil || call.Digest(c.Salt, c.Args) != d.order.ArgsDigest ||
			!bytes.Equal(c.Order, good.Order) {
			t.Fatalf("accepted %v", c)
		}
	})
}

func BenchmarkVerify(b *testing.B) {
	f := NewFleet(b)
	a := newAgent(b, f, func(opt *Options) { opt.Log = nil })
	names := make([]string, 5000)
	names[0] = "web1"
	for i := 1; i < len(names); i++ {
		names[i] = "n" + strings.Repeat("0", i%5) + time.Duration(i).String()
	}
	c := f.Call(b, Draft{Method: "test.ping", Names: names})
	now := time.Now()
	for b.Loop() {
		if _, err := a.verifier.verify(c, sessionView{peer: "dc1"}, now); err != nil {
			b.Fatal(err)
		}
	}
}
