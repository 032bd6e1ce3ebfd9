package directory

import (
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"dominion/delegation"
	"dominion/internal/store/metatest"
	"dominion/internal/text/nameset"
)

// readSources reads places such as a/x. After # comes the age of an ephemeral machine, and after = a key. A place that
// ends in a slash is a sub-overlord, and a word in braces is the map's file.
func readSources(t *testing.T, words string) sources {
	src := sources{pools: map[string][]Machine{}}
	src.sites = make(map[string]Site)
	for word := range strings.FieldsSeq("a/ b/ " + words) {
		if word[0] == '{' {
			m, err := delegation.Parse([]byte(strings.ReplaceAll(word, ":", ": ")))
			if err != nil {
				t.Fatal(err)
			}
			src.File, src.builds = NewRoutes(m, nameset.Of()), 1
			continue
		}

		word, key, _ := strings.Cut(word, "=")
		word, age, isEphemeral := strings.Cut(word, "#")
		via, name := path.Split(strings.TrimSuffix(word, "/"))
		via = strings.TrimSuffix(via, "/")
		if isEphemeral {
			since, _ := strconv.ParseInt(age, 10, 64)
			src.pools[via] = append(src.pools[via], Machine{Name: name, Via: via, IsEphemeral: true, SinceMs: since})
			continue
		}

		site := src.sites[via]
		site.Machines, site.Keys = site.Machines.With(name), map[string]string{name: key}
		if strings.HasSuffix(word, "/") {
			site.Subs, src.sites[path.Clean(word)] = site.Subs.With(name), Site{}
		}
		src.sites[via] = site
	}
	src.own, src.subs = src.sites[""].Machines, src.sites[""].Subs
	return src
}

func newClaims(d *Directory, isPinned bool) Claims {
	return Claims{
		Directory: d, isPinned: func(string) bool { return isPinned }, isRetiredHere: func(string) bool { return false },
	}
}

func describeName(t *testing.T, d *Directory, name string) string {
	routes, err := d.Live()
	if err != nil {
		t.Fatal(err)
	}
	var words []string
	for _, way := range routes.Index.Ways(name) {
		words = append(words, way.String())
	}
	for word, is := range map[string]bool{
		"conflict": d.Conflicts.Has(name), "refused": d.ListRefused().Has(name), "departed": d.ListDeparted().Has(name),
		"retired": newClaims(d, false).IsRetired(name), "stripped": slices.Contains(d.listSucceeded(time.Time{}), name),
	} {
		if is {
			words = append(words, word)
		}
	}
	return strings.Join(nameset.Sort(words), " ")
}

func TestWhoGetsAName(t *testing.T) {
	for _, tt := range []struct{ name, history, plain, labelled string }{
		{"a new machine", "; a/x", "a/x", "a/x"},
		{"it leaves", "a/x;", "", "departed"},
		{"another takes its place", "a/x; ; a/x", "a/x", "a/x departed"},
		{"a build confirms that", "a/x; ; a/x; a/x {a:{x}}", "a/x", "a/x"},
		{"a build confirms no absence", "a/x; ; {a}", "", "departed"},
		{"a new key", "a/x=1; a/x=2", "a/x", "a/x"},
		{"a move within the branch", "a/x; a/r/ a/r/x", "a/r/x", "a/r/x"},
		{"a move to another branch", "a/x; b/x", "b/x", "departed refused"},
		{"a build follows the move", "a/x; b/x; b/x {b:{x}}", "b/x", "b/x"},
		{"a move with the key", "a/x; a/x=1 b/x=1; b/x", "b/x", "b/x"},
		{"a move with another key", "a/x; a/x=1 b/x=2; b/x", "b/x", "departed refused"},
		{"a move to this overlord", "a/x; a/x=1 x=1; x", "x", "x"},
		{"a move from this overlord", "x; x=1 b/x=1; b/x", "b/x", "b/x"},
		{"two sites", "a/x; a/x=1 b/x=2", "conflict", "a/x refused"},
		{"two sites at once", "a/x=1 b/x=2", "conflict", "conflict"},
		{"the intruder gives up", "a/x; a/x=1 b/x=2; a/x", "a/x", "a/x"},
		{"a second route", "a/x; a/x=1 b/x=1", "a/x b/x", "a/x"},
		{"a build while the holder's site is silent", "a/x; a/x=1 b/x=2 {b:{x}}", "conflict", "a/x refused"},
		{"an own machine comes second", "a/x; a/x=1 x=2", "conflict", "conflict"},
		{"an own name", "x; x b/x", "refused x", "refused x"},
		{"an own name as a hop", "x; x b/x/ b/x/y", "refused x", "refused x"},
		{"an own name as the hop of a pool", "x; x b/x/y#1", "x", "x"},
		{"ephemeral beside permanent", "a/x; a/x b/x#1", "a/x refused", "a/x refused"},
		{"a site calls it ephemeral", "a/x; a/x#1; a/x#2", "a/x", "departed refused"},
		{"a retirement", "a/x#1;", "", "retired"},
		{"a return", "a/x#1; ; a/x#1", "a/x", "a/x"},
		{"a successor", "a/x#1; a/x#2", "a/x", "refused retired stripped"},
		{"a permanent successor", "a/x#1; ; a/x", "a/x", "refused retired stripped"},
		{"no successor in another branch", "a/x#1; ; b/x#2", "b/x", "refused retired"},
		{"two pools", "a/x#1; a/x#1 b/x#2", "conflict", "a/x refused"},
	} {
		for isPinned, want := range map[bool]string{false: tt.plain, true: tt.labelled} {
			d := new(Directory)
			for words := range strings.SplitSeq(tt.history, ";") {
				d = newClaims(d, isPinned).buildNext(readSources(t, words), time.Now())
			}

			src := d.sources
			restarted := newClaims(&Directory{sources: src}, isPinned).buildNext(src, time.Now())
			if got, later := describeName(t, d, "x"), describeName(t, restarted, "x"); got != want || later != want {
				t.Errorf("%s, with labels %v: %q, and after a restart %q; want %q", tt.name, isPinned, got, later, want)
			}
		}
	}
}

func TestMetaValuesAreStoredAsReleased(t *testing.T) {
	metatest.CheckReleased(t, metaReports.At("a/x"), `{"name":"x","via":"a","after_ms":10000,"since_ms":5}`)
	metatest.CheckReleased(t, metaSites.At("a"), `{"via":"a","machines":"r,x[1,2]","subs":"r","keys":{"x1":"k"}}`)
	metatest.CheckReleased(t, metaHolders.At("x"),
		`{"name":"x","via":"a","ephemeral":true,"since_ms":5,"left":"2026-01-02T03:04:05Z"}`)
}
