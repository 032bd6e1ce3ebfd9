package inventories

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/internal/machine/inventory"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/store"
	"dominion/target"
)

// storeFleet stores machines that share four bases of some packages. Each machine differs from its base in a few.
func storeFleet(t *testing.T, format string, machines, packages int) (k *Keeper, names []string) {
	t.Helper()
	k = New(coretest.Open(t))
	random := rand.New(rand.NewPCG(1, 2))
	var bases []inventory.Items
	for b := range 4 {
		var text strings.Builder
		for p := range packages {
			fmt.Fprintf(&text, "p%04d\t%d\n", p, 1+b*(p%7/6))
		}
		bases = append(bases, inventory.Items(text.String()))
	}

	ctx := t.Context()
	must(t, k.Storage.DB.Update(ctx, func(tx *store.Tx) (err error) {
		for i := range machines {
			name := fmt.Sprintf(format, i)
			names = append(names, name)
			base := bases[i*len(bases)/machines]
			var patch inventory.Items
			for _, p := range slices.Compact([]int{random.IntN(packages), packages - 1, packages}) {
				patch += inventory.Items(fmt.Sprintf("p%04d\t%s\n", p, []string{"", "1 2", "9"}[random.IntN(3)]))
			}
			row := store.InventorySection{
				Section: inventory.Packages, Machine: name, Base: base.Digest(), Patch: patch, Digest: "d",
			}
			err = errors.Join(err, tx.PutInventorySection(ctx, row, base, ""),
				tx.PutInventory(ctx, store.Inventory{Machine: name, SeenMs: time.Now().UnixMilli(), Scheme: "deb"}))
		}
		return err
	}))
	slices.Sort(names)
	return k, names
}

func TestGroupsAndSitesAnswerAsSingleMachinesDo(t *testing.T) {
	t.Parallel()
	k, machines := storeFleet(t, "m%d", 200, 30)
	states, err := k.Read(t.Context(), machines, inventory.Packages, func(string) bool { return true }, 0)
	must(t, err)
	plain := make(map[string][]string)
	for machine, s := range states {
		for name, versions := range s.Items.All() {
			for version := range strings.FieldsSeq(versions) {
				plain[name+" "+version] = append(plain[name+" "+version], machine)
			}
		}
	}
	want := make(map[string]string)
	for item, names := range plain {
		want[item] = target.Fold(names)
	}

	r := &apipb.InventoryRequest{Sections: []string{inventory.Packages}}
	q, err := NewQuestion(r, false)
	must(t, err)
	tree := NewAnswer(q)
	must(t, k.Ask(t.Context(), tree, machines[:50]))
	for site := range slices.Chunk(machines[50:], 100) {
		encoded, err := proto.Marshal(ask(t, k, r, false, site...))
		must(t, cmp.Or(err, tree.Merge(encoded, site)))
	}

	for shape, response := range map[string]*apipb.InventoryResponse{
		"flat": ask(t, k, r, false, machines...), "tree": tree.Response(),
	} {
		got := make(map[string]string)
		for _, item := range response.Items {
			got[item.Name+" "+item.Value] = item.Machines
		}
		if !maps.Equal(got, want) {
			t.Errorf("%s: the items are %v; want %v", shape, got, want)
		}
	}
}

func countAllocatedBytes(work func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	work()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}

func TestQuestionsCostLittleForEachMachine(t *testing.T) {
	const packages = 4000 // With the larger fleet, that is more than maxMentions.
	measure := func(machines int) (items, section int) {
		k, names := storeFleet(t, "m%04d", machines, packages)
		countChanges := func(sections ...string) int {
			q, err := NewQuestion(&apipb.InventoryRequest{Sections: sections}, true)
			must(t, err)
			return countAllocatedBytes(func() { must(t, k.Ask(t.Context(), NewAnswer(q), names)) })
		}
		items = countAllocatedBytes(func() { ask(t, k, new(apipb.InventoryRequest), false, names...) })
		return items, countChanges("kernel", "users") - countChanges("kernel")
	}
	fewItems, fewSection := measure(100)
	manyItems, manySection := measure(600)
	items := (manyItems - fewItems) / 500
	section := (manySection - fewSection) / 500
	t.Logf("figure: a machine takes %d bytes for its items, and %d for a further section of changes", items, section)
	if items > 2*packages || section > 600 {
		t.Errorf("want at most %d and 600 bytes", 2*packages)
	}
}

func TestShortResponseOfASiteCannotTakeLong(t *testing.T) {
	t.Parallel()
	asked, err := target.Expand("m[0001-1000]")
	must(t, err)
	item := &apipb.InventoryItem{Name: "a", Machines: "m[0001-1000]"}
	for items, want := range map[int]error{3000: nil, 7000: ErrTooLarge} {
		encoded, _ := proto.Marshal(&apipb.InventoryResponse{Items: slices.Repeat([]*apipb.InventoryItem{item}, items)})
		q, _ := NewQuestion(&apipb.InventoryRequest{Sections: []string{inventory.Packages}}, false)
		if err := NewAnswer(q).Merge(encoded, asked); !errors.Is(err, want) {
			t.Errorf("Merge of %d items = %v; want %v", items, err, want)
		}
	}
}
