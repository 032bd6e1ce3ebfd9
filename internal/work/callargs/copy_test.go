package callargs

import "testing"

func TestCopiesConflictIfTheirOrderMatters(t *testing.T) {
	site := PutIn{Path: "/srv/site", Manifest: "old"}
	for name, c := range map[string]struct {
		other PutIn
		want  bool
	}{
		"another version":          {PutIn{Path: "/srv/site", Manifest: "new"}, true},
		"a file inside":            {PutIn{Path: "/srv/site/index.html", Manifest: "new"}, true},
		"the same files inside":    {PutIn{Path: "/srv/site/en", Manifest: "old"}, true},
		"an unclean path":          {PutIn{Path: "/srv//site/.", Manifest: "new"}, true},
		"the same version":         {PutIn{Path: "/srv/site/", Manifest: "old"}, false},
		"a name that begins alike": {PutIn{Path: "/srv/site2", Manifest: "new"}, false},
		"a dry run":                {PutIn{Path: "/srv/site", Manifest: "new", DryRun: true}, false},
	} {
		if got, back := site.Conflicts(c.other), c.other.Conflicts(site); got != c.want || back != c.want {
			t.Errorf("%s: Conflicts = %t, and %t the other way; want %t", name, got, back, c.want)
		}
	}
}
