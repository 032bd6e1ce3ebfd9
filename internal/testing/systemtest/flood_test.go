//go:build system

package systemtest_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
)

// dialAs connects as an operator who has logged in.
func (s *site) dialAs(name string) *client.Conn {
	s.t.Helper()
	conn, err := client.Dial(s.t.Context(), client.Endpoint{Context: name, Contexts: filepath.Join(s.dir, "home-"+name, ".config", "dominion")})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { conn.Close() })
	return conn
}

func pingAll(ctx context.Context, conn *client.Conn) error {
	c, err := conn.Target("m*", client.Options{Timeout: wait.Patience})
	if err != nil {
		return err
	}
	job, err := c.Call(ctx, "test.ping", struct{}{})
	if err != nil {
		return err
	}
	defer job.Close()
	if _, err = job.Groups(); err == nil && job.Counts().Answered != job.Targeted() {
		err = fmt.Errorf("not all answered: %+v", job.Counts())
	}
	return err
}

func askForToken(ctx context.Context, conn *client.Conn, name string) error {
	_, err := conn.Admin.CreateToken(ctx, &apipb.CreateTokenRequest{Name: name})
	return err
}

// flood sends orders, refused requests, large requests and uploads from 128 goroutines, until stop
// is called. stop returns how many of them have ended.
func (s *site) flood(operator string) (stop func() int64) {
	ctx, cancel := context.WithCancel(s.t.Context())
	large := strings.Repeat("x", 19<<20)
	file := s.write("upload", large) // too large for blobs.max, so it is sent each time
	var ended atomic.Int64
	var all sync.WaitGroup
	for _, kind := range []struct {
		conns int
		do    func(*client.Conn) error
	}{
		{12, func(c *client.Conn) error { return pingAll(ctx, c) }},
		{16, func(c *client.Conn) error { return askForToken(ctx, c, "x") }},
		{2, func(c *client.Conn) error { return askForToken(ctx, c, large) }},
		{2, func(c *client.Conn) error { _, err := c.Send(ctx, file, client.SendOptions{}); return err }},
	} {
		for range kind.conns {
			conn := s.dialAs(operator)
			for range 4 {
				all.Go(func() {
					for ; ctx.Err() == nil; ended.Add(1) {
						_ = kind.do(conn) // most are refused
					}
				})
			}
		}
	}
	s.until("the flood is under way", func() bool { return ended.Load() > 200 })
	return func() int64 { cancel(); all.Wait(); return ended.Load() }
}

// One operator floods. The others' orders keep their speed, and all that they do is on the audit log.
func TestFleetFlood(t *testing.T) {
	t.Parallel()
	s := newSite(t, program.Today(t))
	policy := s.write("policy.yaml", "- {operators: '*', methods: 'test.*,copy.put', targets: '*'}\n")
	s.up("--autosign", "m*", "--config", s.write("overlord.yaml", "blobs: {max: 16M}\npolicy: "+policy))
	for i := range 4 {
		s.minion(fmt.Sprint("m", i))
	}
	s.login("eve")
	others, rounds := make([]*client.Conn, night.Or(5, 99)), night.Or(2, 10)
	for i := range others {
		s.login(fmt.Sprint("op", i))
		others[i] = s.dialAs(fmt.Sprint("op", i))
	}
	s.await(4)
	work := func() (median, p90 time.Duration) {
		var took []time.Duration
		for _, conn := range slices.Repeat(others, rounds) {
			began := time.Now()
			err := pingAll(t.Context(), conn)
			took = append(took, time.Since(began))
			if refusal := askForToken(t.Context(), conn, "x"); err != nil || call.CodeOf(refusal) != call.Denied {
				t.Errorf("order: %v; refusal: %v", err, refusal)
			}
		}
		slices.Sort(took)
		return took[len(took)/2].Round(time.Microsecond), took[len(took)*9/10].Round(time.Microsecond)
	}
	usual, usual90 := work()
	stop := s.flood("eve")
	flooded, flooded90 := work()
	t.Logf("figure: orders of %d operators: median %s (p90 %s); beside a flood of %d requests %s (p90 %s); overlord at most %d MiB",
		len(others), usual, usual90, stop(), flooded, flooded90, peak(t, s.overlord.pid())>>20)
	wait.Promise(t, "the median order beside a flood, against twice the usual", flooded, 2*usual)
	for _, action := range []string{"order", "denied"} {
		log := s.root.run("audit", "list", "--action", action, "--limit", "0", "-o", "jsonl").exits(0).out.String()
		if got, want := strings.Count(log, `"actor":"operator/op`), 2*rounds*len(others); got != want {
			t.Errorf("%d records %q of the others; want %d", got, action, want)
		}
	}
}

// answersNothing is the side of a machine that leaves at once.
type answersNothing struct{ session.Handler }

func (answersNothing) Call(*session.Session, uint64, *fleetpb.Call) {}
func (answersNothing) Closed(*session.Session, error)               {}

func TestFleetMachineReconnectsInALoop(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	s.away("m01")
	cert, err := tls.LoadX509KeyPair(filepath.Join(s.dir, "m01", "certs", "overlord.crt"), filepath.Join(s.dir, "m01", "minion.key"))
	if err != nil {
		t.Fatal(err)
	}
	cert.Certificate = cert.Certificate[:1]
	config := session.ClientTLS(session.TLSOptions{Certificate: func() (*tls.Certificate, error) { return &cert, nil }, Verify: anybody})
	began, sessions := time.Now(), 0
	for range 300 {
		conn, err := session.Dial(t.Context(), s.address, config)
		if err != nil {
			t.Fatal(err)
		}
		peer, err := session.New(conn, &session.Options{
			Handler: answersNothing{}, Hello: sessiontest.Greet,
			Ready: func(p *session.Session) { sessions++; p.Close(call.OK, "once more") },
		})
		if err == nil {
			_ = peer.Serve(t.Context()) // never nil
		}
	}
	minutes, lines := 2+int(time.Since(began)/time.Minute), strings.Count(s.overlord.said(), `"machine":"m01"`)
	t.Logf("figure: 300 connections of one machine: %d sessions, %d log lines", sessions, lines)
	if lines == 0 || sessions > 120*minutes || lines > 100*minutes {
		t.Errorf("%d sessions and %d lines in parts of %d minutes", sessions, lines, minutes)
	}
	s.minion("m02")
	s.overlord.awaitSaid(`"minion connected","machine":"m02"`)
}
