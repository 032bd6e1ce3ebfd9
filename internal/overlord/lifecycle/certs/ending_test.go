package certs

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/store"
	"dominion/internal/trust/pki"
)

// gauges returns the values of a metric that are not zero, by kind.
func (o *site) gauges(name string) map[string]float64 {
	o.t.Helper()
	families, err := o.Metrics.Gather()
	must(o.t, err)
	out := make(map[string]float64)
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if v := m.GetGauge().GetValue(); f.GetName() == name && v != 0 {
				out[m.GetLabel()[0].GetValue()] = v
			}
		}
	}
	return out
}

func TestOverdueCertificatesAreReportedByKind(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		const overdue = "dominion_certificates_overdue"
		if next, late := o.EndsPB(); next != nil || late != nil || len(o.gauges(overdue)) > 0 {
			t.Errorf("before the first look: %v, %v, %v", next, late, o.gauges(overdue))
		}
		for id, ended := range map[string]time.Duration{
			"minion/web2": day, "minion/web1": -3 * day, "minion/fresh": -80 * day,
			"operator/web2": -2 * day, "overlord/dc1": -4 * day,
		} {
			coretest.PutCert(t, o.Core, id, id, ended, 0, "")
		}
		o.connect(o.sign("minion/web1"))
		o.Fleet.Enrolled("web2")
		o.Fleet.EnrolledSub("dc1")
		o.ReadEnds(t.Context(), time.Now())
		next, late := o.EndsPB()
		var got []string
		for _, e := range late {
			text, _, _ := strings.Cut(e.Text, ", and its renewal is overdue; without a certificate")
			got = append(got, text)
		}
		if want := []string{
			"the first of the certificates of 2 machines (web[1,2]; 1 offline) expired on 1999-12-31",
			"the certificate of operator web2 expires on 2000-01-03",
			"the certificate of sub-overlord dc1 (offline) expires on 2000-01-05",
		}; !slices.Equal(got, want) || next.GetKind() != "operators" {
			t.Errorf("overdue %q, next %v; want %q, and the operator next", got, next, want)
		}
		counts := map[string]float64{"machines": 2, "operators": 1, "sub-overlords": 1}
		if got := o.gauges(overdue); !maps.Equal(got, counts) {
			t.Errorf("%s = %v", overdue, got)
		}
		ends := o.gauges("dominion_certificate_next_end_timestamp_seconds")
		if want := time.Now().Add(2 * day).Unix(); ends["operators"] != float64(want) {
			t.Errorf("the next end is %v; want %d", ends, want)
		}
	})
}

func TestOwnCertificatesAreReported(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		o.ReadEnds(t.Context(), time.Now())
		next, late := o.EndsPB()
		if next.GetText() != "root's operator certificate expires on 2000-01-31" || len(late) > 0 {
			t.Errorf("at the start: next %v, overdue %v", next, late)
		}
		o.ReadEnds(t.Context(), time.Now().Add(pki.RootLife+day))
		if next, late := o.EndsPB(); next != nil || len(late) != 5 {
			t.Errorf("after the end of the root: next %v, overdue %v; want all 5 overdue", next, late)
		}
	})
}

func TestHugeListOfOverdueMachinesIsOnlyCounted(t *testing.T) {
	t.Parallel()
	e := ending{kind: "machines"}
	for i := range 2000 {
		e.names = append(e.names, strings.Map(func(r rune) rune { return r - '0' + 'a' }, fmt.Sprintf("%040d", i)))
	}
	if got := e.pb(time.Now()); got.Names != "" || got.Count != 2000 || len(got.Subject) > event.MaxText {
		t.Errorf("%d bytes of names, %d of subject, count %d", len(got.Names), len(got.Subject), got.Count)
	}
}

// checkExpiries returns the open events, by name, after a check so long from now.
func (o *site) checkExpiries(after time.Duration) map[string]store.Event {
	o.t.Helper()
	o.CheckExpiries(o.t.Context(), time.Now().Add(after))
	rows, err := o.Storage.DB.OpenEventsOf(o.t.Context(), o.Config.Name)
	must(o.t, err)
	open := make(map[string]store.Event)
	for _, r := range rows {
		open[strings.TrimPrefix(r.Name, eventOfEnd)] = r
	}
	return open
}

func TestEventStaysOpenWhileACertificateIsOverdue(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		coretest.PutCert(t, o.Core, "minion/web1", "1", -3*day, 0, "")
		first := o.checkExpiries(0)["machines"]
		if first.Level != int(event.Warning) || !strings.Contains(first.Text, "machine web1") {
			t.Errorf("event %+v; want a warning about web1", first)
		}
		coretest.PutCert(t, o.Core, "minion/web2", "2", -4*day, 0, "")
		if got := o.checkExpiries(time.Hour)["machines"]; got.Text != first.Text {
			t.Errorf("after an hour: %+v; want no second event yet", got)
		}
		got := o.checkExpiries(day)["machines"]
		if !got.Since.Equal(first.Since) || !strings.Contains(got.Text, "2 machines") {
			t.Errorf("after a day: %+v; want both machines, since %s", got, first.Since)
		}
		for _, name := range []string{"web1", "web2"} {
			coretest.PutCert(t, o.Core, "minion/"+name, name, -89*day, 0, "")
		}
		open := o.checkExpiries(pki.OperatorLife - day)
		if len(open) != 1 || open["local-operator"].Level != int(event.Critical) {
			t.Errorf("after the renewals: %+v; want only root's own certificate, as critical", open)
		}
	})
}

func TestFailedLookAtExpiriesClosesNoEvent(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		coretest.PutCert(t, o.Core, "minion/web1", "1", -3*day, 0, "")
		o.faults.FailAll("findEnds")
		o.checkExpiries(0)
		o.wantLogged("cannot read the expiry dates of the certificates")
		o.faults.FailOnce("raiseEndEvents", 0)
		o.checkExpiries(0)
		o.wantLogged("cannot raise events about expiring certificates")

		o.checkExpiries(0)
		o.faults.FailAll("findEnds")
		if open := o.checkExpiries(0); len(open) != 1 {
			t.Errorf("open events %v; want the one about web1", open)
		}
		o.faults.Mend()
		o.Storage.LogKeyCert.Store(new([]byte("damaged")))
		if o.checkExpiries(0); o.ReadEnds(t.Context(), time.Now()) {
			t.Error("ReadEnds = true without the statement about the log key")
		}
		o.wantLogged(`"cannot switch to the newest root certificate" error="read the certificate of the audit log key`)
	})
}

func TestUpgradeRepeatsNoEventUntilTheCertificateEnds(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		coretest.PutCert(t, o.Core, "minion/web1", "1", -3*day, 0, "")
		old := o.checkExpiries(0)["machines"]
		old.Text = "in other words, " + old.Text
		must(t, o.Events.RaiseOwn(t.Context(), []store.Event{old}, time.Now()))

		o.Config.Version = "next"
		must(t, o.Events.Open(t.Context()))
		if got := o.checkExpiries(2 * day)["machines"]; got.Text != old.Text {
			t.Errorf("after the upgrade: %q; want no new event", got.Text)
		}
		if got := o.checkExpiries(4 * day)["machines"]; got.Text == old.Text || got.Text == "" {
			t.Errorf("after the certificate's end: %q; want a new event", got.Text)
		}
	})
}
