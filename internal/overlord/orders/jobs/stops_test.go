package jobs

import (
	"maps"
	"reflect"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/overlord/permissions/recheck"
)

var (
	whyDenied    = call.Errorf(call.Denied, "the policy has changed")
	whyRevoked   = call.Errorf(call.Revoked, "the key is lost")
	whyCancelled = call.Errorf(call.Cancelled, "alice has cancelled it")
)

// newStop returns the id and the head of a job that may start for another minute.
func newStop() (call.JobID, stopHead) {
	id := call.NewJobID(time.Now())
	return id, stopHead{Job: id.String(), Until: time.Now().Add(time.Minute)}
}

func TestOnlyACancellationReplacesARefusal(t *testing.T) {
	t.Parallel()
	var table stopTable
	id, head := newStop()
	for i, tt := range []struct {
		why, want *call.Error
		told      bool
	}{
		{whyDenied, whyDenied, true},
		{whyRevoked, whyDenied, false},
		{whyCancelled, whyCancelled, true},
		{whyCancelled, whyCancelled, false},
		{whyDenied, whyCancelled, false},
	} {
		news := table.add(head, recheck.Refusal{Machines: []string{"web1", "unsent"}, Why: tt.why},
			map[string]string{"web1": "rack1"})
		wantPeers := map[string][]string{}
		if tt.told {
			wantPeers["rack1"] = []string{"web1"}
		}
		if got := table.reasonFor(id, "unsent"); got == nil || *got != *tt.want || !reflect.DeepEqual(news.peers, wantPeers) {
			t.Errorf("step %d: the reason is %v, and %v are told; want %v and %v", i, got, news.peers, tt.want, wantPeers)
		}
		// A cancelled command may run for longer than its order could start.
		if longer := news.stop.Until.After(head.Until); longer != (tt.want == whyCancelled) {
			t.Errorf("step %d: the stop lasts until %s, and the order until %s", i, news.stop.Until, head.Until)
		}
	}
	if why := table.reasonFor(id, "web2"); why != nil {
		t.Errorf("a machine that was never refused has the reason %v", why)
	}
}

func TestStopIsStoredUntilNoMachineCanStart(t *testing.T) {
	t.Parallel()
	const written, deleted, untouched = "written", "deleted", "untouched"
	for _, tt := range []struct {
		name                          string
		why                           *call.Error
		closed, confirmed, late, sure bool
		want                          string
	}{
		{name: "open", why: whyDenied, want: untouched},
		{name: "open and confirmed", why: whyDenied, confirmed: true, want: written},
		{name: "open and too late", why: whyCancelled, late: true, sure: true, want: untouched},
		{name: "cancelled and confirmed", why: whyCancelled, confirmed: true, want: deleted},
		{name: "closed", why: whyDenied, closed: true, sure: true, want: untouched},
		{name: "closed and confirmed", why: whyDenied, closed: true, confirmed: true, want: deleted},
		{name: "closed and too late", why: whyDenied, closed: true, late: true, sure: true, want: deleted},
		{name: "closed and late by a doubtful clock", why: whyDenied, closed: true, late: true, want: untouched},
	} {
		var table stopTable
		id, head := newStop()
		st := table.add(head, recheck.Refusal{Machines: []string{"web1"}, Why: tt.why},
			map[string]string{"web1": "web1"}).stop
		now := time.Now()
		if table.takeChanges(now, true, func(_, _ string) bool { return true })[st] == nil {
			t.Errorf("%s: the new stop is not written", tt.name)
		}
		if st.stored = true; tt.closed {
			table.markClosed(id)
		}
		if tt.confirmed {
			table.confirm(id, "web1")
		}
		if tt.late {
			now = st.Until.Add(time.Second)
		}
		got := untouched
		if row, changed := table.takeChanges(now, tt.sure, func(_, _ string) bool { return true })[st]; row != nil {
			got = written
		} else if changed {
			got = deleted
		}
		if got != tt.want {
			t.Errorf("%s: its row is %s; want it %s", tt.name, got, tt.want)
		}
		st.stored = got != deleted
		table.takeChanges(now, tt.sure, func(_, _ string) bool { return true })
		if forgotten := table.reasonFor(id, "web1") == nil; forgotten != (tt.closed && tt.want == deleted) {
			t.Errorf("%s: forgotten is %t", tt.name, forgotten)
		}
	}
}

func TestStopOutlastsTheProcess(t *testing.T) {
	t.Parallel()
	jm := opened(t)
	id, head := newStop()
	holders := map[string]string{"web1": "web1", "web2": "rack1"}
	jm.stops.add(head, recheck.Refusal{Machines: []string{"web1", "web2"}, Why: whyDenied},
		holders)
	restart := func() *stop {
		t.Helper()
		jm.saveStops()
		if err := jm.Storage.Stops.Await(t.Context()); err != nil {
			t.Fatal(err)
		}
		jm.stops.byJob = nil
		if err := jm.LoadStops(t.Context()); err != nil {
			t.Fatal(err)
		}
		return jm.stops.byJob[head.Job]
	}
	if st := restart(); st == nil || !maps.Equal(st.open, holders) || st.why["web2"].Error != *whyDenied || !st.closed {
		t.Fatalf("the next process has %+v; want both machines, and a job that the store lacks as closed", st)
	}
	jm.stops.confirm(id, "web1", "web2")
	if st := restart(); st != nil {
		t.Errorf("after all have confirmed, the next process has %+v", st)
	}
}

func TestCancellationIsKeptWhileItsCallMayRun(t *testing.T) {
	for name, tt := range map[string]struct {
		timeout, later    time.Duration
		isRemoved, isKept bool
	}{
		"no timeout":        {later: 90 * 24 * time.Hour, isKept: true},
		"a long timeout":    {timeout: 48 * time.Hour, later: 24 * time.Hour, isKept: true},
		"a past timeout":    {timeout: time.Minute, later: 24 * time.Hour},
		"a removed machine": {later: 24 * time.Hour, isRemoved: true},
	} {
		var table stopTable
		id, head := newStop()
		head.Timeout = tt.timeout
		table.add(head, recheck.Refusal{Machines: []string{"web1"}, Why: whyCancelled}, map[string]string{"web1": "web1"})
		table.markClosed(id)
		table.takeChanges(time.Now().Add(tt.later), true, func(_, _ string) bool { return !tt.isRemoved })
		if isKept := table.reasonFor(id, "web1") != nil; isKept != tt.isKept {
			t.Errorf("%s: the cancellation is kept: %t", name, isKept)
		}
	}
}
