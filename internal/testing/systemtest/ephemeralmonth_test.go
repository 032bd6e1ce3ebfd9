//go:build system

package systemtest_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/testing/fleettest/clock"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
)

// Each day a crowd enrols, takes an order and leaves. Half of it reuses the names of the day before, a fifth is below
// the sub-overlord, and a tenth loses its power. The overlords are real; a machine of the crowd is only its key, its
// enrolment and its session, and answers every call with success.
func TestFleetMonthOfEphemeralMachines(t *testing.T) {
	t.Parallel()
	days, perDay := night.Or(2, 30), night.Or(20, 500)
	c := clock.New(t, 1)
	top, low := startEphemeralTree(t, c)
	top.root.do("backup backup.tar.gz")
	var pools []*pool
	for _, s := range []*site{top, low} {
		pools = append(pools, s.createPool(c, s.root, "--name web-* --ephemeral 10s --label role=web"))
	}

	series := make(growth)
	for day := range days {
		crowd := &crowd{t: t}
		for i := range perDay {
			name := fmt.Sprintf("web-%d", i)
			if i%2 == 0 {
				name = fmt.Sprintf("web-%d-%d", day, i)
			}
			crowd.machines = append(crowd.machines, &visitor{name: name, pool: pools[min(1, i%5/4)]})
		}

		crowd.arrive(top, c)
		top.passUntil(c, "the whole crowd takes an order", func() bool {
			order := top.root.run("call", "web-*", "test.ping", "--max-machines", fmt.Sprint(perDay))
			return order.cmd.ProcessState.Success() && strings.Contains(order.out.String(), fmt.Sprintf("(%d)", perDay))
		})
		crowd.leave()
		top.passUntil(c, "the crowd is retired", func() bool {
			return top.status().Minions+low.status().Minions == 2 &&
				!strings.Contains(top.root.do("map show").out.String(), "web-")
		})

		for name, s := range map[string]*site{"top": top, "sub-overlord": low} {
			series[name+" heap in MB"] = append(series[name+" heap in MB"], s.metric("go_memstats_next_gc_bytes")/(1<<20))
			series[name+" goroutines"] = append(series[name+" goroutines"], s.metric("go_goroutines"))
		}
		if day < days-1 {
			top.root.do("backup backup.tar.gz")
			c.Pass(23 * time.Hour)
		}
	}

	series.check(t)
	top.wantNoAlarm()
	top.root.do("status --delegate --strict")
	top.root.do("cert revoke m01")
	low.root.do(fmt.Sprintf("cert revoke web-%d-4", days-1))
	t.Logf("revocation lists: %d", top.status().RevocationNumber)
}

type crowd struct {
	t        *testing.T
	machines []*visitor
	serving  sync.WaitGroup
}

// visitor is a machine of a crowd.
type visitor struct {
	name    string
	pool    *pool
	conn    *tls.Conn
	session *session.Session
}

func (c *crowd) arrive(top *site, passing *clock.Clock) {
	var arrivals errgroup.Group
	arrivals.SetLimit(8)
	for part := range slices.Chunk(c.machines, 50) {
		done := make(chan struct{})
		go func() {
			defer close(done)
			for _, v := range part {
				token := strings.TrimSpace(fileText(c.t, v.pool.file))
				arrivals.Go(func() error { return v.arrive(c.t.Context(), token, &c.serving) })
			}
			if err := arrivals.Wait(); err != nil {
				c.t.Error(err)
			}
		}()
		top.passUntil(passing, "a part of the crowd has arrived", func() bool { return await.Closed(done) })
	}
	if c.t.Failed() {
		c.t.FailNow()
	}
}

func (c *crowd) leave() {
	for i, v := range c.machines {
		if i%10 == 3 {
			v.conn.NetConn().Close()
		} else {
			v.session.Close(call.Unavailable, "the agent stops")
		}
	}
	c.serving.Wait()
}

// arrive enrols and connects. It does not verify the overlord, whose clock is ahead of the test's.
func (v *visitor) arrive(ctx context.Context, token string, serving *sync.WaitGroup) error {
	key, err := pki.NewKey()
	if err != nil {
		return err
	}
	csr, err := pki.NewRequest(pki.Identity{Role: pki.Minion, Name: v.name}, key)
	if err != nil {
		return err
	}
	chain, err := v.enrol(ctx, &apipb.EnrolRequest{Csr: csr, Role: string(pki.Minion), Token: token})
	if err != nil {
		return fmt.Errorf("enrol %s: %w", v.name, err)
	}

	cert := &tls.Certificate{Certificate: chain[:1], PrivateKey: key}
	v.conn, err = session.Dial(ctx, v.pool.address, session.ClientTLS(session.TLSOptions{
		Certificate: func() (*tls.Certificate, error) { return cert, nil },
		Verify:      func(tls.ConnectionState) error { return nil },
	}))
	if err != nil {
		return err
	}
	ready := make(chan struct{})
	v.session, err = session.New(v.conn, &session.Options{
		Handler: sessiontest.OnCall(func(s *session.Session, id uint64, _ *fleetpb.Call) {
			_ = s.Reply(id, &fleetpb.Result{Output: []byte("{}")}) // It fails only when the machine has left.
		}),
		Hello: sessiontest.Greet,
		Ready: func(*session.Session) { close(ready) },
	})
	if err != nil {
		return err
	}

	ended := make(chan error, 1)
	serving.Go(func() { ended <- v.session.Serve(ctx) })
	select {
	case <-ready:
		return nil
	case err := <-ended:
		return fmt.Errorf("the session of %s: %w", v.name, err)
	}
}

func (v *visitor) enrol(ctx context.Context, r *apipb.EnrolRequest) ([][]byte, error) {
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	service := apipbconnect.NewEnrolServiceClient(&http.Client{Transport: transport}, "https://"+v.pool.address)
	for {
		resp, err := service.Request(ctx, r)
		switch {
		case connect.CodeOf(err) == connect.CodeResourceExhausted, connect.CodeOf(err) == connect.CodeUnavailable:
		case err != nil:
			return nil, err
		case resp.State != apipb.EnrolResponse_GRANTED:
			return nil, errors.New(resp.Detail)
		default:
			return resp.Chain, nil
		}
		if err := await.Sleep(ctx, time.Second/10); err != nil {
			return nil, err
		}
	}
}
