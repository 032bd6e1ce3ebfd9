package rules

import (
	"crypto"
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	"dominion/internal/trust/pki"
)

func TestOnlyAnOperatorsDocumentOpens(t *testing.T) {
	t.Parallel()
	root, err := pki.NewRoot(time.Now())
	must(t, err)
	trust, err := pki.NewTrust(root.Cert)
	must(t, err)
	key, err := pki.NewKey()
	must(t, err)
	sign := func(role pki.Role, d Document) Signed {
		id := pki.Identity{Role: role, Name: "alice"}
		cert, err := root.Sign(pki.Template{Identity: id, PublicKey: key.Public()}, time.Now())
		must(t, err)
		s, err := Sign(d, key, cert.Raw)
		must(t, err)
		return s
	}
	good := sign(pki.Operator, Document{Group: Everybody, Serial: 7})
	if o, err := good.Open(trust); err != nil || o.Serial != 7 || o.Signer.Identity.Name != "alice" {
		t.Errorf("Open = %+v, %v", o.Document, err)
	}
	changed, unknown, noise := good, good, good
	changed.Body, unknown.Cert, noise.Body = []byte(`{"group":"web"}`), []byte("noise"), []byte("[")
	noise.Signature, err = key.Sign(rand.Reader, noise.sum(), crypto.SHA256)
	must(t, err)
	for _, tt := range []struct {
		signed Signed
		want   string
	}{
		{changed, "no operator has signed"},
		{sign(pki.Overlord, Document{Group: "web"}), "no operator has signed"},
		{unknown, "the signer of the rules"},
		{noise, "read the rules"},
		{sign(pki.Operator, Document{Group: "../web"}), "is not a valid group"},
		{sign(pki.Operator, Document{Group: "web", Overlord: strings.Repeat("a", maxDocument)}), "are too large"},
	} {
		if _, err := tt.signed.Open(trust); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("Open(%.60s) = %v; want %q", tt.signed.Body, err, tt.want)
		}
	}
}

func TestBadSharedRuleIsRefusedWithoutALineNumber(t *testing.T) {
	t.Parallel()
	for want, r := range map[string]Shared{
		`rule "dominion.disk": a name must not`: {Name: OwnPrefix + "disk", When: "uptime > 1"},
		`rule "early": a name must not`:         {Name: "early", When: "uptime > 1", For: -time.Second},
		"when: unknown metric":                  {Name: "a", When: "cpu.usr > 1"},
	} {
		if _, err := (Document{Rules: []Shared{r}}).Compile(); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("Compile(%+v) = %v; want %q", r, err, want)
		}
	}
}

func TestOwnRulesOverrideSharedOnesAndBoundThem(t *testing.T) {
	t.Parallel()
	own := Set{[]*rule{{name: "r0", text: "own"}, {name: "mine"}}}
	var shared Set
	for i := range MaxRules {
		shared.rules = append(shared.rules, &rule{name: fmt.Sprint("r", i)})
	}
	if all := own.With(shared); all.Len() != MaxRules || all.rules[0].text != "own" || all.rules[2].name != "r1" {
		t.Errorf("%d rules; want %d, the machine's own first and none twice", all.Len(), MaxRules)
	}
}
