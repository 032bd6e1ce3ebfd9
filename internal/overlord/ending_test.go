package overlord

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/internal/machine/event"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/store"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// endsAt returns what the status says at a time, and the events that are open then.
func endsAt(t *testing.T, o *Overlord, now time.Time) (s *apipb.StatusResponse, open []string) {
	t.Helper()
	o.certs.CheckExpiries(t.Context(), now)
	resp, err := o.status.Status(t.Context(), &apipb.StatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	rows, err := o.Storage.DB.OpenEventsOf(t.Context(), o.Config.Name)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range rows {
		open = append(open, r.Name+" "+event.Level(r.Level).String())
	}
	slices.Sort(open)
	return resp, open
}

func kinds(s *apipb.StatusResponse) (out []string) {
	for _, e := range s.Ending {
		out = append(out, fmt.Sprintf("%s %d", e.Kind, e.Count))
	}
	slices.Sort(out)
	return out
}

// Nobody is told of certificates that are renewed in time. Of those that are not, the
// status names all, one event for each kind is open, and it closes when they are renewed.
func TestEndsAreTold(t *testing.T) {
	t.Parallel()
	o := started(t, settings.Config{Name: "dc1"})
	wait.Until(t, "it has looked by itself", func() bool { next, _ := o.certs.EndsPB(); return next != nil })
	now := time.Now()
	put := func(role pki.Role, name string, at time.Time, life time.Duration) {
		t.Helper()
		err := o.Storage.DB.Update(t.Context(), func(tx *store.Tx) error {
			return tx.PutCert(t.Context(), enrol.Cert{
				Serial: fmt.Sprint(role, name, at.Unix()), Identity: pki.Identity{Role: role, Name: name}, NotBefore: at.Add(-pki.Backdate), NotAfter: at.Add(life),
			})
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	want := func(what string, at time.Time, ending, events []string) *apipb.StatusResponse {
		t.Helper()
		s, open := endsAt(t, o, at)
		if got := kinds(s); !slices.Equal(got, ending) || !slices.Equal(open, events) {
			t.Errorf("%s: ending are %q, and open are %q; want %q and %q", what, got, open, ending, events)
		}
		return s
	}
	for _, name := range []string{"m1", "m2", "m3"} {
		put(pki.Minion, name, now, pki.MinionLife)
	}
	put(pki.Minion, "diskless", now.Add(-26*time.Hour), day(2)) // it gets one with each boot
	put(pki.Operator, "alice", now, pki.OperatorLife)
	s := want("all is fresh", now, nil, nil)
	if e := s.NextEnd; e == nil || e.Kind != "local-operator" && e.Kind != "operators" {
		t.Errorf("the first to end is %v; want an operator's", e)
	}
	put(pki.Operator, "alice", now.Add(day(21)), pki.OperatorLife)
	own := []string{"local-operator 0"} // the test does not renew it
	want("renewals are due", now.Add(day(22)), nil, nil)
	want("an operator's renewal is overdue", now.Add(day(26)+12*time.Hour), own, []string{"dominion.certificate-local-operator warning"})
	put(pki.Operator, "alice", now.Add(day(74)), pki.OperatorLife)
	put(pki.Minion, "m3", now.Add(day(62)), pki.MinionLife)
	events := []string{"dominion.certificate-local-operator critical", "dominion.certificate-machines warning"}
	s = want("machines were not renewed", now.Add(day(80)), append(own, "machines 2"), events)
	if e := s.Ending[1]; e.Names != "m[1,2]" || !strings.Contains(e.Text, "2 machines (m[1,2])") || e.EndsMs != now.Add(pki.MinionLife).UnixMilli() {
		t.Errorf("the status says %v", e)
	}
	put(pki.Operator, "alice", now.Add(day(94)), pki.OperatorLife)
	want("machines have ended", now.Add(day(95)), append(own, "machines 2"), events)
	put(pki.Minion, "m1", now.Add(day(95)), pki.MinionLife)
	put(pki.Minion, "m2", now.Add(day(95)), pki.MinionLife)
	want("they enrolled again", now.Add(day(96)), own, events[:1])
	want("it was only a clock", now, nil, nil)
}

func day(n int) time.Duration { return time.Duration(n) * 24 * time.Hour }

// A parent gets them as events of the machine that the sub-overlord is there.
func TestEndsAreToldAbove(t *testing.T) {
	t.Parallel()
	top := started(t, settings.Config{Name: "top"})
	low := below(t, top, top, "low")
	low.certs.CheckExpiries(t.Context(), time.Now().Add(pki.OverlordLife))
	wait.Until(t, "top has the events of low", func() bool {
		rows, err := top.Storage.DB.OpenEventsOf(t.Context(), "low")
		if err != nil {
			t.Fatal(err)
		}
		return slices.ContainsFunc(rows, func(e store.Event) bool {
			return e.Name == "dominion.certificate-overlord" && e.Machine == "low" && e.Way == "" && e.Level == int(event.Critical)
		})
	})
}
