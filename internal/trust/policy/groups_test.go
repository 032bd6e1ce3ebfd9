package policy

import (
	"slices"
	"strings"
	"testing"

	"dominion/target"
)

func TestLiveGroupCoversMachinesThatNoListNames(t *testing.T) {
	t.Parallel()
	web, err := target.Parse("web*")
	if err != nil {
		t.Fatal(err)
	}
	p := parse(t, `- {operators: ann, methods: "*", targets: "@web,@dbs"}`).WithGroups(groups)
	p = p.WithLiveGroups(func(name string, among []string) ([]string, bool) {
		found, _ := web.Resolve(target.Env{Known: among})
		return found.Names, name == "web"
	})
	if got := p.AllowAll(named("ann"), "test.ping", []string{"db1", "mail", "web9"}); !slices.Equal(got, []string{"mail"}) {
		t.Errorf("denied are %q; want only mail", got)
	}
	if got := p.UnknownGroups(); got != nil {
		t.Errorf("UnknownGroups = %q; want none", got)
	}
}

func TestMissingGroupsAreReportedUpToALimit(t *testing.T) {
	t.Parallel()
	const line = `- {operators: ann, methods: "*", targets: "@dbs,@gone"}` + "\n"
	p := parse(t, line)
	if got := p.UnknownGroups(); got != nil {
		t.Errorf("a machine, which knows no groups, warns: %q", got)
	}
	got := p.WithGroups(groups).UnknownGroups()
	if len(got) != 1 || !strings.Contains(got[0], "line 1 allows nothing, because the group @gone") {
		t.Errorf("UnknownGroups = %q; want one warning about @gone", got)
	}
	got = parse(t, strings.Repeat(line, 2*maxUnknown)).WithGroups(groups).UnknownGroups()
	if len(got) != maxUnknown+1 || got[maxUnknown] != "the policy has more unknown groups" {
		t.Errorf("UnknownGroups = %q; want %d warnings and a last word", got, maxUnknown)
	}
}
