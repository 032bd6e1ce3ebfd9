package contracttest

import (
	"testing"

	"dominion/internal/work/builtin"
)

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
