package where_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"testing"

	"dominion/internal/machine/where"
	"dominion/module"
)

func TestSieveAgreesWithJudge(t *testing.T) {
	language := where.New([]module.Field{{Name: "a", Type: "int"}, {Name: "b", Type: "int"}, {Name: "os", Type: "string"}})
	for _, condition := range []string{
		`facts.a == 1`, `facts.a < facts.b`, `!has(facts.b)`, `facts.os == "x" || facts.a > 1`, `[facts].exists(f, f.b == 11)`,
		`name.endsWith("7") && facts.a == 1`, `"web" in groups`, `size(groups) == 2 && facts.b == 1`,
	} {
		e, err := language.Compile(condition)
		if err != nil {
			t.Fatal(err)
		}
		sieve, random, matched := e.NewSieve(), rand.New(rand.NewPCG(1, 2)), 0
		const machines = 500
		for i := range machines {
			m := where.Machine{Name: fmt.Sprint("m", i), Elsewhere: random.IntN(5) == 0}
			members := make(map[string]json.RawMessage)
			m.Groups = [][]string{nil, {"web"}, {"w", "eb"}, {"db", "web"}}[random.IntN(4)]
			for _, fact := range []string{"a", "b", "os"} {
				if value := []string{"", "1", "11", "null", `"x"`}[random.IntN(5)]; value != "" {
					members[fact] = json.RawMessage(value)
				}
			}
			m.Facts, _ = json.Marshal(members)
			want, lacks, _ := e.Judge(t.Context(), m)
			got, err := sieve.Judge(t.Context(), m)
			if got.Matches != want || (got.Lacks == nil) != (lacks == nil) || err != nil {
				t.Fatalf("%s for %+v: %v, %v; want %v", condition, m, got, err, want)
			}
			if want {
				matched++
			}
		}
		if matched == 0 || matched == machines {
			t.Errorf("%s matches %d of %d, which shows nothing", condition, matched, machines)
		}
	}
}
