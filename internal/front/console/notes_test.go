package console

import (
	"strings"
	"testing"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/testing/fleettest"
	"dominion/internal/wire/session"
)

func TestJobPageShowsWaitsAndWarnings(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, fleettest.Config())
	warns := &overlordtest.FakeMinion{OnCall: func(s *session.Session, id uint64, _ *fleetpb.Call) {
		_ = s.Reply(id, &fleetpb.Result{Output: []byte(`{"exit":0}`), Detail: "it did <not> wait", TookUs: 1})
	}}
	warns.Connect(t, f, "m01")
	for _, name := range []string{"m02", "m03"} {
		waits := &overlordtest.FakeMinion{
			Job: []byte(`{"state": "running", "waits_for": "job 7\nof <ann> ` + strings.Repeat("x", 5000) + `"}`),
			OnCall: func(s *session.Session, _ uint64, c *fleetpb.Call) {
				order, _ := call.ParseOrder(c.Order)
				_ = s.Ack(0, &fleetpb.Ack{State: fleetpb.Ack_WAITS, Jobs: [][]byte{order.Job[:]}})
			},
		}
		waits.Connect(t, f, name)
	}

	v := startConsole(t, Options{Conn: f.Conn})
	page, _ := v.post("/order", "target=m*&method=command.shell&arg.script=true&seen=m01,m02,m03&do=send")
	v.await(page, "m[02-03]: waiting for job 7 of <ann> xxx")
	v.await(page, "Warning: it did <not> wait")

	info, err := f.Conn.FindJob(t.Context(), strings.TrimPrefix(page, "/jobs/"))
	if err != nil || info.Counts.Answered != 1 || info.Notes.GetWarnings()["it did <not> wait"] != "m01" {
		t.Errorf("the job has %+v and %v, %v; want an answer of m01 with its warning", info.Counts, info.Notes, err)
	}
	for text := range info.Notes.GetWaits() {
		if len(text) > 250 {
			t.Errorf("the overlord passes on a wait of %d bytes", len(text))
		}
	}
	if _, err := f.Conn.CancelJob(t.Context(), info.ID); err != nil {
		t.Error(err)
	}
}
