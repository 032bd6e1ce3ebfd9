package enrol_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// makeEntries returns entries that take so many percent of a list. With a reason they block keys.
func makeEntries(percent float64, reason string, end time.Time) []pki.Revoked {
	size := 27
	if reason != "" {
		size += 38 + len("minion/web1") + len(reason)
	}
	entries := make([]pki.Revoked, int(percent*pki.MaxRevocations/100)/size)
	for i := range entries {
		entries[i] = pki.Revoked{Serial: fmt.Appendf(nil, "%d%015d", len(reason), i), NotAfter: end}
		if reason != "" {
			entries[i].Identity, entries[i].Key, entries[i].Reason = "minion/web1", [32]byte{1}, reason
		}
	}
	return entries
}

// fill gives worlds of one fleet a list whose removals and replacements take so many percent. They expire in a day.
func fill(t *testing.T, removed, replaced float64, worlds ...*world) {
	t.Helper()
	top := worlds[0]
	list, end := pki.NewRevocations(), top.now().Add(24*time.Hour)
	for list.Number() < top.store.data.number {
		list = list.Add(top.now())
	}
	list = list.Add(top.now(), slices.Concat(makeEntries(removed, "removed", end), makeEntries(replaced, "", end))...)
	signed, err := pki.SignRevocations(top.root, list)
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range worlds {
		w.store.data.revoked, w.store.data.number = signed, list.Number()
	}
}

func (w *world) enrolAll(names ...string) {
	token := w.token(enrol.TokenSpec{Name: "*", Uses: uint64(len(names))})
	for _, name := range names {
		w.must(enrol.StateGranted)(w.ask("minion/"+name, newKey(w.t), token))
	}
}

func listRemovals(machines ...string) *enrol.Removals {
	b := &enrol.Removals{Reason: "removed", IsRoutine: true}
	for _, name := range machines {
		b.All = append(b.All, enrol.Removal{Identity: pki.Identity{Role: pki.Minion, Name: name}})
	}
	return b
}

func (w *world) removeAll(names ...string) ([]enrol.Removal, error) {
	b := listRemovals(names...)
	if err := w.PlanRemovals(w.t.Context(), b); err != nil {
		return nil, err
	}
	return b.All, w.ApplyRemovals(w.t.Context(), "operator/alice", b)
}

// wantListed revokes an identity, and wants it on the signed list.
func (w *world) wantListed(id string) {
	w.t.Helper()
	if v, err := w.Revoke(w.t.Context(), "operator/alice", ident(w.t, id), "", "stolen"); err != nil || v.Unlisted {
		w.t.Errorf("revoke %s: %v; missing from the list: %t", id, err, v.Unlisted)
	}
}

// standBy returns the registrar of a host without the root's key, which shares the store.
func (w *world) standBy() *world {
	standby := newWorld(w.t, func(c *enrol.Config) {
		c.Store, c.RootCert, c.Root, c.Issuing, c.OnRevoked = w.store, w.root.Cert, nil, w.issuing, nil
		c.ListAway = func(_ context.Context, signed []byte, entries []pki.Revoked) ([]byte, error) {
			list, err := pki.ParseRevocations(w.root.Cert, signed)
			if err != nil {
				return nil, err
			}
			return enrol.SignList(w.root, list, entries, w.now())
		}
	})
	standby.store, standby.root, standby.issuing = w.store, w.root, w.issuing
	return standby
}

func TestRoutineRemovalsStopAtHalfOfTheList(t *testing.T) {
	top, mid := topAndMid(t)
	top.enrolAll("web1", "web2")
	mid.enrolAll("web1", "web2")
	fill(t, 50, 0, top, mid)

	returns := top.now().Add(48*time.Hour + time.Minute).UTC().Format("2006-01-02 15:04")
	for _, w := range []*world{top, mid, top.standBy()} {
		_, err := w.removeAll("web1", "web2")
		wantCode(t, err, call.Busy, "there will be enough space at "+returns)
		wantCode(t, w.CheckRoom(t.Context(), "web1", "removed"), call.Busy, "dominion cert revoke NAME")
	}

	top.pass(49 * time.Hour)
	if _, err := top.removeAll("web1", "web2"); err != nil {
		t.Errorf("after the entries have expired: %v", err)
	}
}

func TestRemovalIsRefusedUnlessAllMachinesFit(t *testing.T) {
	top := newWorld(t, nil)
	var names []string
	for i := range 20 {
		names = append(names, fmt.Sprint("web", i))
	}
	top.enrolAll(names...)
	plan := listRemovals(names...)
	if err := top.PlanRemovals(t.Context(), plan); err != nil {
		t.Fatal(err)
	}

	fill(t, 49.75, 0, top)
	wantCode(t, top.ApplyRemovals(t.Context(), "operator/alice", plan), call.Busy, "of these 20 machines")
	if len(top.cut) > 0 || slices.Contains(top.actions(), "revoked") {
		t.Errorf("%q were revoked", top.cut)
	}
	if _, err := top.removeAll(names[:5]...); err != nil {
		t.Errorf("fewer machines: %v", err)
	}
}

func TestRemovalsThatWaitForTheRootKeyTakeRoomToo(t *testing.T) {
	top, mid := topAndMid(t)
	names := []string{"web1", "web2", "web3", "web4"}
	mid.enrolAll(names...)
	fill(t, 49.92, 0, mid, top) // The lists that follow do not reach mid.
	for i, name := range names {
		if _, err := mid.removeAll(name); err != nil && i > 0 {
			wantCode(t, err, call.Busy, "no room")
			return
		}
	}
	t.Error("the sub-overlord has removed more machines than fit")
}

func TestStolenKeyDoesNotWaitBehindRemovals(t *testing.T) {
	var asked []string
	mid := newWorld(t, func(c *enrol.Config) {
		c.Root, c.RelayRevoke = nil, func(_ context.Context, r pki.RevokeRequest) (uint64, error) {
			asked = append(asked, r.Reason)
			return 0, call.Errorf(call.Busy, "this machine asks too often")
		}
	})
	mid.enrolAll("web1", "web2", "web3")
	if all, err := mid.removeAll("web1", "web2"); err != nil || !all[0].Unlisted {
		t.Fatalf("%v, %+v; want removals that wait for the list", err, all)
	}
	if _, err := mid.Revoke(t.Context(), "operator/alice", ident(t, "minion/web3"), "", "stolen"); err != nil {
		t.Fatal(err)
	}

	asked = nil
	wantCode(t, mid.Relist(t.Context()), call.Busy, "too often")
	if !slices.Equal(asked, []string{"stolen"}) {
		t.Errorf("the one request that the parent may accept is for %q", asked)
	}
}

func TestFullShareOfRemovalsLeavesRoomForShortLivedMachines(t *testing.T) {
	top, mid := topAndMid(t)
	top.enrolAll("web1")
	mid.enrolAll("web1", "web2")
	if n := len(makeEntries(14, "", top.now())); n < 2000 {
		t.Fatalf("the test has only %d replacements", n)
	}
	fill(t, 50, 14, top, mid)

	for _, w := range []*world{top, mid} {
		w.must(enrol.StateGranted)(w.ask("minion/web1", newKey(t), w.token(enrol.TokenSpec{Name: "*", Replace: true})))
	}

	fill(t, 50, 15.1, top, mid)
	_, err := mid.ask("minion/web1", newKey(t), mid.token(enrol.TokenSpec{Name: "*", Replace: true}))
	wantCode(t, err, call.Busy, "there will be enough space at")
	mid.wantListed("minion/web2")
}

func TestReplacementsDoNotUseUpTheShareOfRemovals(t *testing.T) {
	top := newWorld(t, nil)
	top.enrolAll("web1", "web2")
	fill(t, 0, 75, top)
	if _, err := top.removeAll("web1"); err != nil {
		t.Error(err)
	}

	fill(t, 5.1, 75, top)
	wantCode(t, top.CheckRoom(t.Context(), "web2", "removed"), call.Busy, "no room")
}

func TestUrgentRevocationsFitAfterAllRoutineWork(t *testing.T) {
	top, _ := topAndMid(t)
	top.enrolAll("web1", "web2", "web3")
	token, _, err := top.AddOperator(t.Context(), "operator/root", "bob", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	top.must(enrol.StateGranted)(top.ask("operator/bob", newKey(t), token))
	fill(t, 50, 30, top)

	// A replacement that waits for room does not hold the revocation up.
	standby := top.standBy()
	token = standby.token(enrol.TokenSpec{Name: "*", Replace: true})
	standby.must(enrol.StateGranted)(standby.ask("minion/web3", newKey(t), token))
	standby.wantListed("minion/web2")
	wantCode(t, standby.Relist(t.Context()), call.Busy, "nearly full")

	for _, id := range []string{"minion/web1", "operator/bob", "overlord/mid"} {
		top.wantListed(id)
	}
}

func TestManyRemovalsMakeOneList(t *testing.T) {
	top, mid := topAndMid(t)
	top.enrolAll("expired")
	top.pass(pki.MinionLife + time.Hour)
	top.enrolAll("web1", "web2", "web3")
	top.token(enrol.TokenSpec{Name: "web2"})

	all, err := top.removeAll("expired", "nosuch", "web1", "web2", "web3")
	if err != nil || top.list.Number() != 1 || len(top.list.Entries()) != 3 {
		t.Fatalf("%v; list %d has %d entries", err, top.list.Number(), len(top.list.Entries()))
	}
	wantCode(t, all[1].Err, call.NotFound, "nosuch")
	if !all[0].Removed || all[2].Number != 1 || len(all[3].Tokens) != 1 {
		t.Errorf("the removals are %+v", all)
	}
	if n := strings.Count(strings.Join(top.actions(), " "), "revoked"); n != 4 {
		t.Errorf("the audit log has %q; want a record for each machine", top.actions())
	}

	mid.pass(pki.MinionLife + time.Hour)
	mid.enrolAll("db1", "db2")
	if all, err = mid.removeAll("db1", "db2"); err != nil || all[1].Unlisted || all[1].Number != 2 {
		t.Errorf("below a sub-overlord: %v, %+v; want both on list 2", err, all)
	}
}

func TestWarningComesBeforeAnyRefusal(t *testing.T) {
	now := time.Now()
	for _, tt := range []struct {
		removed, replaced float64
		age               time.Duration
		want              string
	}{
		{removed: 39, replaced: 14},
		{removed: 41, want: "fill 40% of the revocation list"},
		{removed: 41, age: 25 * time.Hour},
		{replaced: 56, want: "is 55% full"},
	} {
		entries := slices.Concat(makeEntries(tt.removed, "removed", now), makeEntries(tt.replaced, "", now))
		got := enrol.DescribeFilling(pki.NewRevocations().Add(now, entries...), now.Add(tt.age))
		if (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
			t.Errorf("%+v gives %q", tt, got)
		}
	}
}
