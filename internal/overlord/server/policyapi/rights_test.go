package policyapi

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/machine/label"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/overlord/targeting/routes"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

const lines = `- {operators: admin, methods: "overlord.policy,operator.add", read: "*", targets: "*"}
- {operators: ann, methods: "test.*", targets: "web*"}
- {operators: ann, methods: service.restart, targets: "web*", when: 'args.name == "nginx" && count == 1'}
- {operators: ann, methods: command.run, targets: "web*", when: 'now.getHours("UTC") == 3'}
- {teams: db, methods: "*", targets: "db*"}
- {operators: bob, methods: "test.*", targets: "*", when: 'labels.env == "test"'}
- {operators: bob, methods: "test.*", targets: "web1"}
`

// site is an API with a real store, and the machines db1, web1 and web2.
type site struct {
	API
	t *testing.T
}

// newSite takes "" for an overlord without a policy.
func newSite(t *testing.T, policy string) site {
	t.Parallel()
	co := coretest.Open(t)
	co.Fleet.Load([]string{"db1", "web1", "web2"}, nil)
	catalogue, err := methods.New(co)
	noError(t, err)
	ac := access.New(co, catalogue)
	resolver := targets.New(co, ac)
	co.Registrar, err = enrol.New(enrol.Config{
		Store: co.Storage.Enrolment(), RootCert: co.Keys.RootCert, Root: co.Keys.Root, Issuing: co.Keys.Issuing.Load(),
		Overlord: co.Config.Name, Glob: func(string) (func(string) bool, error) { return nil, nil },
	})
	noError(t, err)
	if policy != "" {
		coretest.WriteFile(t, co, statedir.Policy, policy)
		noError(t, ac.LoadPolicy())
	}
	return site{API{Core: co, Access: ac, Targets: resolver, Routes: routes.New(co, ac, resolver)}, t}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (s site) as(name string) context.Context {
	c := caller.Caller{Identity: pki.Identity{Role: pki.Operator, Name: name}, Local: name == caller.Root}
	if !c.Local {
		c.Rights = s.Access
	}
	return caller.With(s.t.Context(), c)
}

// check returns the verdicts as machines, answer and line, or else the code of the error.
func (s site) check(by string, req *apipb.CheckPolicyRequest) (summary, reasons string) {
	resp, err := s.CheckPolicy(s.as(by), req)
	if err != nil {
		return call.CodeOf(err).String(), err.Error()
	}
	var verdicts []string
	for _, v := range resp.Verdicts {
		verdicts, reasons = append(verdicts, fmt.Sprint(v.Machines, " ", v.Allowed, " ", v.Line)), reasons+v.Reason
	}
	return strings.Join(verdicts, "; "), reasons
}

// signOn gives sso.dora a login with a team.
func (s site) signOn(team string) error {
	key, err := pki.NewKey()
	noError(s.t, err)
	csr, err := pki.NewRequest(pki.Identity{Role: pki.Operator, Name: enrol.SignOnName}, key)
	noError(s.t, err)
	login := enrol.Login{Name: "sso.dora", Account: "1", Teams: []string{team}, Life: time.Hour, CSR: csr}
	login.Token, login.TokenEnds = sha256.Sum256(csr), time.Now().Add(time.Hour)
	_, err = s.Registrar.SignOn(s.t.Context(), login)
	return err
}

func TestCheckNamesTheLineThatDecides(t *testing.T) {
	s := newSite(t, lines)
	type request = apipb.CheckPolicyRequest
	nginx := []byte(`{"name":"nginx"}`)
	atHour := func(hour int) int64 { return time.Date(2030, 1, 1, hour, 0, 0, 0, time.UTC).UnixMilli() }
	for _, tt := range []struct {
		name       string
		req        *request
		want, says string
	}{
		{"some machines", &request{Target: "*", Method: "test.ping"}, "web[1,2] true 2; db1 false 0", "no line gives ann"},
		{"future machine", &request{Target: "web9", Method: "test.ping"}, "web9 true 2", "line 2: "},
		{"no machine", &request{Target: "mail*", Method: "test.ping"}, call.NoMatch.String(), `"mail*"`},
		{"arguments", &request{Target: "web1", Method: "service.restart", Args: nginx}, "web1 true 3", ""},
		{"too many", &request{Target: "web*", Method: "service.restart", Args: nginx}, "web[1,2] false 3", "only when"},
		{"no arguments", &request{Target: "web1", Method: "service.restart"}, "web1 false 3", "cannot be evaluated"},
		{"in the window", &request{Target: "web1", Method: "command.run", AtMs: atHour(3)}, "web1 true 4", ""},
		{"after it", &request{Target: "web1", Method: "command.run", AtMs: atHour(4)}, "web1 false 4", "only when now"},
		{"action", &request{Target: "web1", Method: "cert.sign"}, " false 0", "no line gives ann"},
	} {
		tt.req.Operator = "operator/Ann"
		if got, reasons := s.check("admin", tt.req); got != tt.want || !strings.Contains(reasons, tt.says) {
			t.Errorf("%s: %s (%s); want %s (%s)", tt.name, got, reasons, tt.want, tt.says)
		}
	}
}

func TestQuestionAboutOthersNeedsARight(t *testing.T) {
	s := newSite(t, lines)
	for _, tt := range []struct {
		by, operator string
		teams        []string
		want         string
	}{
		{"ann", "", nil, "web1 true 2"},
		{"ann", "ann", nil, "web1 true 2"},
		{"ann", "bob", nil, call.Denied.String()},
		{"ann", "ann", []string{"db"}, call.Denied.String()},
		{"admin", "eve", nil, "web1 false 0"},
		{"admin", "no name", nil, call.Invalid.String()},
		{"root", "", nil, "web1 true 0"},
		{"root", "eve", nil, "web1 false 0"},
	} {
		req := &apipb.CheckPolicyRequest{Operator: tt.operator, Teams: tt.teams, Target: "web1", Method: "test.ping"}
		if got, reasons := s.check(tt.by, req); got != tt.want {
			t.Errorf("%s asks about %q in %v: %s (%s); want %s", tt.by, tt.operator, tt.teams, got, reasons, tt.want)
		}
	}
}

func TestCheckUsesTheTeamsOfHerLogin(t *testing.T) {
	s := newSite(t, lines)
	req := &apipb.CheckPolicyRequest{Operator: "sso.dora", Target: "db1", Method: "test.ping"}
	want := func(when, want string) {
		t.Helper()
		if got, reasons := s.check("admin", req); got != want {
			t.Errorf("%s: %s (%s); want %s", when, got, reasons, want)
		}
	}
	want("before her first login", "db1 false 0")
	noError(t, s.signOn("db"))
	want("after it", "db1 true 5")
	req.Teams = []string{"web"}
	want("with other teams", "db1 false 0")
}

func TestCheckDoesNotTellTheLabelsOfAHiddenMachine(t *testing.T) {
	s := newSite(t, lines+`- {operators: ann, methods: overlord.policy, targets: "*"}`)
	change := storage.LabelChange{Machines: []string{"db1", "web2"}, Set: label.Set{"env": "test"}}
	_, err := s.Storage.ChangeLabels(t.Context(), "test", []storage.LabelChange{change}, false)
	noError(t, err)

	req := &apipb.CheckPolicyRequest{Operator: "bob", Target: "db1,web2", Method: "test.ping"}
	for by, want := range map[string]string{"admin": "db1,web2 true 6", "ann": "web2 true 6; db1 false 6"} {
		if got, reasons := s.check(by, req); got != want {
			t.Errorf("%s learns %s (%s); want %s", by, got, reasons, want)
		}
	}
}

func TestWithoutAPolicyOnlyALimitedKeyIsDenied(t *testing.T) {
	s := newSite(t, "")
	for by, want := range map[string]string{"ann": "web1 true 0", "nagios.only.check.run": "web1 false 0"} {
		if got, reasons := s.check(by, &apipb.CheckPolicyRequest{Target: "web1", Method: "command.run"}); got != want {
			t.Errorf("%s: %s (%s); want %s", by, got, reasons, want)
		}
	}
}

func TestOperatorSeesOnlyHerOwnLinesWithoutTheRight(t *testing.T) {
	s := newSite(t, lines)
	for _, tt := range []struct {
		by, operator string
		all          bool
		want         []uint32
		code         call.Code
	}{
		{by: "ann", want: []uint32{2, 3, 4}},
		{by: "ann", all: true, want: []uint32{2, 3, 4}},
		{by: "ann", operator: "bob", code: call.Denied},
		{by: "admin", operator: "bob", want: []uint32{6, 7}},
		{by: "admin", all: true, want: []uint32{1, 2, 3, 4, 5, 6, 7}},
		{by: "root", all: true, want: []uint32{1, 2, 3, 4, 5, 6, 7}},
		{by: "eve"},
	} {
		req := &apipb.ShowPolicyRequest{Operator: tt.operator, All: tt.all}
		resp, err := s.ShowPolicy(s.as(tt.by), req)
		var got []uint32
		if err == nil {
			for _, l := range resp.Lines {
				got = append(got, l.Line)
			}
		}
		if call.CodeOf(err) != tt.code || !slices.Equal(got, tt.want) || err == nil && resp.Unlimited {
			t.Errorf("%s asks for %v: the lines %v, %v; want %v", tt.by, req, got, err, tt.want)
		}
	}
}

func TestRevokedAccountReturnsOnlyByTheRightToAddOperators(t *testing.T) {
	s := newSite(t, lines)
	noError(t, s.signOn("db"))
	_, err := s.Registrar.Revoke(t.Context(), "test", pki.Identity{Role: pki.Operator, Name: "sso.dora"}, "", "left")
	noError(t, err)

	req := &apipb.ReadmitRequest{Operator: "SSO.Dora"}
	if _, err := s.Readmit(s.as("ann"), req); call.CodeOf(err) != call.Denied || s.signOn("db") == nil {
		t.Errorf("ann has let her in again: %v", err)
	}
	_, err = s.Readmit(s.as("admin"), req)
	noError(t, err)
	noError(t, s.signOn("db"))
}
