package targets

import (
	"testing"
)

func TestFilterMatchesTheListsThatHaveAMachineOfATarget(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	for machine, lists := range map[string]map[string]bool{
		"gone1": {"gone[1-3]": true, "gone2": false},
		"gone*": {"db1,gone2": true, "db1": false, "no list": false},
		"@big":  {"web[1,2]": true, "web2": false},
	} {
		matches, err := s.CompileFilter(t.Context(), machine)
		must(t, err)
		for list, want := range lists {
			if first, cached := matches(list), matches(list); first != want || cached != want {
				t.Errorf("%s in %s: %t, then %t; want %t", machine, list, first, cached, want)
			}
		}
	}
}
