package mistake

import (
	"strings"
	"testing"

	"dominion/target"
)

func TestMisreadTargetGetsItsCorrection(t *testing.T) {
	known := []string{"db1", "db2", "db3", "n01", "n05", "web1", "web10", "web2"}
	find := func(expr string) []string {
		e, err := target.Parse(expr)
		if err != nil {
			t.Fatal(err)
		}
		r, err := e.Resolve(target.Env{Known: known})
		if err != nil {
			t.Fatal(err)
		}
		return r.Names
	}

	for expr, want := range map[string]string{
		"web[10]":        "use 'web10', or 'web[1,0]'",
		"*!n[05]":        "use 'n05'",
		"*!db1,db2":      "use '*!db1!db2'",
		"*!db1;db2,web*": "use '*!db1!db2!web*'",
		"*!db[1,2],db3":  "use '*!db[1,2]!db3'",
		"db*!db1,db2,n*": "use 'db*!db1!db2,n*'",
		"web[12]":        "",
		"n[01]*":         "",
		"web[1-10]":      "",
		"*!db[1,2]":      "",
		"*!db*,db2":      "",
		"web*!web1,db*":  "",
		"web[!1],web2":   "",
		"*!db1,later*":   "",
	} {
		var c Collector
		checkGrammar(WithCollector(t.Context(), &c), find, expr)
		if got := strings.Join(c.List(), "\n"); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("checkGrammar(%q) reports %q; want %q", expr, got, want)
		}
	}
}
