package methods

import (
	"strings"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/internal/work/job"
	"dominion/module"
)

// withVersions returns a catalogue in which two machines have one version of raid.check, and a third has another.
func withVersions(t *testing.T, common, rare module.Schema) *Catalogue {
	t.Helper()
	c := newCatalogue(t)
	for name, s := range map[string]module.Schema{"m1": common, "m2": common, "m3": rare} {
		s.Name = "raid.check"
		learn(t, c, name, encode(t, module.Offer{Methods: []module.Schema{s}}))
	}
	return c
}

func withFields(fields ...module.Field) module.Schema {
	return module.Schema{Effect: module.Read, Timeout: "1m0s", Fields: fields}
}

func requestOf(t *testing.T, method, args string) job.Request {
	t.Helper()
	req := job.Request{Whom: job.Whom{Names: []string{"m1"}}}
	req.Salt, req.Args = make([]byte, call.SaltSize), []byte(args)
	names, err := call.NewNames(req.Names)
	must(t, err)
	key, err := pki.NewKey()
	must(t, err)
	now := time.Now().Truncate(time.Millisecond)
	req.Signed, err = call.Sign(&call.Order{
		Job: call.NewJobID(now), Method: method, ArgsDigest: call.Digest(req.Salt, req.Args),
		IssuedAt: now, NotBefore: now, Expiry: now.Add(time.Hour), Count: names.Len(), Root: names.Root(),
	}, key, []byte("certificate"))
	must(t, err)
	return req
}

func TestArgumentsMayFitAnyVersion(t *testing.T) {
	t.Parallel()
	c := withVersions(t, withFields(module.Field{Name: "disk", Type: "string", Required: true}),
		withFields(module.Field{Name: "array", Type: "string", Required: true}))
	m, _ := c.Lookup("raid.check")
	wantCode(t, "those of the rare version", m.Validate([]byte(`{"array": "md0"}`)), call.OK)
	if err := m.Validate([]byte("{}")); err == nil || !strings.Contains(err.Error(), "disk") {
		t.Errorf("Validate = %v; want the complaint of the common version", err)
	}
	m, _ = c.Lookup("test.ping")
	wantCode(t, "a built-in method", m.Validate([]byte("{}")), call.OK)
	wantCode(t, "a field that it lacks", m.Validate([]byte(`{"disk": "sda"}`)), call.Invalid)
}

func TestMethodHasTheLongestTimeoutOfItsVersions(t *testing.T) {
	t.Parallel()
	version := func(timeout string) methodVersion { return methodVersion{schema: module.Schema{Timeout: timeout}} }
	for _, tt := range [][3]string{{"1m", "1h", "1h"}, {"1m", "1s", "1m"}, {"1m", "0s", "0s"}, {"0s", "1s", "0s"}} {
		m := siteMethod{[]methodVersion{version(tt[0]), version(tt[1])}}
		if got := m.schema().Timeout; got != tt[2] {
			t.Errorf("of %s and %s: %s; want %s", tt[0], tt[1], got, tt[2])
		}
	}
}

func TestOnlyAMethodThatEveryVersionReadsMayRunTwice(t *testing.T) {
	t.Parallel()
	c := withVersions(t, withFields(), module.Schema{Effect: module.Change, Timeout: "1m0s"})
	learn(t, c, "m4", readMethod(t, "raid.list"))
	for method, want := range map[string]bool{
		"test.ping": true, "command.run": false, "raid.list": true, "raid.check": false, "raid.unknown": false,
	} {
		if p, err := c.NewPlan(requestOf(t, method, "{}")); err != nil || p.Read != want {
			t.Errorf("%s: %+v, %v; want Read = %t", method, p, err, want)
		}
	}
	req := requestOf(t, "test.ping", "{}")
	req.Names = []string{"m2"}
	_, err := c.NewPlan(req)
	wantCode(t, "another machine than that of the order", err, call.BadOrder)
}

func TestFieldThatIsSecretInAnyVersionIsMasked(t *testing.T) {
	t.Parallel()
	disk, pass := module.Field{Name: "disk", Type: "string"}, module.Field{Name: "word", Type: "string"}
	secret := pass
	secret.Secret = true
	c := withVersions(t, withFields(disk, pass), withFields(disk, secret))
	for method, args := range map[string]string{
		"raid.check":  `{"disk": "plain-text", "word": "open-sesame"}`,
		"command.run": `{"argv": ["plain-text"], "env": {"WORD": "open-sesame"}}`,
	} {
		p, err := c.NewPlan(requestOf(t, method, args))
		must(t, err)
		for _, text := range []string{c.LineOf(p), p.MaskError("plain-text refuses open-sesame")} {
			if !strings.Contains(text, "plain-text") || strings.Contains(text, "open-sesame") {
				t.Errorf("%s shows %q", method, text)
			}
		}
	}
}

func TestModulesListsOnlyWhatIsNamed(t *testing.T) {
	t.Parallel()
	c := newCatalogue(t)
	learn(t, c, "m1", readMethod(t, "raid.check"))
	learn(t, c, "m2", encode(t, module.Offer{Disabled: []module.Disabled{{Name: "ipmi", Reason: "no tool"}}}))
	got, err := c.Modules("ipmi")
	if err != nil || string(got.Modules) != "[]" || len(got.Offered) != 0 || len(got.Disabled) != 1 {
		t.Errorf("Modules(ipmi) = %v, %v; want an empty list, and the disabled module", got, err)
	}
	_, err = c.Modules("rai")
	wantCode(t, "a part of a name", err, call.NotFound)
}

func TestOneMethodIsDescribedWithoutCloningTheOthers(t *testing.T) {
	c := newCatalogue(t)
	got, err := c.Modules("test.ping")
	must(t, err)
	if !strings.HasPrefix(string(got.Modules), `[{"name":"test.ping"`) {
		t.Errorf("Modules(test.ping) = %s", got.Modules)
	}
	one := testing.AllocsPerRun(5, func() { _, _ = c.Modules("test.ping") })
	all := testing.AllocsPerRun(5, func() { c.Table.Schemas() })
	if one > all/2 {
		t.Errorf("one method takes %.0f allocations, and cloning all takes %.0f", one, all)
	}
}
