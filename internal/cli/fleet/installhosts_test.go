package fleet

import (
	"slices"
	"testing"

	"dominion/internal/deploy/install/ansible"
)

func TestUnderscoresChangeInNamesButNotInGroups(t *testing.T) {
	for in, want := range map[string]string{
		"web_1,db_2":         "web-1,db-2",
		"@web_servers!web_1": "@web_servers!web-1",
	} {
		if got := spellAsMachines(in); got != want {
			t.Errorf("spellAsMachines(%q) = %q; want %q", in, got, want)
		}
	}
}

func TestInventoryHostGetsAMachinesNameAndGroups(t *testing.T) {
	groups := map[string]string{"Web": "web", "web": "web"}
	h, isValid := hostOf(ansible.Host{Name: "web_1", Groups: []string{"Web", "web", "other"}}, groups)
	if !isValid || h.Name != "web-1" || !slices.Equal(h.groups, []string{"web"}) {
		t.Errorf("hostOf = %q in %q, %t; want web-1 in web", h.Name, h.groups, isValid)
	}
	if _, isValid := hostOf(ansible.Host{Name: "2001:db8::1"}, nil); isValid {
		t.Error("an IPv6 address passes for a name")
	}
}
