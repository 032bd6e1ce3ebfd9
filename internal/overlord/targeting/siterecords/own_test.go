package siterecords

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"dominion/internal/machine/label"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/overlord/targeting/groupsource"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/wire/session"
)

func newKeeper(t *testing.T) *Keeper {
	co := coretest.Open(t)
	co.Fleet.Load(nil, nil)
	return New(co, access.New(co, nil), groupsource.New(groupsource.Options{Dir: t.TempDir()}))
}

func setLabels(t *testing.T, k *Keeper, changes ...storage.LabelChange) {
	t.Helper()
	if _, err := k.Storage.ChangeLabels(t.Context(), "operator/alice", changes, false); err != nil {
		t.Fatal(err)
	}
}

// copyRecords does what a parent does, without a session.
func copyRecords(t *testing.T, k *Keeper, old *directory.Records) (*directory.Records, []session.DirectoryResult) {
	t.Helper()
	var pages []session.DirectoryResult
	for ask := (session.DirectoryArgs{Known: old.Version}); len(pages) == 0 || ask.After != ""; {
		page := k.readOwn().makePage(ask, pageBytes)
		pages = append(pages, page)
		ask.After = page.Last
	}
	next, err := old.Apply(pages, directory.MaxBranchRecords)
	if err != nil {
		t.Fatal(err)
	}
	return next, pages
}

func TestChangesAddUpToTheWholeRecords(t *testing.T) {
	k := newKeeper(t)
	random := rand.New(rand.NewPCG(night.Seed(t), 0))
	followed := &directory.Records{Via: "a"}
	for range 200 {
		name := fmt.Sprint("m", random.IntN(6))
		switch random.IntN(4) {
		case 0:
			k.Fleet.Enrolled(name)
		case 1:
			k.Fleet.Forget(name)
		case 2:
			setLabels(t, k, storage.LabelChange{Machines: []string{name}, Set: label.Set{"env": fmt.Sprint(random.IntN(3))}})
		case 3:
			coretest.SetGroup(t, k.Core, fmt.Sprint("g", random.IntN(9)), name)
		}
		k.ReadVersion()

		if random.IntN(3) == 0 {
			followed, _ = copyRecords(t, k, followed)
			if whole, _ := copyRecords(t, k, &directory.Records{Via: "a"}); !followed.Equal(whole) {
				t.Fatalf("the changes give %+v; want %+v", followed, whole)
			}
		}
	}
}

func TestVersionStaysWithoutAChangeOfContent(t *testing.T) {
	k := newKeeper(t)
	k.Fleet.Enrolled("m1")
	before := k.ReadVersion()
	setLabels(t, k, storage.LabelChange{Machines: []string{"stranger"}, Set: label.Set{"env": "prod"}})
	if k.ReadVersion() != before {
		t.Error("the label of a name without a machine has changed the version")
	}
	setLabels(t, k, storage.LabelChange{Machines: []string{"m1"}, Set: label.Set{"env": "prod"}})
	if k.ReadVersion() == before {
		t.Error("a new label has kept the version")
	}
}

func TestLargeRecordsComeInPages(t *testing.T) {
	k := newKeeper(t)
	var changes []storage.LabelChange
	const count = 2500
	for i := range count {
		name := fmt.Sprintf("m%04d", i)
		k.Fleet.Enrolled(name)
		changes = append(changes, storage.LabelChange{
			Machines: []string{name}, Set: label.Set{"note": name + strings.Repeat("x", 240)},
		})
	}
	setLabels(t, k, changes...)

	records, pages := copyRecords(t, k, &directory.Records{Via: "a"})
	hasEnds := records.HasLabel("note", changes[0].Set["note"]) && records.HasLabel("note", changes[count-1].Set["note"])
	if len(pages) != 2 || len(pages[0].Records)+len(pages[1].Records) != count || !hasEnds {
		t.Errorf("%d pages; want two with each machine once", len(pages))
	}
}
