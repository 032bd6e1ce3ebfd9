package confddata

import (
	"crypto"
	"crypto/tls"
	"encoding/json"
	"errors"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/cluster"
	"dominion/internal/wire/session"
)

func signedBy(t *testing.T, c *tls.Certificate, h cluster.Header) []byte {
	t.Helper()
	b, err := cluster.Sign(h, c.PrivateKey.(crypto.Signer), c.Leaf)
	must(t, err)
	return b
}

// callsTo is a session's handler that passes on the calls.
type callsTo func(*session.Session, uint64, *fleetpb.Call)

func (f callsTo) Call(s *session.Session, id uint64, c *fleetpb.Call) { f(s, id, c) }
func (callsTo) Cancel(*session.Session, uint64)                       {}
func (callsTo) Ack(*session.Session, uint64, *fleetpb.Ack)            {}
func (callsTo) Open(*session.Session, *session.Stream)                {}
func (callsTo) Closed(*session.Session, error)                        {}

// agent is a machine with a session in memory. It accepts each announcement, unless it has a refusal.
type agent struct {
	ours, theirs *session.Session
	heard        chan session.ClusterArgs // It has room for more than any test sends.
}

// told returns the announcements since the last call, once the overlord is idle.
func (a *agent) told() (out []session.ClusterArgs) {
	for synctest.Wait(); len(a.heard) > 0; {
		out = append(out, <-a.heard)
	}
	return out
}

func (a *agent) wantTold(t *testing.T, when string, n int) {
	t.Helper()
	if got := len(a.told()); got != n {
		t.Errorf("%s it gets %d announcements; want %d", when, got, n)
	}
}

// connect gives a machine a session. holds says that it has cluster data.
func (l *ledger) connect(t *testing.T, name string, holds bool, refusal string) *agent {
	t.Helper()
	key, err := pki.NewKey()
	must(t, err)
	id := pki.Identity{Role: pki.Minion, Name: name}
	leaf, err := l.Keys.Issuing.Load().Sign(pki.Template{Identity: id, PublicKey: key.Public()}, time.Now())
	must(t, err)
	cert := &tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key}
	opt := session.TLSOptions{
		Certificate: func() (*tls.Certificate, error) { return cert, nil },
		Verify:      func(tls.ConnectionState) error { return nil },
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	serve := func(conn *tls.Conn, answer bool, h callsTo) <-chan *session.Session {
		ready := make(chan *session.Session, 1)
		running.Go(func() {
			defer close(ready)
			shaken := conn.Handshake()
			s, err := session.New(conn, &session.Options{
				Handler: h, Answer: answer, Ready: func(s *session.Session) { ready <- s },
				Hello: func(*session.Session, *fleetpb.Hello) (*fleetpb.Hello, error) {
					return &fleetpb.Hello{Cluster: holds}, nil
				},
			})
			if errors.Join(shaken, err) == nil {
				_ = s.Serve(t.Context()) // It ends with the test.
			}
		})
		return ready
	}
	a := &agent{heard: make(chan session.ClusterArgs, 100)}
	answer := func(s *session.Session, id uint64, c *fleetpb.Call) {
		var in session.ClusterArgs
		err := json.Unmarshal(c.Args, &in)
		a.heard <- in
		l.Reply(s, id, session.ClusterResult{Header: in.Header, Serving: refusal == "", Error: refusal}, err)
	}
	x, y := net.Pipe()
	ours := serve(tls.Server(session.Wrap(x, false), session.ServerTLS(opt)), true, l.ServeData)
	theirs := serve(tls.Client(session.Wrap(y, true), session.ClientTLS(opt)), false, answer)
	if a.ours, a.theirs = <-ours, <-theirs; a.ours == nil || a.theirs == nil {
		t.Fatal("no session")
	}
	l.Fleet.Join(a.ours, time.Now(), func() bool { return false })
	return a
}

// inBubble runs test on a simulated clock, with the candidate web1.
func inBubble(t *testing.T, test func(t *testing.T, l *ledger)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l, _ := faultyLedger(t)
		test(t, l)
	})
}

func (l *ledger) wantCandidate(t *testing.T, state, reason string) *apipb.ClusterShowResponse {
	t.Helper()
	out := ask(t, l.Show, &apipb.ClusterShowRequest{})
	if c := out.Candidates[0]; c.State != state || c.Reason != reason {
		t.Errorf("the candidate is %v; want %s, %q", c, state, reason)
	}
	return out
}

func TestCandidateIsToldWhenItArrivesAndLater(t *testing.T) {
	inBubble(t, func(t *testing.T, l *ledger) {
		l.wantCandidate(t, "away", "not connected since it enrolled")
		a := l.connect(t, "web1", false, "")
		l.Arrived(a.ours)
		if told := a.told(); len(told) != 1 || len(told[0].Key) == 0 {
			t.Errorf("it got %v; want one announcement with the key", told)
		}
		if n := l.wantCandidate(t, "current", "").Nodes[0]; !n.Enrolled || !n.Connected {
			t.Errorf("its node is %v", n)
		}
		time.Sleep(announceMost)
		a.wantTold(t, "while it serves", 0)
		l.AnnounceAgain()
		a.wantTold(t, "at the next round", 1)
		l.Fleet.Forget("web1")
		l.wantCandidate(t, "away", "not enrolled")
	})
}

func TestFormerCandidateIsToldOnceAndGetsNoKey(t *testing.T) {
	inBubble(t, func(t *testing.T, l *ledger) {
		former, plain := l.connect(t, "former", true, ""), l.connect(t, "plain", false, "")
		l.AnnounceAgain()
		if told := former.told(); len(told) != 1 || len(told[0].Key) > 0 {
			t.Errorf("it got %v; want one announcement without the key", told)
		}
		l.AnnounceAgain()
		former.wantTold(t, "after it has dropped the data", 0)
		plain.wantTold(t, "without ever having had data", 0)
		l.Fleet.Forget("former")
		if l.AnnounceAgain(); len(l.candidates.holders) > 0 {
			t.Error("a removed machine is remembered")
		}
	})
}

func TestRefusingCandidateIsAskedWithGrowingPauses(t *testing.T) {
	inBubble(t, func(t *testing.T, l *ledger) {
		a := l.connect(t, "web1", false, "port in use")
		l.Arrived(a.ours)
		time.Sleep(7*announceFirst + time.Millisecond)
		a.wantTold(t, "at once, and within 1, 3 and 7 s", 4)
		l.wantCandidate(t, "refuses", "port in use")
		a.ours.Close(call.OK, "it leaves")
		l.Fleet.Leave(a.ours, time.Now(), "it left")
		time.Sleep(announceMost)
		l.wantCandidate(t, "away", "it left")
	})
}

func TestFewCandidatesPullAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, l *ledger) {
		a := l.connect(t, "web1", false, "")
		for l.pulling.TryAcquire(1) {
		}
		_, err := a.theirs.Call(t.Context(), session.MethodClusterData, []byte("{}"))
		wantRefusal(t, err, call.Busy, "too many candidates")
	})
}

func TestOnlyOwnHeadersRaiseTheSerial(t *testing.T) {
	t.Parallel()
	l, faults := faultyLedger(t)
	reasonFor := func(v *version, change func(*cluster.Header)) string {
		h := l.verified(t).Header
		change(&h)
		answer := &session.ClusterResult{Header: signedBy(t, l.Keys.Server.Load(), h)}
		_, reason := l.candidates.checkAnswer(v, answer, "web1")
		return reason
	}
	ahead := func(h *cluster.Header) { h.Serial = 9 }
	foreign := func(h *cluster.Header) { h.Cluster, h.Serial = "other", 9 }
	damaged := *l.current()
	damaged.header = []byte("noise")
	faults.FailAll("raiseSerial")
	for want, got := range map[string]string{
		"it has data of cluster other": reasonFor(l.current(), foreign),
		"the overlord's own cluster":   reasonFor(&damaged, ahead),
		"newer version could not be":   reasonFor(l.current(), ahead),
		"too high for this overlord":   reasonFor(l.current(), func(h *cluster.Header) { h.Serial = maxRaise + 1 }),
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the reason is %q; want %q", got, want)
		}
	}
	faults.Mend()
	first := l.current()
	for range 2 { // The second answer is about a version that has been replaced.
		if got := reasonFor(first, ahead); got != "" || l.current().serial != 10 {
			t.Errorf("the serial is %d, %q; want 10", l.current().serial, got)
		}
	}
}

func TestTwoCandidatesThatAreAheadMakeOneVersion(t *testing.T) {
	inBubble(t, func(t *testing.T, l *ledger) {
		must(t, l.lock(t.Context()))
		raised := make(chan error, 2)
		for range 2 {
			go func() { raised <- l.raiseSerial(t.Context(), 9, "a candidate holds it") }()
		}
		synctest.Wait() // Both have seen the old serial.
		l.unlock()
		if err := errors.Join(<-raised, <-raised); err != nil || l.current().serial != 10 {
			t.Errorf("the serial is %d, %v; want 10", l.current().serial, err)
		}
	})
}
