package overlordtest_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/minion"
	"dominion/internal/minion/rules"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/testing/fleettest"
	"dominion/internal/text/config"
	"dominion/internal/wire/session"
)

// happened makes an event, one minute after the one with an index less.
func happened(index int64, name string, l event.Level) event.Event {
	at := time.Date(2026, 1, 1, 0, int(index), 0, 0, time.UTC)
	return event.Event{Index: index, Name: name, Level: l, Text: "text", Value: "v = 1", Time: at, Since: at}
}

// tellEvents sends events as a machine does.
func tellEvents(t *testing.T, m *overlordtest.FakeMinion, feed string, events ...event.Event) (int64, error) {
	t.Helper()
	b, err := json.Marshal(session.EventsArgs{Feed: feed, Events: events})
	if err != nil {
		t.Fatal(err)
	}
	out, err := m.Session.Call(t.Context(), session.MethodEvents, b)
	var r session.EventsResult
	if err == nil {
		err = json.Unmarshal(out, &r)
	}
	return r.Next, err
}

// listed returns the events of a fleet, one line for each.
func listed(t *testing.T, f *fleettest.Fleet, req *apipb.EventsRequest) string {
	t.Helper()
	stream, err := f.Conn.Events.Events(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	var out []string
	for stream.Receive() {
		for _, e := range stream.Msg().GetEvents() {
			out = append(out, fmt.Sprintf("%d %s %s %s", e.Id, e.Machine, e.Name, event.Level(e.Level)))
		}
	}
	if err := stream.Err(); err != nil {
		t.Fatal(err)
	}
	return strings.Join(out, ", ")
}

// Events of a machine are stored once, whatever is sent again; what does not hold is
// refused whole.
func TestEventsOfMachines(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, fleettest.Config())
	m := new(overlordtest.FakeMinion)
	m.Connect(t, f, "m01")
	want := func(what, feed string, next int64, events ...event.Event) {
		t.Helper()
		if got, err := tellEvents(t, m, feed, events...); err != nil || got != next {
			t.Errorf("%s: next %d, %v; want %d", what, got, err, next)
		}
	}
	a, b, c := happened(3, "disk", event.Warning), happened(4, "disk", event.Critical), happened(7, "load", event.Unknown)
	want("nothing is known", "one", 0)
	want("two", "one", 5, a, b)
	want("the answer was lost", "one", 5, a, b)
	want("one is old", "one", 8, b, c)
	if got, want := listed(t, f, &apipb.EventsRequest{}), "1 m01 disk warning, 2 m01 disk critical, 3 m01 load unknown"; got != want {
		t.Errorf("events %q; want %q", got, want)
	}
	if got, want := listed(t, f, &apipb.EventsRequest{Open: true, Level: uint32(event.Critical)}), "2 m01 disk critical"; got != want {
		t.Errorf("open and critical %q; want %q", got, want)
	}
	// The machine's state was put back: the same events come in another feed, without load.
	want("another feed", "two", 0)
	if got := listed(t, f, &apipb.EventsRequest{Open: true}); got != "" {
		t.Errorf("before it has said how things stand: %q", got)
	}
	want("the same again", "two", 5, a, b)
	if got, want := listed(t, f, &apipb.EventsRequest{Open: true}), "2 m01 disk critical"; got != want {
		t.Errorf("open in the other feed %q; want %q", got, want)
	}
	other, long, future := happened(9, "x", event.OK), happened(9, "x", event.OK), happened(9, "x", event.OK)
	other.Machine, long.Text, future.Time = "m02", strings.Repeat("x", event.MaxText+1), time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)
	for name, events := range map[string][]event.Event{
		"of another machine": {other}, "long": {long}, "no time": {future}, "out of order": {happened(9, "x", 0), happened(8, "x", 0)},
		"too many": make([]event.Event, session.MaxEvents+1),
	} {
		if next, err := tellEvents(t, m, "two", events...); call.CodeOf(err) != call.Invalid {
			t.Errorf("%s: next %d, %v; want invalid", name, next, err)
		}
	}
	if _, err := tellEvents(t, m, "a b"); call.CodeOf(err) != call.Invalid {
		t.Errorf("a bad feed: %v", err)
	}
	if got := listed(t, f, &apipb.EventsRequest{}); strings.Count(got, ",") != 2 {
		t.Errorf("in the end there is %q", got)
	}
}

// A machine that raises events all the time is stopped, and the others are not.
func TestFloodOfEvents(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, fleettest.Config())
	m := new(overlordtest.FakeMinion)
	m.Connect(t, f, "m01")
	var err error
	n := int64(0)
	for err == nil {
		page := make([]event.Event, 200)
		for i := range page {
			page[i] = happened(n, fmt.Sprint("r", n), event.Critical)
			n++
		}
		_, err = tellEvents(t, m, "one", page...)
	}
	if call.CodeOf(err) != call.Busy || n != 1200 {
		t.Errorf("refused after %d events: %v", n, err)
	}
	other := new(overlordtest.FakeMinion)
	other.Connect(t, f, "m02")
	if next, err := tellEvents(t, other, "x", happened(0, "disk", event.Warning)); err != nil || next != 1 {
		t.Errorf("another machine: %d, %v", next, err)
	}
}

// A hook that hangs holds up others for its time alone, and events are stored meanwhile.
func TestSlowHook(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.MkdirAll(dir+"/hooks/event", 0o755); err != nil {
		t.Fatal(err)
	}
	script := fmt.Sprintf("#!/bin/sh\n[ \"$DOMINION_EVENT\" != slow ] || sleep 100\ncat >%s/$DOMINION_EVENT.$DOMINION_EVENT_ID\n", dir)
	if err := os.WriteFile(dir+"/hooks/event/10-it", []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	cfg := fleettest.Config()
	cfg.Hooks = settings.HooksConfig{Dir: dir + "/hooks", Timeout: settings.Duration(5 * time.Second)}
	f := fleettest.Start(t, cfg)
	m := new(overlordtest.FakeMinion)
	m.Connect(t, f, "m01")
	if _, err := tellEvents(t, m, "x", happened(0, "slow", event.Warning), happened(1, "quick", event.Warning)); err != nil {
		t.Fatal(err)
	}
	for i := range int64(10) {
		if _, err := tellEvents(t, m, "x", happened(2+i, "quick", event.Level(i%2))); err != nil {
			t.Fatal(err)
		}
	}
	if got := listed(t, f, &apipb.EventsRequest{}); strings.Count(got, "quick") != 11 {
		t.Errorf("stored: %q", got)
	}
	f.Until("all quick ones have run", func() bool {
		files, _ := filepath.Glob(dir + "/quick.*")
		return len(files) == 11
	})
	b, err := os.ReadFile(dir + "/quick.2")
	if err != nil || !strings.HasPrefix(string(b), `{"id":2,"machine":"m01","name":"quick","level":"warning","text":"text","value":"v = 1",`) {
		t.Errorf("a hook read %q, %v", b, err)
	}
	if fleettest.Exists(dir + "/slow.1") {
		t.Error("the slow one has not been ended")
	}
}

// Events of a machine that is removed are over. When it comes back, its events do, too:
// it does not raise again what has not changed for it.
func TestMachineThatComesBack(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, fleettest.Config())
	cfg := minion.Config{State: filepath.Join(t.TempDir(), "m01"), Events: []rules.Rule{{Name: config.Text{Value: "up"}, When: config.Text{Value: "uptime > 0.0"}, Every: config.Duration(time.Second)}}}
	m := f.Enrol("m01", cfg)
	open := func(want string) {
		t.Helper()
		f.Until("open events are "+want, func() bool { return listed(t, f, &apipb.EventsRequest{Open: true}) == want })
	}
	open("1 m01 up warning")
	if err := m.Stop(); err != nil {
		t.Fatal(err)
	}
	if _, err := f.Conn.Admin.RevokeCert(t.Context(), &apipb.RevokeCertRequest{Name: "m01"}); err != nil {
		t.Fatal(err)
	}
	open("")
	if got, want := listed(t, f, &apipb.EventsRequest{}), "1 m01 up warning, 2 m01 up ok"; got != want {
		t.Errorf("events %q; want %q", got, want)
	}
	for _, name := range []string{"certs", "minion.key"} {
		if err := os.RemoveAll(filepath.Join(cfg.State, name)); err != nil {
			t.Fatal(err)
		}
	}
	m = f.Enrol("m01", cfg)
	f.Until("the request is signed", func() bool {
		res, err := f.Conn.Admin.SignCert(t.Context(), &apipb.SignCertRequest{Name: "m01", Replace: true})
		return err == nil && len(res.Signed) == 1
	})
	m.Stop() // A new agent asks for its certificate at once, and this one only after a pause.
	f.Enrol("m01", cfg)
	open("1 m01 up warning")
}
