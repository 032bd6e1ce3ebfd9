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
	"dominion/internal/machine/inventory/holders"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/store"
	"dominion/internal/text/nameset"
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
			base := bases[i%len(bases)]
			var patch inventory.Items
			for _, p := range slices.Compact([]int{random.IntN(packages), packages - 1, packages}) {
				patch += inventory.Items(fmt.Sprintf("p%04d\t%s\n", p, []string{"", "1 2", "9"}[random.IntN(3)]))
			}
			row := store.InventorySection{
				Section: inventory.Packages, Machine: name, Base: base.Digest(), Patch: patch, Digest: "d",
			}
			for _, section := range inventory.Sections() {
				empty := store.InventorySection{Section: section, Machine: name, Digest: "d"}
				err = errors.Join(err, tx.PutInventorySection(ctx, empty, "", ""))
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

	askTree := func(r *apipb.InventoryRequest) *apipb.InventoryResponse {
		r.Sections = []string{inventory.Packages}
		q, err := NewQuestion(r, false)
		must(t, err)
		tree := NewAnswer(q)
		must(t, k.Ask(t.Context(), tree, machines[:50]))
		for i, site := range [][]string{machines[50:100], machines[100:150], machines[150:]} {
			encoded, err := proto.Marshal(ask(t, k, &apipb.InventoryRequest{Grouped: i > 0}, false, site...))
			must(t, cmp.Or(err, tree.Merge(encoded, site)))
		}
		return respond(t, tree)
	}

	for shape, response := range map[string]*apipb.InventoryResponse{
		"flat":         ask(t, k, new(apipb.InventoryRequest), false, machines...),
		"flat, groups": ask(t, k, &apipb.InventoryRequest{Grouped: true}, false, machines...),
		"tree":         askTree(new(apipb.InventoryRequest)),
		"tree, groups": askTree(&apipb.InventoryRequest{Grouped: true}),
	} {
		groups, err := holders.NewGroups(response.Groups)
		must(t, err)
		if hasGroups := len(response.Groups) > 0; hasGroups != strings.HasSuffix(shape, "groups") {
			t.Errorf("%s: the groups are %q", shape, response.Groups)
		}
		got := make(map[string]string)
		for _, item := range response.Items {
			folded, _ := groups.Fold(item)
			got[item.Name+" "+item.Value] += folded
			if names := groups.List(item); target.Fold(names) != folded || !slices.IsSorted(names) {
				t.Errorf("%s: %s %s is on %s, and in a list on %q", shape, item.Name, item.Value, folded, names)
			}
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
	measure := func(machines int) (items, changes int) {
		k, names := storeFleet(t, "m%04d", machines, packages)
		q, err := NewQuestion(new(apipb.InventoryRequest), true)
		must(t, err)
		items = countAllocatedBytes(func() { ask(t, k, &apipb.InventoryRequest{Grouped: true}, false, names...) })
		return items, countAllocatedBytes(func() { must(t, k.Ask(t.Context(), NewAnswer(q), names)) })
	}
	fewItems, fewChanges := measure(100)
	manyItems, manyChanges := measure(600)
	items := (manyItems - fewItems) / 500
	changes := (manyChanges - fewChanges) / 500
	t.Logf("figure: a machine takes %d bytes for its items, and %d for the changes of all sections", items, changes)
	if items > 2*packages || changes > 1200 {
		t.Errorf("want at most %d and 1,200 bytes", 2*packages)
	}
}

func TestShortResponseOfASiteCannotTakeLong(t *testing.T) {
	t.Parallel()
	asked, err := target.Expand("m[0001-1000]")
	must(t, err)
	for items, want := range map[int]error{3000: nil, 7000: ErrTooLarge} {
		r := &apipb.InventoryResponse{Groups: []string{"m[0001-1000]"}}
		for i := range items / 2 {
			r.Items = append(r.Items, &apipb.InventoryItem{Name: fmt.Sprint("a", i), Machines: "m[0001-1000]"},
				&apipb.InventoryItem{Name: fmt.Sprint("b", i), Groups: []uint32{0}})
		}
		encoded, _ := proto.Marshal(r)
		q, _ := NewQuestion(&apipb.InventoryRequest{Sections: []string{inventory.Packages}}, false)
		if err := NewAnswer(q).Merge(encoded, asked); !errors.Is(err, want) {
			t.Errorf("Merge of %d items = %v; want %v", items, err, want)
		}
	}
}

func TestChangesNameEachGapAmongRegularMachines(t *testing.T) {
	t.Parallel()
	k, names := storeFleet(t, "m%02d", 60, 3)
	ctx := t.Context()
	must(t, k.Storage.DB.Update(ctx, func(tx *store.Tx) (err error) {
		for _, row := range []store.InventorySection{
			{Machine: "m01", Digest: "d", Problem: "broken"},
			{Machine: "m02", Digest: "d", FirstMs: 9000},
			{Machine: "m03", Digest: "d", FirstMs: 7000, Trimmed: true},
		} {
			row.Section = inventory.Users
			err = errors.Join(err, tx.PutInventorySection(ctx, row, "", ""))
		}
		return errors.Join(err, tx.StopInventory(ctx, "m04"), tx.DeleteInventory(ctx, "m05"),
			tx.PutInventory(ctx, store.Inventory{Machine: "m05", SeenMs: 1}), tx.DeleteInventory(ctx, "m06"))
	}))

	for since, want := range map[int64]string{0: "m03 m[04-06] m01", 8000: "m02 m[04-06] m01"} {
		q, err := NewQuestion(&apipb.InventoryRequest{SinceMs: since}, true)
		must(t, err)
		a := NewAnswer(q)
		must(t, k.Ask(ctx, a, names))
		var recent, unread, broken []string
		for n, machines := range a.notes {
			switch {
			case n.kind == apipb.InventoryRecent:
				recent = append(recent, machines...)
			case strings.HasSuffix(n.reason, "broken"):
				broken = append(broken, machines...)
			case n.kind == apipb.InventoryUnknown:
				unread = append(unread, machines...)
			}
		}
		if got := fmt.Sprint(nameset.Of(recent...), nameset.Of(unread...), nameset.Of(broken...)); got != want {
			t.Errorf("since %d, the recent, unread and broken machines are %s; want %s", since, got, want)
		}
	}
}
