package overlordtest_test

import (
	"crypto/ecdsa"
	"crypto/tls"
	"io"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/call"
	"dominion/client"
	"dominion/internal/minion"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
)

func adminOf(f *fleettest.Fleet, cert *tls.Certificate) apipbconnect.AdminServiceClient {
	return apipbconnect.NewAdminServiceClient(overlordtest.HTTPClient(f, cert), "https://"+f.Address)
}

func TestReadsNeedAnOperator(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, fleettest.Config())
	root, issuing := overlordtest.ReadAuthority(t, f, "root"), overlordtest.ReadAuthority(t, f, "issuing")
	cert := func(ca *pki.Authority, uri string) *tls.Certificate {
		c := overlordtest.Mint(t, ca, root, uri)
		return &c
	}
	stranger, err := pki.NewRoot(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]*tls.Certificate{
		"nobody":                             nil,
		"a minion":                           cert(issuing, "dominion://minion/m01"),
		"an overlord":                        cert(root, "dominion://overlord/other"),
		"an operator minted by the issuer":   cert(issuing, "dominion://operator/x"),
		"an overlord minted by the issuer":   cert(issuing, "dominion://overlord/x"),
		"a leaf of the issuer without a URI": cert(issuing, ""),
		"an operator of another root":        cert(stranger, "dominion://operator/x"),
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := overlordtest.FleetClient(f, c).Minions(t.Context(), &apipb.MinionsRequest{}); err == nil {
				t.Error("Minions answers")
			}
			if _, err := adminOf(f, c).CreateToken(t.Context(), &apipb.CreateTokenRequest{Name: "*"}); err == nil {
				t.Error("CreateToken answers")
			}
			resp, err := overlordtest.HTTPClient(f, c).Get("https://" + f.Address + "/metrics")
			if err == nil {
				resp.Body.Close()
				if resp.StatusCode != http.StatusForbidden {
					t.Errorf("/metrics answers %d", resp.StatusCode)
				}
			}
		})
	}
	if _, err := overlordtest.FleetClient(f, overlordtest.Operator(t, f, "alice")).Minions(t.Context(), &apipb.MinionsRequest{}); err != nil {
		t.Errorf("an operator is refused: %v", err)
	}
}

func TestSessionsAreForOwnMinions(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, fleettest.Config())
	root, issuing := overlordtest.ReadAuthority(t, f, "root"), overlordtest.ReadAuthority(t, f, "issuing")
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	other, err := root.NewIssuing("elsewhere", key.Public(), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]tls.Certificate{
		"operator by the issuer":     overlordtest.Mint(t, issuing, root, "dominion://operator/x"),
		"overlord by the issuer":     overlordtest.Mint(t, issuing, root, "dominion://overlord/x"),
		"no URI":                     overlordtest.Mint(t, issuing, root, ""),
		"operator":                   overlordtest.Mint(t, root, root, "dominion://operator/x"),
		"minion by the root":         overlordtest.Mint(t, root, root, "dominion://minion/x"),
		"minion of another overlord": overlordtest.Mint(t, &pki.Authority{Cert: other, Key: key}, root, "dominion://minion/x"),
	} {
		t.Run(name, func(t *testing.T) {
			conn, err := session.Dial(t.Context(), f.Address, session.ClientTLS(session.TLSOptions{
				Certificate: func() (*tls.Certificate, error) { return &c, nil }, Verify: func(tls.ConnectionState) error { return nil },
			}))
			if err != nil {
				return
			}
			defer conn.Close()
			// TLS 1.3: the client is done before the server has judged its certificate.
			if err := conn.SetReadDeadline(time.Now().Add(wait.Patience)); err != nil {
				t.Fatal(err)
			}
			if n, err := conn.Read(make([]byte, 1)); err == nil {
				t.Errorf("the overlord sent %d bytes", n)
			}
		})
	}
}

// impostor serves TLS with a certificate and gives its address.
func impostor(t *testing.T, cert tls.Certificate) string {
	t.Helper()
	ln, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{cert}, NextProtos: []string{"h2", "http/1.1"}})
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("a request reached the impostor") }), ErrorLog: log.New(io.Discard, "", 0)}
	done := make(chan struct{})
	go func() { defer close(done); _ = srv.Serve(ln) }()
	t.Cleanup(func() { srv.Close(); <-done })
	return ln.Addr().String()
}

func TestImpostorsAreRefused(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, fleettest.Config())
	root, issuing := overlordtest.ReadAuthority(t, f, "root"), overlordtest.ReadAuthority(t, f, "issuing")
	for name, c := range map[string]tls.Certificate{
		"a minion":               overlordtest.Mint(t, issuing, root, "dominion://minion/web1"),
		"no URI":                 overlordtest.Mint(t, issuing, root, ""),
		"overlord by the issuer": overlordtest.Mint(t, issuing, root, "dominion://overlord/overlord"),
		"an operator":            overlordtest.Mint(t, root, root, "dominion://operator/x"),
	} {
		t.Run(name, func(t *testing.T) {
			addr := impostor(t, c)
			key, err := pki.NewKey()
			if err != nil {
				t.Fatal(err)
			}
			for _, role := range []pki.Role{pki.Minion, pki.Operator} {
				if _, err := enrol.Ask(t.Context(), enrol.Options{Address: addr, Pin: f.Pin, Identity: pki.Identity{Role: role, Name: "web9"}, Key: key, Attempts: 1}); err == nil {
					t.Errorf("%s enrols with it", role)
				}
			}
			conn, err := client.Dial(t.Context(), overlordtest.LogIn(t, f, "alice", addr))
			if err != nil {
				return
			}
			defer conn.Close()
			if _, err := conn.Fleet.Status(t.Context(), &apipb.StatusRequest{}); err == nil {
				t.Error("the client believes it")
			}
		})
	}
}

func TestSecondMachineOfANameIsHeld(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, 1)
	f.Enrol("m01", minion.Config{State: filepath.Join(t.TempDir(), "second")})
	var held []*apipb.PendingRequest
	f.Until("the second request is held", func() bool {
		res, err := f.Conn.Admin.Certs(t.Context(), &apipb.CertsRequest{PendingOnly: true})
		if err != nil {
			t.Fatal(err)
		}
		held = res.Pending
		return len(held) == 1
	})
	if held[0].Name != "m01" || held[0].Conflict == "" {
		t.Errorf("held: %v", held[0])
	}
	if got := overlordtest.Results(t, f.Conn, "m01", "test.ping", nil); got["m01"].Code != call.OK {
		t.Errorf("the first machine: %+v", got["m01"])
	}
}

func TestPolicyBindsOperators(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, fleettest.Config())
	f.Enrol("m01", minion.Config{})
	f.Await(1)
	policy := "- operators: carol\n  methods: test.*\n  targets: m*\n"
	if err := os.WriteFile(filepath.Join(f.State, "policy.yaml"), []byte(policy), 0o600); err != nil {
		t.Fatal(err)
	}
	f.Down()
	f.Up()
	f.Await(1)
	conn, err := client.Dial(t.Context(), overlordtest.LogIn(t, f, "carol", f.Address))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if got := overlordtest.Results(t, conn, "m01", "test.ping", nil); got["m01"].Code != call.OK {
		t.Errorf("what is allowed: %+v", got["m01"])
	}
	if _, err := overlordtest.Ask(t, conn, "m01", "command.run", map[string]any{"argv": []string{"true"}}); call.CodeOf(err) != call.Denied {
		t.Errorf("command.run: %v; want denied", err)
	}
	if _, err := conn.Admin.AddOperator(t.Context(), &apipb.AddOperatorRequest{Name: "dave"}); call.CodeOf(err) != call.Denied {
		t.Errorf("operator.add: %v; want denied", err)
	}
	if _, err := conn.Admin.CreateToken(t.Context(), &apipb.CreateTokenRequest{Name: "*"}); call.CodeOf(err) != call.Denied {
		t.Errorf("token.create: %v; want denied", err)
	}
	denied := 0
	for _, rec := range overlordtest.AuditRecords(t, f.Conn) {
		if rec.Action == "denied" && rec.Actor == "operator/carol" {
			denied++
		}
	}
	if denied != 3 {
		t.Errorf("%d denials on the audit log; want 3", denied)
	}
}

// Who may sign machines does not become anybody else by it.
func TestSigningAnOperatorIsAddingOne(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, fleettest.Config())
	policy := "- {operators: carol, methods: cert.*, targets: '*'}\n- {operators: dave, methods: operator.add, targets: '*'}\n"
	if err := os.WriteFile(filepath.Join(f.State, "policy.yaml"), []byte(policy), 0o600); err != nil {
		t.Fatal(err)
	}
	f.Down()
	f.Up()
	request := func(name string) *apipb.SignCertRequest {
		key, err := pki.NewKey()
		if err != nil {
			t.Fatal(err)
		}
		csr, err := pki.NewRequest(pki.Identity{Role: pki.Operator, Name: name}, key)
		if err != nil {
			t.Fatal(err)
		}
		ask := apipbconnect.NewEnrolServiceClient(overlordtest.HTTPClient(f, nil), "https://"+f.Address)
		if _, err := ask.Request(t.Context(), &apipb.EnrolRequest{Csr: csr, Role: "operator"}); err != nil {
			t.Fatal(err)
		}
		return &apipb.SignCertRequest{Name: "operator/" + name, Fingerprint: pki.Fingerprint(key.Public())}
	}
	sign := func(by string, req *apipb.SignCertRequest) call.Code {
		_, err := adminOf(f, overlordtest.Operator(t, f, by)).SignCert(t.Context(), req)
		if err == nil {
			return call.OK
		}
		return overlordtest.CodeOf(err)
	}
	admin, root := request("admin"), request("root")
	for _, test := range []struct {
		what, by string
		req      *apipb.SignCertRequest
		want     call.Code
	}{
		{"cert.* signs an operator", "carol", admin, call.Denied},
		{"a second root", "dave", root, call.Conflict},
		{"operator.add signs an operator", "dave", admin, call.OK},
	} {
		if got := sign(test.by, test.req); got != test.want {
			t.Errorf("%s: %v; want %v", test.what, got, test.want)
		}
	}
}

func TestSomebodyElsesOrder(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, 1)
	signed, req := orderOf(t, f, "alice", "test.ping", "m01")
	_ = signed
	eve := overlordtest.Operator(t, f, "eve")
	out, err := overlordtest.FleetClient(f, eve).Call(t.Context(), req)
	if err == nil {
		for out.Receive() {
		}
		err = out.Err()
		out.Close()
	}
	if e := overlordtest.CodeOf(err); e != call.Denied {
		t.Errorf("eve sends alice's order: %v; want denied", err)
	}
}

// orderOf makes a request to carry out an order of an operator's.
func orderOf(t *testing.T, f *fleettest.Fleet, name, method string, machines ...string) (call.Signed, *apipb.CallRequest) {
	t.Helper()
	cert := overlordtest.Operator(t, f, name)
	tree, err := call.NewNames(machines)
	if err != nil {
		t.Fatal(err)
	}
	now, salt, args := time.Now().Truncate(time.Millisecond), make([]byte, call.SaltSize), []byte("{}")
	o := &call.Order{
		Job: call.NewJobID(now), Method: method, ArgsDigest: call.Digest(salt, args), IssuedAt: now, NotBefore: now,
		Expiry: now.Add(time.Hour), Count: tree.Len(), Root: tree.Root(),
	}
	key, ok := cert.PrivateKey.(*ecdsa.PrivateKey)
	if !ok {
		t.Fatal("no ECDSA key")
	}
	s, err := call.Sign(o, key, cert.Certificate[0])
	if err != nil {
		t.Fatal(err)
	}
	return s, &apipb.CallRequest{
		Order: s.Order, Signature: s.Signature, OperatorCert: s.Cert, Salt: salt, Args: args, Names: machines[0], TimeoutMs: 60_000,
	}
}

// A machine whose certificate the issuing CA before this one signed is shown
// with that one: whoever verifies its signed log needs it.
func TestChainOfAFormerIssuer(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, 1)
	f.Down()
	ca := filepath.Join(f.State, "ca")
	if err := os.Rename(filepath.Join(ca, "issuing.crt"), filepath.Join(ca, "former.crt")); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(ca, "issuing.key")); err != nil {
		t.Fatal(err)
	}
	f.Up()
	f.Await(1)
	res, err := f.Conn.Fleet.Minions(t.Context(), &apipb.MinionsRequest{Certs: true})
	if err != nil {
		t.Fatal(err)
	}
	trust, err := pki.NewTrust(overlordtest.ReadAuthority(t, f, "root").Cert)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := trust.VerifyRaw(res.Minions[0].Chain, time.Now()); err != nil {
		t.Error(err)
	}
}

// A wrong clock keeps nobody out; its orders fail, and say why.
func TestClockWrongByAnHour(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, fleettest.Config())
	for name, off := range map[string]time.Duration{"m-behind": -time.Hour, "m-ahead": time.Hour} {
		f.Enrol(name, minion.Config{Now: func() time.Time { return time.Now().Add(off) }})
	}
	f.Await(2)
	for name, r := range overlordtest.Results(t, f.Conn, "m-behind,m-ahead", "test.ping", nil) {
		if r.Code != call.ClockSkew || !strings.Contains(r.Detail, "1h0m") && !strings.Contains(r.Detail, "59m") {
			t.Errorf("%s: %v, %s; want a clock skew of an hour by name", name, r.Code, r.Detail)
		}
	}
	if n := f.Connected(); n != 2 {
		t.Errorf("%d keep their session; want 2", n)
	}
}
