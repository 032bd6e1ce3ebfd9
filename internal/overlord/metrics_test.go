package overlord

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/blob"
	"dominion/client"
	"dominion/internal/minion"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store"
	"dominion/internal/testing/fleettest/inbox"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/wire/session"
	"dominion/internal/work/callargs"
)

// metricValues returns the sum of each of our own metrics over its labels.
func metricValues(t *testing.T, o *Overlord) map[string]float64 {
	t.Helper()
	families, err := o.Metrics.Gather()
	if err != nil {
		t.Fatal(err)
	}
	out := make(map[string]float64)
	for _, f := range families {
		if name, ours := strings.CutPrefix(f.GetName(), "dominion_"); ours {
			for _, m := range f.Metric {
				out[name] += m.GetCounter().GetValue() + m.GetGauge().GetValue()
			}
		}
	}
	return out
}

// running runs an opened overlord until the test ends, and returns its address.
func running(t *testing.T, o *Overlord) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	sock, sockErr := o.ListenSocket()
	if err := errors.Join(err, sockErr, o.Registrar.SetAutosign(settings.AutosignRules([]settings.AutosignRule{{Names: "*"}}))); err != nil {
		t.Fatal(err)
	}
	o.hosts.Addresses.ListensOn(ln)
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() { o.run(t.Context(), ln, sock, nil, nil) })
	wait.Until(t, "it runs", func() bool { next, _ := o.certs.EndsPB(); return next != nil })
	return ln.Addr().String()
}

// Each metric moves. Those of provisioning are absent here, and have their own test.
func TestMetrics(t *testing.T) {
	t.Parallel()
	o := opened(t)
	o.Config.Hooks.Dir, o.Config.Grace = filepath.Join(t.TempDir(), "missing"), 1 // so that hooks fail
	o.hooks.Prepare()
	address, moved := running(t, o), make(map[string]bool)
	moves := func(names string, do func()) {
		t.Helper()
		before := metricValues(t, o)
		do()
		for name := range strings.FieldsSeq(names) {
			wait.Until(t, name+" moves", func() bool { return metricValues(t, o)[name] != before[name] })
			moved[name] = true
		}
	}
	var agent sync.WaitGroup
	cfg := minion.Config{
		Name: "m1", State: filepath.Join(t.TempDir(), "m"), Overlords: []string{address}, Pin: o.Keys.Pin(),
		Root: t.TempDir(), Inventory: new(false),
	}
	t.Cleanup(agent.Wait)
	moves("minions minions_connected handshakes_answered_total handshakes_total audit_records", func() { agent.Go(func() { minion.Run(t.Context(), cfg, nil) }) })

	conn, err := client.Dial(t.Context(), client.Endpoint{State: o.Config.State})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	var job *client.Job
	moves("orders_total jobs_running stream_bytes_total blob_sent_bytes_total", func() {
		script, file := []byte("echo hello; sleep 600"), filepath.Join(t.TempDir(), "s")
		os.WriteFile(file, script, 0o600)
		conn.Send(t.Context(), file, client.SendOptions{})
		c, _ := conn.Target("m1", client.Options{Stream: true, Timeout: -1})
		args := map[string]any{"name": "s", "interpreter": []string{"sh"}, "digest": blob.Digest(sha256.Sum256(script)), "size": len(script)}
		if job, err = c.Call(t.Context(), callargs.MethodScript, args); err != nil {
			t.Fatal(err)
		}
	})
	moves("results_total jobs_running", func() { job.Cancel(t.Context()); job.ByMachine() })
	moves("denied_total", func() { o.access.AuditDenied(t.Context(), caller.Caller{}, "a.b", "", "") })
	moves("events_open event_hooks_failed_total event_hooks_skipped_total", func() {
		o.events.Raise(t.Context(), []store.Event{{Machine: "m1", Name: "new", Level: 1, Received: time.Now()}, {Machine: "m1", Name: "old", Received: time.Now().Add(-2 * time.Hour)}})
	})
	picky := inbox.NewWeb(t, func(w http.ResponseWriter, _ *http.Request, body string) bool {
		if strings.Contains(body, "refused") {
			w.WriteHeader(http.StatusBadRequest)
		}
		return true
	})
	hook := &apipb.SetDestinationRequest{Name: "picky", Settings: &apipb.DestinationSettings{Url: picky.URL}}
	if _, err := conn.Alerts.SetDestination(t.Context(), hook); err != nil {
		t.Fatal(err)
	}
	for _, step := range [][2]string{{"alerts_waiting", "refused"}, {"alerts_dropped_total", "taken"}} {
		moves(step[0], func() { o.events.Raise(t.Context(), []store.Event{{Machine: "m1", Name: step[1], Level: 1}}) })
	}
	moves("minions_refusing", func() { o.presence.NoteAnswer(o.Fleet.Session("m1"), "no", session.CheckpointResult{}) })
	moves("certificates_overdue certificate_next_end_timestamp_seconds", func() { o.certs.ReadEnds(t.Context(), o.Keys.Operator.Load().NotAfter.Add(time.Hour)) })
	var stranger net.Conn
	moves("handshakes_pending", func() { stranger, _ = net.Dial("tcp", address); stranger.Write([]byte{22}) })
	moves("handshakes_refused_total", func() { stranger.Write([]byte("is no TLS")) })
	stranger.Close()
	s := o.sessions.options.Stats // package session tests that it counts these
	for name, n := range map[string]*atomic.Uint64{
		"handshakes_dropped_total": &s.Dropped, "sessions_dead_total": &s.Dead, "sessions_stalled_total": &s.Stalled,
		"sessions_protocol_errors_total": &s.Protocol, "late_answers_total": &s.Late,
	} {
		moves(name, func() { n.Add(1) })
	}
	moves("store_problem", func() { // the checkpoint cannot be written
		for file := filepath.Join(o.Config.State, statedir.Checkpoint); os.Mkdir(file, 0o700) != nil; {
			os.Remove(file)
		}
		o.access.AuditDenied(t.Context(), caller.Caller{}, "a.b", "", "")
	})
	os.Remove(filepath.Join(o.Config.State, statedir.Checkpoint))
	moves("audit_problem", func() { coretest.RollBack(t, o.Core) })
	for name := range metricValues(t, o) {
		if !moved[name] {
			t.Errorf("nothing here moves dominion_%s", name)
		}
	}
}

func TestStatusAndMetricsShowTheSizeOfTheStore(t *testing.T) {
	t.Parallel()
	o := openIdle(t, freshConfig(t))
	size := ask(t, o.status.Status, &apipb.StatusRequest{}).StoreBytes
	if size == 0 {
		t.Error("the status has no size")
	}
	coretest.WantSeries(t, o.status.Part(), core.Scrape{}, fmt.Sprint("store_size_bytes ", size),
		"problems failure audit 0", "problems failure store 0", "store_reachable 1")
}
