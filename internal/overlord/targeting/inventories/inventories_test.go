package inventories

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/internal/machine/inventory"
	"dominion/internal/minion/observer"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/store"
	"dominion/internal/testing/fleettest/wait"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// agent is a real observer of 100 packages, which all have the version 1 except for openssl.
type agent struct {
	*observer.Observer
	openssl string
	saved   []byte
}

func newAgent(saved []byte) *agent {
	a := new(agent)
	read := func(context.Context) (map[string]string, error) {
		values := map[string]string{"openssl": a.openssl}
		for i := range 99 {
			values[fmt.Sprint("lib", i)] = "1"
		}
		return values, nil
	}
	a.Observer = observer.New(observer.Options{
		Sources: []inventory.Source{{Section: inventory.Packages, Read: read}}, Log: slog.New(slog.DiscardHandler),
		Scheme: func() inventory.Scheme { return inventory.Deb },
		Saved:  saved, Save: func(b []byte) error { a.saved = b; return nil },
	})
	return a
}

func (a *agent) install(t *testing.T, versions ...string) *agent {
	for _, a.openssl = range versions {
		a.LookNow(t.Context())
	}
	return a
}

// report has one session with an overlord, and then saves the agent's state.
func (a *agent) report(t *testing.T, k *Keeper, machine string) *agent {
	t.Helper()
	ctx, end := context.WithTimeout(t.Context(), wait.Patience)
	stored := make(chan bool, 1)
	go func() { stored <- a.AwaitStored(ctx, "dc1") == nil; end() }()
	a.Forward(ctx, "dc1", func(_ context.Context, r *inventory.Report) (inventory.Receipt, error) {
		return deliver(t, k, machine, r), nil
	})
	if a.Run(ctx); !<-stored {
		t.Fatal("the overlord never confirms the state")
	}
	return a
}

func deliver(t *testing.T, k *Keeper, machine string, r *inventory.Report) inventory.Receipt {
	t.Helper()
	b, _ := json.Marshal(r)
	receipt, err := k.Receive(t.Context(), machine, b)
	must(t, err)
	return receipt
}

func ask(t *testing.T, k *Keeper, r *apipb.InventoryRequest, forChanges bool, machines ...string) *apipb.InventoryResponse {
	t.Helper()
	r.Sections = []string{inventory.Packages}
	q, err := NewQuestion(r, forChanges)
	must(t, err)
	a := NewAnswer(q)
	must(t, k.Ask(t.Context(), a, machines))
	return respond(t, a)
}

func respond(t *testing.T, a *Answer) *apipb.InventoryResponse {
	t.Helper()
	r, err := a.Response()
	must(t, err)
	return r
}

// expectHistory compares the versions that m1 has got. A question mark follows one whose cause is not known.
func expectHistory(t *testing.T, k *Keeper, want string) {
	t.Helper()
	var got []string
	for _, c := range ask(t, k, new(apipb.InventoryRequest), true, "m1").Changes {
		got = append(got, c.To+map[bool]string{true: "?"}[c.SinceMs == 0])
	}
	if strings.Join(got, " ") != want {
		t.Errorf("the history is %q; want %s", got, want)
	}
}

func TestEachDifferenceIsStoredOnceWhateverIsLost(t *testing.T) {
	t.Parallel()
	k := New(coretest.Open(t))
	a := newAgent(nil).install(t, "1", "2").report(t, k, "m1")
	snapshot := a.saved
	a = newAgent(a.saved).install(t, "3", "4", "5").report(t, k, "m1")
	expectHistory(t, k, "2 3 4 5")

	restored := New(coretest.Open(t))
	a.report(t, restored, "m1")
	expectHistory(t, restored, "2 3 4 5")

	newAgent(snapshot).install(t, "2").report(t, k, "m1")
	newAgent([]byte("{damaged")).install(t, "6", "7").report(t, k, "m1")
	expectHistory(t, k, "2 3 4 5 2? 6? 7")

	time.Sleep(10 * time.Millisecond) // The store counts milliseconds.
	gap := &apipb.InventoryRequest{Pattern: "openssl", UntilMs: time.Now().UnixMilli() - 1}
	newAgent(nil).install(t, "8").report(t, k, "m1")
	if r := ask(t, k, gap, false, "m1"); len(r.Items) > 0 || r.Notes[0].Reason != whyGap {
		t.Errorf("for a time without a record the answer is %v", r)
	}
}

func TestSimilarMachinesShareOneBase(t *testing.T) {
	t.Parallel()
	k := New(coretest.Open(t))
	machines := []string{"m1", "m2", "m3", "m4"}
	for i, version := range []string{"3.10", "3.9", "3.10 3.9"} {
		newAgent(nil).install(t, version).report(t, k, machines[i])
	}
	r := ask(t, New(k.Core), &apipb.InventoryRequest{Pattern: "open*"}, false, machines...)
	if len(r.Items) != 2 || r.Items[0].Value != "3.9" || r.Items[1].Machines != "m[1,3]" {
		t.Errorf("the items are %v", r.Items)
	}
	if n := r.Notes[len(r.Notes)-1]; n.Kind != apipb.InventoryUnknown || n.Machines != "m4" {
		t.Errorf("the notes are %v", r.Notes)
	}
	rows, err := k.Storage.DB.InventorySections(t.Context(), inventory.Packages, machines)
	must(t, err)
	for i, row := range rows {
		must(t, k.Storage.DB.Update(t.Context(), func(tx *store.Tx) error { return tx.DeleteInventory(t.Context(), row.Machine) }))
		if _, err := k.Storage.DB.InventoryBase(t.Context(), rows[0].Base); errors.Is(err, store.ErrNotFound) != (i == 2) {
			t.Errorf("after the removal of %s, reading the base gives %v", row.Machine, err)
		}
	}
}

// reportDays sends one version of openssl for each of the last days, by a clock that is a year ahead.
func reportDays(t *testing.T, k *Keeper, days int, padding inventory.Items) {
	t.Helper()
	clock := time.Now().Add(365 * 24 * time.Hour)
	for i := range days {
		items := inventory.Items(fmt.Sprintf("openssl\t%d\n", i)) + padding[:i%2*len(padding)]
		at := clock.Add(time.Duration(i-days) * 24 * time.Hour).UnixMilli()
		deliver(t, k, "m1", &inventory.Report{
			Feed: "f", NowMs: clock.UnixMilli(), From: int64(i),
			Differences: []inventory.Difference{
				{Index: int64(i), Section: inventory.Packages, Items: items, Whole: true, TimeMs: at, SinceMs: at - 1},
			},
			States: map[string]inventory.State{inventory.Packages: {Digest: items.Digest()}},
		})
	}
}

func expectDays(t *testing.T, k *Keeper, want string) {
	t.Helper()
	got := ""
	for ago := len(want) - 1; ago >= 0; ago-- {
		at := time.Now().Add(-time.Duration(24*ago+12) * time.Hour).UnixMilli()
		r := ask(t, k, &apipb.InventoryRequest{Pattern: "openssl", UntilMs: at}, false, "m1")
		for _, item := range r.Items {
			got += item.Value
		}
		if slices.ContainsFunc(r.Notes, func(n *apipb.InventoryNote) bool { return n.Reason == whyLater }) {
			got += "?"
		}
	}
	if got != want {
		t.Errorf("the versions of the last days are %s; want %s", got, want)
	}
}

func TestPastIsRightOrUnknown(t *testing.T) {
	t.Parallel()
	k := New(coretest.Open(t))
	reportDays(t, k, 5, "")
	expectDays(t, k, "?01234")
	must(t, k.Prune(t.Context(), time.Now().Add(k.Config.Retention.ResultsFor()-60*time.Hour)))
	expectDays(t, k, "???234")

	var padding strings.Builder
	for i := range 300 {
		fmt.Fprintf(&padding, "z%03d\t%01000d\n", i, 0)
	}
	k = New(coretest.Open(t))
	reportDays(t, k, 5, inventory.Items(padding.String()))
	expectDays(t, k, "???234")
	if notes := ask(t, k, new(apipb.InventoryRequest), true, "m1").Notes; notes[0].Kind != apipb.InventoryRecent {
		t.Errorf("the notes on a history that was cut are %v", notes)
	}
}

func FuzzSubOverlordSpeaksOnlyOfItsMachines(f *testing.F) {
	for _, r := range []*apipb.InventoryResponse{
		{Items: []*apipb.InventoryItem{{Name: "a", Machines: "m1"}, {Name: "b", Machines: "m[1-2]"}}},
		{Changes: []*apipb.InventoryChange{{Machine: "m2"}}},
		{Notes: []*apipb.InventoryNote{{Machines: "m2"}}},
		{Items: []*apipb.InventoryItem{{Name: "a", Machines: "m1"}}},
		{Items: []*apipb.InventoryItem{{Name: "a", Groups: []uint32{0}}}, Groups: []string{"m[1-2]"}},
		{Items: []*apipb.InventoryItem{{Name: "a", Groups: []uint32{1}}}, Groups: []string{"m1"}},
		{Items: []*apipb.InventoryItem{{Name: "a", Groups: []uint32{0}, Except: "m1"}}, Groups: []string{"m1"}},
	} {
		b, _ := proto.Marshal(r)
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		q, _ := NewQuestion(new(apipb.InventoryRequest), true)
		a := NewAnswer(q)
		err, r := a.Merge(b, []string{"m1"}), respond(t, a)
		if err != nil && proto.Size(r) > 0 ||
			slices.ContainsFunc(r.Items, func(i *apipb.InventoryItem) bool { return i.Machines != "m1" }) ||
			slices.ContainsFunc(r.Notes, func(n *apipb.InventoryNote) bool { return n.Machines != "m1" }) ||
			slices.ContainsFunc(r.Changes, func(c *apipb.InventoryChange) bool { return c.Machine != "m1" }) {
			t.Fatalf("the answer is %v after %v", r, err)
		}
	})
}

func TestReportFromABackupIsOutdated(t *testing.T) {
	ago := func(minutes time.Duration) time.Time { return time.Now().Add(-minutes * time.Minute) }
	connected := ago(10)
	for name, test := range map[string]struct {
		reported time.Time
		restore  store.Restore
		want     bool
	}{
		"before a restart":   {ago(30), store.Restore{}, false},
		"long ago":           {ago(200), store.Restore{}, true},
		"before a hold":      {ago(30), store.Restore{Since: ago(11)}, true},
		"before a restore":   {ago(30), store.Restore{Ended: ago(1)}, true},
		"during its hold":    {ago(5), store.Restore{Ended: ago(1)}, false},
		"after an older one": {ago(30), store.Restore{Ended: ago(60)}, false},
	} {
		if got := isOutdated(test.reported, connected, test.restore.MayPredate(test.reported)); got != test.want {
			t.Errorf("%s: isOutdated() = %v", name, got)
		}
	}
}
