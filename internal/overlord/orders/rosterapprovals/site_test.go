package rosterapprovals

import (
	"context"
	"crypto/ecdsa"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/orders/cleanups"
	"dominion/internal/overlord/orders/files"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/targeting/routes"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/store/faulttest"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/roster"
	rt "dominion/internal/trust/roster/rostertest"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
	"dominion/internal/work/schedules"
)

const (
	openLine    = "{operators: '*', methods: '*', targets: '*'}"
	guardedLine = "{operators: '*', methods: '*', targets: '*', approvals: 1, approvers: ops}"
)

// site is a Keeper with a real store and a simulated clock, which begins at midnight. The machines db1 and web1 are
// enrolled and offline.
type site struct {
	*Keeper
	t      *testing.T
	faults *faulttest.Faults
	logins map[string]login
}

type login struct {
	key  *ecdsa.PrivateKey
	cert *x509.Certificate
}

func onSite(t *testing.T, test func(t *testing.T, s *site)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		co, faults := coretest.OpenWithFaults(t)
		co.Fleet.Load([]string{"db1", "web1"}, nil)
		t.Cleanup(co.Background.Wait)

		s := &site{t: t, faults: faults, logins: make(map[string]login)}
		s.start(co)
		test(t, s)
	})
}

// start makes all parts anew, as a restart of the overlord does.
func (s *site) start(co *core.Core) {
	co.Metrics = prometheus.NewRegistry()
	catalogue := rt.Must(methods.New(co))
	ac := access.New(co, catalogue)
	resolver := targets.New(co, ac)
	p := Parts{
		Access: ac, Events: eventstore.New(co, resolver), Files: files.New(co, ac),
		IsScheduleSet: func(string) bool { return true },
		FindRemoval:   func(string) time.Time { return time.Time{} },
	}
	ck := cleanups.New(co, ac, p.Events)
	p.Jobs = jobs.New(co, ac, catalogue, resolver, routes.New(co, ac, resolver), p.Files, ck)
	s.Keeper = New(co, p)
	co.AllParts = core.PartList{s.Part()}
	s.must(p.Events.Open(s.t.Context()))
	s.must(s.Load(s.t.Context()))
}

func (s *site) restart() { s.start(s.Core) }

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) wantError(what string, err error, code call.Code, text string) {
	s.t.Helper()
	if call.CodeOf(err) != code || !strings.Contains(fmt.Sprint(err), text) {
		s.t.Errorf("%s: %v; want the code %v and %q", what, err, code, text)
	}
}

// pass lets time go by, and then does the overlord's work of one second.
func (s *site) pass(d time.Duration) {
	s.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	s.IsSettled.Store(true) // This part must know its problems right after a restart.
	s.must(s.Events.RaiseNotices(s.t.Context(), s.Notices()))
	s.tendPeers(s.t.Context())
	requests, err := s.StopInHold(s.RequestsPart())
	s.must(err)
	s.must(requests.Tasks[0].Do(s.t.Context()))
}

// readEvent returns the text of the open event whose name begins with a prefix, or "".
func (s *site) readEvent(prefix string) string {
	for _, e := range rt.Must(s.Storage.DB.OpenEventsOf(s.t.Context(), s.Config.Name)) {
		if strings.HasPrefix(e.Name, prefix) {
			return e.Text
		}
	}
	return ""
}

// wantEvent takes "" for an event that is not open.
func (s *site) wantEvent(when, prefix, text string) {
	s.t.Helper()
	if got := s.readEvent(prefix); !strings.Contains(got, text) || text == "" && got != "" {
		s.t.Errorf("%s: the event %s says %q; want %q", when, prefix, got, text)
	}
}

func (s *site) findLogin(name string) login {
	if _, ok := s.logins[name]; !ok {
		key := rt.Must(pki.NewKey())
		template := pki.Template{Identity: pki.Identity{Role: pki.Operator, Name: name}, PublicKey: key.Public()}
		s.logins[name] = login{key, rt.Must(s.Keys.Root.Sign(template, time.Now()))}
	}
	return s.logins[name]
}

// as returns the context of an operator's request.
func (s *site) as(name string) context.Context {
	c := caller.Caller{Identity: pki.Identity{Role: pki.Operator, Name: name}, Local: name == caller.Root}
	if !c.Local {
		c.Cert, c.Root, c.Rights = s.findLogin(name).cert, s.Keys.RootCert, s.Access
	}
	return caller.With(s.t.Context(), c)
}

func (s *site) propose(by string, v *roster.Version) error {
	_, err := s.ProposeRoster(s.as(by), &apipb.SignedRoster{Version: v.Encode()})
	return err
}

// begin puts a first version in force, whose people are alice, bob, carol and safe.
func (s *site) begin(lines string) *roster.Version {
	s.t.Helper()
	s.must(s.propose("alice", rt.First(s.Keys.Pin(), lines, "carol")))
	return s.newest()
}

// change puts a version with one other value in force.
func (s *site) change(key, value string) {
	s.t.Helper()
	s.must(s.propose("alice", rt.Next(s.newest(), key, value)))
}

// replace puts a version with one other text in force.
func (s *site) replace(old, with string) {
	s.t.Helper()
	text := strings.Replace(string(s.newest().Text), old, with, 1)
	s.must(s.propose("alice", rt.Seal(s.newest().Succeed([]byte(text)), "alice", "bob")))
}

// join gives a machine a session. The channel gets the serial of each version that it is sent.
func (s *site) join(name string, state roster.State) <-chan uint64 {
	serials := make(chan uint64, 10) // No test has more versions.
	near, _ := sessiontest.Link(s.t, "minion/"+name, nil, func(far *session.Session, id uint64, c *fleetpb.Call) {
		v := rt.Must(roster.Open(c.Args))
		serials <- v.Serial
		_ = far.Reply(id, &fleetpb.Result{Output: stateOf(v).Encode()})
	})
	s.Learn(near, state.Encode())
	s.Fleet.Join(near, time.Now(), func() bool { return false })
	return serials
}

func (s *site) leave(name string) { s.Fleet.Leave(s.Fleet.Session(name), time.Now(), "switched off") }

func stateOf(v *roster.Version) roster.State { return roster.State{Serial: v.Serial, Digest: v.Digest} }

func (s *site) newStatement(kind, author string) roster.Statement {
	return roster.Statement{
		Kind: kind, Fleet: s.newest().Fleet, Serial: s.newest().Serial, Author: author,
		Key: pki.FingerprintOf(s.findLogin(author).cert),
	}
}

// newOrder returns a request for test.ping on db1, which expires in two hours.
func (s *site) newOrder(author string) *apipb.ApprovalRequest {
	l, now := s.findLogin(author), time.Now().Truncate(time.Millisecond)
	salt, args, names := make([]byte, call.SaltSize), []byte("{}"), rt.Must(call.NewNames([]string{"db1"}))
	signed := rt.Must(call.Sign(&call.Order{
		Job: call.NewJobID(now), Method: "test.ping", ArgsDigest: call.Digest(salt, args), IssuedAt: now, NotBefore: now,
		Expiry: now.Add(2 * time.Hour), Count: names.Len(), Root: names.Root(),
	}, l.key, l.cert.Raw))
	statement := s.newStatement(roster.Order, author)
	statement.Body = roster.DigestOf(signed.Order)
	return &apipb.ApprovalRequest{Evidence: rt.Vouch(statement, author).Encoded, Call: &apipb.CallRequest{
		Order: signed.Order, Signature: signed.Signature, OperatorCert: signed.Cert, Args: args, Salt: salt, Names: "db1",
	}}
}

// newSchedule returns a request for the schedule backup on db1.
func (s *site) newSchedule(author string) *apipb.ApprovalRequest {
	l, now := s.findLogin(author), time.Now()
	signed := rt.Must(schedules.Sign(schedules.Document{
		Overlord: s.Config.Name, Name: "backup", Serial: 1, Target: "db1",
		Times: schedules.Times{Every: time.Hour, From: now, Until: now.AddDate(1, 0, 0)},
	}, call.NewSalt(false), []byte(`{"steps":[{"call":"test.ping"}]}`), l.key, l.cert.Raw))
	statement := s.newStatement(roster.Schedule, author)
	statement.Body = roster.DigestOf(signed.Body)
	return &apipb.ApprovalRequest{Evidence: rt.Vouch(statement, author).Encoded, Schedule: rt.Must(json.Marshal(signed))}
}

// newRight returns a request for some methods on db*, for an hour.
func (s *site) newRight(author, methods string) *apipb.ApprovalRequest {
	statement := s.newStatement(roster.Right, author)
	statement.Methods, statement.Targets = methods, "db*"
	statement.FromMs, statement.UntilMs = time.Now().UnixMilli(), time.Now().Add(time.Hour).UnixMilli()
	return &apipb.ApprovalRequest{Evidence: rt.Vouch(statement, author).Encoded}
}

func (s *site) tryAsk(by string, m *apipb.ApprovalRequest) error {
	_, err := s.AskApproval(s.as(by), m)
	return err
}

// ask sends a request as its author, and returns its id.
func (s *site) ask(m *apipb.ApprovalRequest) string {
	s.t.Helper()
	e := rt.Must(roster.OpenEvidence(m.Evidence))
	s.must(s.tryAsk(e.Author, m))
	return e.ID()
}

// approveWith sends, as one operator, an approval that a person's key has signed.
func (s *site) approveWith(by, key, id string) error {
	signature := rt.Sign(roster.ApproverSpace, s.requests.all[id].evidence.Encode(), key)[0]
	_, err := s.AnswerRequest(s.as(by), &apipb.AnswerRequestRequest{Id: id, Approval: signature})
	return err
}

func (s *site) approve(by, id string) error { return s.approveWith(by, by, id) }

func (s *site) reject(by, id, reason string) error {
	_, err := s.AnswerRequest(s.as(by), &apipb.AnswerRequestRequest{Id: id, Reason: reason})
	return err
}

func (s *site) list(by string, req *apipb.ListRequestsRequest) ([]*apipb.ApprovalRequest, error) {
	resp, err := s.ListRequests(s.as(by), req)
	if err != nil {
		return nil, err
	}
	return resp.Requests, nil
}

func (s *site) wantState(when, id, state, detail string) {
	s.t.Helper()
	m := rt.Must(s.list(caller.Root, &apipb.ListRequestsRequest{Id: id}))[0]
	if m.State != state || !strings.Contains(m.Detail, detail) {
		s.t.Errorf("%s: the request is %s (%s); want %s (%s)", when, m.State, m.Detail, state, detail)
	}
}
