package holders

import (
	"errors"
	"slices"
	"testing"

	"dominion/api/apipb"
	"dominion/target"
)

func TestItemHasItsGroupsAndMachinesWithoutTheExceptions(t *testing.T) {
	groups, err := NewGroups([]string{"web[1,2,3]", "db[1,2]"})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		item *apipb.InventoryItem
		want []string
	}{
		{&apipb.InventoryItem{}, nil},
		{&apipb.InventoryItem{Machines: "web2"}, []string{"web2"}},
		{&apipb.InventoryItem{Groups: []uint32{1}}, []string{"db1", "db2"}},
		{&apipb.InventoryItem{Groups: []uint32{0}, Except: "web2", Machines: "db1"}, []string{"db1", "web1", "web3"}},
		{&apipb.InventoryItem{Groups: []uint32{1}, Machines: "mail"}, []string{"db1", "db2", "mail"}},
		{&apipb.InventoryItem{Groups: []uint32{1, 1, 99}}, []string{"db1", "db2"}},
	} {
		if got := groups.List(c.item); !slices.Equal(got, c.want) {
			t.Errorf("List(%v) = %q; want %q", c.item, got, c.want)
		}
		if folded, count := groups.Fold(c.item); folded != target.Fold(c.want) || count != len(c.want) {
			t.Errorf("Fold(%v) = %q, %d; want the machines %q", c.item, folded, count, c.want)
		}
	}
}

func TestMalformedOrHugeGroupsAreRefused(t *testing.T) {
	for _, folded := range [][]string{{"web[1-"}, slices.Repeat([]string{"web[1-90000]"}, 100)} {
		if _, err := NewGroups(folded); !errors.Is(err, ErrMalformed) {
			t.Errorf("%d groups such as %s: got %v", len(folded), folded[0], err)
		}
	}
}
