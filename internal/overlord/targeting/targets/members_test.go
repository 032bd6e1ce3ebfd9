package targets

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/internal/machine/inventory"
	"dominion/internal/machine/label"
	"dominion/internal/machine/where"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/text/nameset"
	"dominion/target"
)

func (s *site) setDynamic(name, members, condition string) {
	s.t.Helper()
	must(s.t, s.set(&apipb.SetGroupRequest{Name: name, Members: members, Live: true, Where: condition}))
}

func (s *site) changeLabels(change storage.LabelChange) error {
	_, err := s.Storage.ChangeLabels(s.t.Context(), "operator/alice", []storage.LabelChange{change}, false)
	return err
}

// reportedMs is the time of a first report. Each later change is stored a millisecond after the one before.
const reportedMs = 1e12

// reportPackage reports that a machine has only one version of ssl, or else a problem.
func (s *site) reportPackage(machine, version, problem string) {
	s.t.Helper()
	items, _ := inventory.NewItems(map[string]string{"ssl": version})
	now := time.Now()
	report, _ := json.Marshal(inventory.Report{
		Feed: fmt.Sprint(now.UnixNano()), NowMs: now.UnixMilli(), Scheme: inventory.Deb,
		Differences: []inventory.Difference{{Section: inventory.Packages, Whole: true, Items: items, TimeMs: reportedMs}},
		States:      map[string]inventory.State{inventory.Packages: {Digest: items.Digest(), Problem: problem}},
	})
	_, err := s.Inventories.Receive(s.t.Context(), machine, report)
	must(s.t, err)
}

// recomputeGroup judges each machine by itself, with its whole facts and its labels from the store.
func (s *site) recomputeGroup(g *storage.LiveGroup, among []string) (members, undecided []string) {
	ctx := s.t.Context()
	found, _ := g.Expr.Resolve(target.Env{Known: among})
	if g.Where == "" {
		return found.Names, nil
	}
	labels, err := s.Storage.DB.Labels(ctx, nil)
	must(s.t, err)
	packages, err := s.readPackages(ctx, g.Condition, among, make(where.SeenPackages))
	must(s.t, err)

	named, _ := g.Condition.Packages()
	for _, name := range found.Names {
		row, err := s.Storage.DB.Minion(ctx, name)
		_, isOwn := s.Fleet.State(name)
		fits, lacks, _ := g.Condition.Judge(ctx, where.Machine{
			Name: name, Facts: row.Facts, Labels: labels[name], Packages: packages[name], Elsewhere: !isOwn && err != nil,
		})
		if fits {
			members = append(members, name)
		} else if lacks != nil && (len(named) > 0 || !isOwn && !g.ByLabels()) {
			undecided = append(undecided, name)
		}
	}
	return members, undecided
}

// changeAtRandom changes something that the groups of one of names may depend on.
func (s *site) changeAtRandom(random *rand.Rand, names []string) {
	ctx := s.t.Context()
	pick := func(values ...string) string { return values[random.IntN(len(values))] }
	write := func(fn func(tx *store.Tx) error) { must(s.t, s.Storage.DB.Update(ctx, fn)) }
	switch name := pick(names...); random.IntN(16) {
	case 0, 1:
		s.Fleet.Enrolled(name)
	case 2:
		s.Fleet.Forget(name)
	case 3, 4:
		must(s.t, s.Storage.PutFacts(ctx, name, []byte(pick(`{}`, `{"memory_gb":16}`, `{"os":"a","memory_gb":128}`))))
	case 5:
		write(func(tx *store.Tx) error { return tx.DeleteMinion(ctx, name) })
	case 6:
		must(s.t, s.changeLabels(storage.LabelChange{Machines: []string{name}, Set: label.Set{"env": pick("a", "b")}}))
	case 7:
		must(s.t, s.changeLabels(storage.LabelChange{Machines: []string{name}, Remove: []string{"env"}}))
	case 8, 9, 10:
		s.reportPackage(name, pick("1", "3"), pick("", "", "", "dpkg failed"))
	case 11:
		write(func(tx *store.Tx) error { return tx.StopInventory(ctx, name) })
	case 12:
		to := pick(names...)
		write(func(tx *store.Tx) error { return tx.RenameInventory(ctx, name, to) })
	case 13:
		s.Directory.SetSites([]directory.Site{{Via: "sub", Machines: nameset.Of(name, pick(names...))}}, time.Now(), nil)
	case 14:
		_, leave := s.Fleet.AddTwin(names[0], "key", "cloned")
		leave()
	case 15:
		s.Fleet.CloneRenamed(names[0])
	}
}

func TestKeptMembersEqualAPlainRecomputation(t *testing.T) {
	t.Parallel()
	s, random := newSite(t), rand.New(rand.NewPCG(night.Seed(t), 0))
	s.Fleet.Load(s.Fleet.Names(), nil)
	s.Fleet.EnrolledSub("sub")
	names := []string{"db1", "db2", "web1", "web2", "web3"}
	conditions := []string{
		"", "facts.memory_gb > 64", "!has(facts.os)", `labels.env == "a"`, "size(labels) == 0", `pkg("ssl") < "2"`,
		`name == "web3" || labels.env == "b" && facts.memory_gb < 64`,
	}
	for i, condition := range conditions {
		s.setDynamic(fmt.Sprint("g", i), "*!db2", condition)
	}

	outcomes := make(map[string][]string)
	for step := range night.Or(1000, 20_000) {
		var reader sync.WaitGroup // It publishes members from the middle of a change.
		if step%3 == 0 {
			reader.Go(func() { s.ListOwnGroups(t.Context(), names) })
		}
		s.changeAtRandom(random, names)
		reader.Wait()

		for range 3 {
			g := s.Storage.LiveGroup(fmt.Sprint("g", random.IntN(len(conditions))))
			among := [][]string{names, s.Fleet.Names(), s.Directory.Now().Names.List()}[random.IntN(3)]
			members, undecided, err := s.evaluateGroup(t.Context(), g, among)
			got, want := fmt.Sprint(members, undecided), fmt.Sprint(s.recomputeGroup(g, among))
			if got != want || err != nil {
				t.Fatalf("step %d: %q among %q has %s, %v; want %s", step, g.Where, among, got, err, want)
			}
			outcomes[g.Where] = append(outcomes[g.Where], target.Fold(members))
		}
	}
	for condition, seen := range outcomes {
		if seen = nameset.Sort(seen); len(seen) < 3 {
			t.Errorf("%q had only the members %q, which shows little", condition, seen)
		}
	}
}

func TestChangeThatTheLogHasForgottenStillCounts(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	coretest.AddMachine(t, s.Core, "web2", `{"memory_gb":128}`)
	for range 2 {
		s.Storage.DB.ChangedMachines.Add(slices.Repeat([]string{"db1"}, 100_000)...)
	}
	s.wantGroups("big", "big=web[1,2] * facts.memory_gb > 64")
}

func TestGroupLosesAMemberWhenItsLabelsAreReadAfterAFault(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	must(t, s.changeLabels(storage.LabelChange{Machines: []string{"web1", "web2"}, Set: label.Set{"env": "a"}}))
	s.setDynamic("a", "*", "has(labels.env)")

	s.faults.FailOnce("LoadLabels", 0)
	if s.changeLabels(storage.LabelChange{Machines: []string{"web1"}, Remove: []string{"env"}}) == nil {
		t.Fatal("the fault has not reached the caller")
	}
	must(t, s.Storage.LoadLabels(t.Context()))
	s.wantGroups("a", "a=web2 * has(labels.env)")
}

func TestGroupOfAnEarlierTimeExpiresWithTheHistory(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.reportPackage("web1", "1", "")
	s.reportPackage("web1", "3", "")
	condition := where.AsOf(`pkg("ssl") < "2"`, time.UnixMilli(reportedMs))
	s.setDynamic("old", "*", condition)
	s.wantGroups("old", "old=web1 * "+condition)

	must(t, s.Inventories.Prune(t.Context(), time.Now()))
	s.wantGroups("old", "old= * "+condition)
}

func TestUnchangedGroupsNeedNoStore(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.faults.FailAll("targets.(*Resolver)")
	s.wantGroups("", firstGroups)
}
