package partial

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/night"
	"dominion/target"
)

func parse(t *testing.T, text string) *target.Expr {
	t.Helper()
	var whole *target.Expr
	for part := range strings.SplitSeq(text, " -x ") {
		e, err := target.Parse(part)
		switch {
		case err != nil:
			t.Fatal(err)
		case whole == nil:
			whole = e
		default:
			whole = whole.Without(e)
		}
	}
	return whole
}

func TestDoubtIncludesNobodyAndClearsNobody(t *testing.T) {
	known := []string{"disputed", "member", "other", "unconfirmed", "unknown"}
	groups := map[string]Group{"g": {
		Members: []string{"member"}, Unknown: []string{"unknown"},
		Unconfirmed: []string{"unconfirmed"}, Disputed: []string{"disputed"},
	}}
	for _, tt := range []struct{ text, in, unknown string }{
		{"@g", "member", "unknown"},
		{"@G:m*", "member", ""},
		{"*!@g", "other", "unconfirmed,unknown"},
		{"* ! @g", "other", "unconfirmed,unknown"},
		{"* -x @g", "other", "unconfirmed,unknown"},
		{"* -x *!@g", "member", "unknown"},
		{"*&@g", "member", "unknown"},
		{"*!@g,unknown", "other,unknown", "unconfirmed"},
		{"@g!@g:u*", "member", "unknown"},
		{"o*!@g", "other", ""},
	} {
		got, err := Resolve(parse(t, tt.text), known, groups)
		if err != nil || got.In.String() != tt.in || got.Unknown.String() != tt.unknown {
			t.Errorf("Resolve(%s) = %s, unknown %s, %v; want %s, unknown %s", tt.text, got.In, got.Unknown, err, tt.in, tt.unknown)
		}
	}
}

func TestResultHoldsWhateverTheUnknownMembersAre(t *testing.T) {
	random := rand.New(rand.NewPCG(night.Seed(t), 0))
	names := []string{"a", "b", "c"}
	makeExpr := func() string {
		terms := []string{"*", "@a", "@b", "@c", "@a:m*", "n"}
		text := terms[random.IntN(len(terms))]
		for range random.IntN(4) {
			text += string(",&!"[random.IntN(3)]) + terms[random.IntN(len(terms))]
		}
		return text
	}

	for range 2000 {
		text := makeExpr()
		if random.IntN(2) == 0 {
			text += " -x " + makeExpr()
		}
		groups := make(map[string]Group)
		for _, name := range names {
			groups[name] = []Group{{}, {Members: []string{"m"}}, {Unknown: []string{"m"}}}[random.IntN(3)]
		}
		got, err := Resolve(parse(t, text), []string{"m"}, groups)
		if err != nil {
			t.Fatal(err)
		}

		for truth := range 1 << len(names) {
			members := func(name string) []string {
				if truth&(1<<slices.Index(names, name)) != 0 {
					return slices.Concat(groups[name].Members, groups[name].Unknown)
				}
				return groups[name].Members
			}
			want, _ := resolveWith(parse(t, text), []string{"m"}, members)
			if !got.Unknown.Has("m") && !got.In.Equal(want) {
				t.Fatalf("Resolve(%s) with %+v = %+v; but the truth may be %q", text, groups, got, want)
			}
		}
	}
}

func TestIntersectionIsUnknownOnlyIfNeitherResultIsOut(t *testing.T) {
	resolve := func(text string, g Group) Result {
		r, _ := Resolve(parse(t, text), []string{"a", "b", "c", "d"}, map[string]Group{"g": g})
		return r
	}
	first := resolve("@g", Group{Members: []string{"a", "b"}, Unknown: []string{"c", "d"}})
	second := resolve("@g", Group{Members: []string{"a", "c"}, Unknown: []string{"b"}})
	if got := first.Intersect(second); got.In.String() != "a" || got.Unknown.String() != "b,c" {
		t.Errorf("Intersect = %+v; want a, and b and c unknown", got)
	}
}
