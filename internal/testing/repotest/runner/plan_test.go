package main

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

const top = "../../../.."

func TestTierFollowsFromTagsAndFirstLine(t *testing.T) {
	for _, tt := range []struct {
		constraint, body string
		want             tier
	}{
		{"linux", "", unitTier},
		{"system", "", systemTier},
		{"system || soak", "", systemTier},
		{"system", "\tt.Parallel()\n\tnight.Only(t)\n", nightTier},
		{"system", "\tcheck(t)\n\tnight.Only(t)\n", systemTier},
		{"system && night", "", nightTier},
		{"system && bench", "", benchTier},
		{"sytsem", "", ""},
	} {
		source := "//go:build " + tt.constraint + "\n\npackage p\n\nfunc TestX(t *testing.T) {\n" + tt.body + "}\n"
		got, err := findTests(fstest.MapFS{"p/x_test.go": {Data: []byte(source)}})
		if (err != nil) != (tt.want == "") || err == nil && !slices.Equal(got, []test{{"p/x_test.go", "TestX", tt.want}}) {
			t.Errorf("findTests = %#v, %v; want the tier %q for\n%s", got, err, tt.want, source)
		}
	}
}

// countRuns returns how often some make targets run each test.
func countRuns(t *testing.T, tests []test, targets ...string) map[test]int {
	runs := map[test]int{}
	for _, target := range targets {
		jobs := planJobs(target, tests)
		if len(jobs) == 0 {
			t.Errorf("%s has no test", target)
		}
		for _, j := range jobs {
			for _, x := range j.tests {
				runs[x]++
			}
		}
	}
	return runs
}

func TestMakeFindsEveryTaggedTest(t *testing.T) {
	tests, err := findTests(os.DirFS(top))
	if err != nil {
		t.Fatal(err)
	}
	makefile, err := os.ReadFile(top + "/Makefile")
	if err != nil {
		t.Fatal(err)
	}
	var parts []string
	definition := regexp.MustCompile(`(?m)^NIGHT_TESTS = (.*\\\n)*.*`).FindString(string(makefile))
	for part := range strings.FieldsSeq(definition) {
		if part[0] >= 'a' {
			parts = append(parts, "night-"+part)
		}
	}

	byDay, atNight := countRuns(t, tests, "test-system"), countRuns(t, tests, parts...)
	for _, x := range tests {
		wantAtNight := 1
		if usesPartner(x.String()) {
			wantAtNight = 2
		}
		switch {
		case x.tier == soakTier && !strings.HasPrefix(x.name, "TestSoak"):
			t.Errorf("make soak does not run %s; begin its name with TestSoak", x)
		case x.tier == soakTier, x.tier == benchTier:
		case atNight[x] != wantAtNight:
			t.Errorf("make night runs %s %d times", x, atNight[x])
		case x.tier == systemTier && byDay[x] != 1:
			t.Errorf("make test-system runs %s %d times", x, byDay[x])
		}
	}

	for _, expression := range partnerTests {
		matches := matchAny(expression)
		if !slices.ContainsFunc(tests, func(x test) bool { return matches(x.String()) }) {
			t.Errorf("%s finds no test for %q", partnersTarget, expression)
		}
	}

	for _, dir := range concurrentPackages {
		isRaced := func(x test) bool { return x.dir() == dir && x.tier == unitTier }
		if !slices.ContainsFunc(slices.Collect(maps.Keys(byDay)), isRaced) {
			t.Errorf("the race detector runs no test of %s", dir)
		}
	}
}

func TestPackagesOfOneNameAreBuiltApart(t *testing.T) {
	a, b, c, raced := binary{"a/x", false}, binary{"b/x", false}, binary{"c", false}, binary{"d", true}
	got := groupBuilds([]job{{binary: a}, {binary: a}, {binary: b}, {binary: raced}, {binary: c}})
	if want := [][]binary{{a, c}, {b}, {raced}}; !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("groupBuilds = %v; want %v", got, want)
	}
}
