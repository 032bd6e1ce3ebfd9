package contracttest

import (
	"testing"

	"dominion/internal/work/builtin"
	"dominion/module"
)

func TestEveryChangingMethodHasRows(t *testing.T) {
	total, hasEffect := 0, make(map[string]bool)
	for _, rows := range listTables() {
		total += len(rows.rows)
		for _, r := range rows.rows {
			if r.want == changed || r.want == action {
				hasEffect[r.methodName()] = true
			}
		}
	}

	methods := 0
	for _, schema := range builtin.Complete(nil) {
		if schema.Effect == module.Read {
			continue
		}
		methods++
		if !hasEffect[schema.Name] {
			t.Errorf("%s has no row in which it changes something; see docs/develop/extending.md", schema.Name)
		}
	}
	t.Logf("%d methods change something; the contract has %d rows", methods, total)
}

func TestRowsAreComplete(t *testing.T) {
	seen := make(map[string]bool)
	for _, rows := range listTables() {
		for _, r := range rows.rows {
			title := r.methodName() + " " + r.name
			_, isBuiltIn := builtin.Find(r.methodName())
			switch {
			case !isBuiltIn:
				t.Errorf("%s: there is no such method", title)
			case r.name == "" || seen[title]:
				t.Errorf("%s: the row needs a name of its own", title)
			case (r.call == "") == (r.line == ""):
				t.Errorf("%s: the row needs either call or line", title)
			case r.want.succeeds() && r.witness == "":
				t.Errorf("%s: a success needs a witness", title)
			case !r.want.succeeds() && r.says == "":
				t.Errorf("%s: a failure needs says, or a typing error would pass", title)
			}
			seen[title] = true
		}
	}
}
