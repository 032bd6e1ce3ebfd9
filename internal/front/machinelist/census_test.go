package machinelist

import (
	"testing"

	"dominion/api/apipb"
)

func FuzzExpandCensus(f *testing.F) {
	f.Add("web[1,2],db1", "db1")
	f.Add("web[", "")
	f.Fuzz(func(t *testing.T, first, second string) {
		rows := ExpandCensus(&apipb.Census{Classes: []*apipb.MachineClass{{Names: first, Via: "dc"}, {Names: second}}})
		for i, row := range rows.GetMinions() {
			if i > 0 && rows.Minions[i-1].Minion.Name > row.Minion.Name {
				t.Fatalf("%s follows %s", row.Minion.Name, rows.Minions[i-1].Minion.Name)
			}
		}
	})
}

func TestCensusOfTooManyMachinesIsNotExpanded(t *testing.T) {
	if ExpandCensus(&apipb.Census{Classes: []*apipb.MachineClass{{Names: "a"}, {Names: "m[1-1048576]"}}}) != nil {
		t.Error("it has rows")
	}
}
