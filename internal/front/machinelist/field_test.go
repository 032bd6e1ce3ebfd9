package machinelist

import (
	"fmt"
	"reflect"
	"testing"

	"dominion/api/apipb"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/machine/label"
)

func TestSortComparesNumbersAndPutsMissingValuesLast(t *testing.T) {
	for by, want := range map[string]string{"facts.site.n": "cba", "-facts.site.n": "bca", "-name": "cba", "": "abc"} {
		machines := Of(&apipb.MinionsResponse{Minions: []*apipb.Minion{
			{Name: "a"},
			{Name: "b", Facts: []byte(`{"site":{"n":10}}`)},
			{Name: "c", Facts: []byte(`{"site":{"n":9.5}}`)},
		}})

		err := Sort(machines, by)
		if got := machines[0].Name + machines[1].Name + machines[2].Name; err != nil || got != want {
			t.Errorf("Sort(%q) gives %s, %v; want %s", by, got, err, want)
		}
	}
}

func TestOnlyLabelsAndSiteFactsMayHaveAnyName(t *testing.T) {
	for name, isValid := range map[string]bool{
		"name": true, "facts.kernel": true, "facts.site.rack": true, "labels.rack": true,
		"rack": false, "facts.rack": false, "labels.a b": false,
	} {
		if _, err := FieldOf(name); (err == nil) != isValid {
			t.Errorf("FieldOf(%q) = %v", name, err)
		}
	}
}

func TestCellSummarisesNestedValues(t *testing.T) {
	for want, value := range map[string]any{
		"":         nil,
		"a,yes":    []any{"a", true},
		"1 listed": []any{map[string]any{}},
		"2 fields": map[string]any{"a": 1, "b": 2},
	} {
		if got := Cell(value); got != want {
			t.Errorf("Cell(%v) = %q; want %q", value, got, want)
		}
	}
}

func TestNoFieldOfAMachineBecomesALabel(t *testing.T) {
	for _, field := range append(ui.ColumnsOf(reflect.TypeFor[document.Minion]()), FieldNames()...) {
		table, err := label.ReadTable([]byte("name,labels.a,"+field+"\nw1,1,a=1"), label.TableOptions{})
		if got := fmt.Sprint(table.Labels); got != "map[w1:a=1]" {
			t.Errorf("with the field %s: %s, %v", field, got, err)
		}
	}
}
