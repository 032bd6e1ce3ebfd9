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
			src.File = NewRoutes(m, nameset.Of())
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
		site.Via = via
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

// replay builds a directory for each part of a history. A part such as !a confirms x at the site a.
func replay(t *testing.T, history string, isPinned bool) *Directory {
	d := new(Directory)
	for words := range strings.SplitSeq(history, ";") {
		site, isConfirmation := strings.CutPrefix(words, " !")
		if !isConfirmation {
			src := readSources(t, words)
			src.holders = d.holders
			d = newClaims(d, isPinned).buildNext(src, time.Now())
			continue
		}

		m, err := newClaims(d, isPinned).FindConfirmable("x", site)
		if err != nil {
			t.Fatal(err)
		}
		d = d.withHolder(m)
		d = newClaims(d, isPinned).buildNext(d.sources, time.Now())
	}
	return d
}

func TestWhoGetsAName(t *testing.T) {
	for _, tt := range []struct{ name, history, plain, labelled string }{
		{"a new machine", "; a/x", "a/x", "a/x"},
		{"it leaves", "a/x;", "", "departed"},
		{"another takes its place", "a/x; ; a/x", "a/x", "a/x departed"},
		{"a build does not confirm that", "a/x; ; a/x; a/x {a:{x}}", "a/x", "a/x departed"},
		{"an operator confirms that", "a/x; ; a/x; !a", "a/x", "a/x"},
		{"the file invents no machine", "; {a:{x}}", "", ""},
		{"a new key", "a/x=1; a/x=2", "a/x", "a/x"},
		{"a move within the branch", "a/x; a/r/ a/r/x", "a/r/x", "a/r/x"},
		{"a move to another branch", "a/x; b/x", "b/x", "departed refused"},
		{"a build does not follow the move", "a/x; b/x; b/x {b:{x}}", "b/x", "departed refused"},
		{"an operator confirms the move", "a/x; b/x; !b; b/x", "b/x", "b/x"},
		{"the confirmed machine leaves", "a/x; b/x; !b; a/x", "a/x", "departed refused"},
		{"a move with the key", "a/x; a/x=1 b/x=1; b/x", "b/x", "b/x"},
		{"a move with another key", "a/x; a/x=1 b/x=2; b/x", "b/x", "departed refused"},
		{"a move to this overlord", "a/x; a/x=1 x=1; x", "x", "x"},
		{"a move from this overlord", "x; x=1 b/x=1; b/x", "b/x", "b/x"},
		{"two sites", "a/x; a/x=1 b/x=2", "conflict", "a/x refused"},
		{"two sites at once", "a/x=1 b/x=2", "conflict", "conflict"},
		{"an operator keeps the first", "a/x; a/x=1 b/x=2; !a; a/x=1 b/x=2", "a/x refused", "a/x refused"},
		{"an operator takes the second", "a/x; a/x=1 b/x=2; !b; a/x=1 b/x=2", "b/x refused", "b/x refused"},
		{"the chosen one leaves", "a/x=1 b/x=2; !b; a/x", "a/x", "departed refused"},
		{"the intruder gives up", "a/x; a/x=1 b/x=2; a/x", "a/x", "a/x"},
		{"a second route", "a/x; a/x=1 b/x=1", "a/x b/x", "a/x"},
		{"a confirmed second route", "a/x; a/x=1 b/x=1; !b; a/x=1 b/x=1", "a/x b/x", "a/x b/x"},
		{"a second route to an own machine", "x; x=1 b/x=1 {x,b:{x}}", "x", "x"},
		{"an operator confirms that route", "x; x=1 b/x=1; !b; x=1 b/x=1", "b/x x", "b/x x"},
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
			d := replay(t, tt.history, isPinned)
			src := d.sources
			restarted := newClaims(&Directory{sources: src}, isPinned).buildNext(src, time.Now())
			if got, later := describeName(t, d, "x"), describeName(t, restarted, "x"); got != want || later != want {
				t.Errorf("%s, with labels %v: %q, and after a restart %q; want %q", tt.name, isPinned, got, later, want)
			}
		}
	}
}

func TestConfirmationIsRefusedIfItCannotHelp(t *testing.T) {
	for history, want := range map[string]string{
		"a/x":                "no site named b has reported",
		"a/x; a/x b/x#1":     "it is ephemeral",
		"a/x#1; ; b/x":       "dominion machines remove x",
		"x; x=1 b/x=2":       "a machine of this overlord has that name",
		"b/x=1 b/r/ b/r/x=2": "another machine below b",
	} {
		_, err := newClaims(replay(t, history, true), true).FindConfirmable("x", "b")
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("after %q: %v; want %q", history, err, want)
		}
	}
}

func TestMapThatLeadsToARefusedMachineIsNoticed(t *testing.T) {
	for history, want := range map[string]bool{
		"a/x; b/x {b:{x}}":               true,
		"a/x; b/x {b:{x}}; !b":           false,
		"a/x; a/x=1 b/x=2 {a:{x}}":       false,
		"a/x; a/x=1 b/x=1 {a:{x},b:{x}}": false,
	} {
		d := replay(t, history, true)
		if got := d.ListMisrouted(d.File.Index).Has("x"); got != want {
			t.Errorf("after %q, x is misrouted: %t; want %t", history, got, want)
		}
	}
}

func TestOwnersByTheFileAreImported(t *testing.T) {
	for _, tt := range []struct {
		name, history, want string
		isPinned            bool
	}{
		{name: "a move", history: "a/x; b/x {b:{x}}", isPinned: true, want: "b/x departed"},
		{name: "a move that no build has seen", history: "a/x; b/x {a:{x}}", isPinned: true, want: "departed refused"},
		{name: "an intruder", history: "a/x; a/x=1 b/x=2 {b:{x}}", isPinned: true, want: "a/x refused"},
		{name: "a second route", history: "a/x; a/x=1 b/x=1 {a:{x},b:{x}}", isPinned: true, want: "a/x b/x"},
		{name: "a second route to an own machine", history: "x; x=1 b/x=1 {x,b:{x}}", want: "b/x x"},
		{name: "a conflict", history: "a/x; a/x=1 b/x=2 {a:{x}}", want: "a/x refused"},
		{name: "a conflict that the file lacks", history: "a/x=1 b/x=2 {a}", want: "conflict"},
		{name: "a conflict that the file has", history: "a/x=1 b/x=2 {a:{x},b:{x}}", want: "conflict"},
	} {
		d := replay(t, tt.history, tt.isPinned)
		src := d.sources
		src.holders = d.importHolders()
		src.File = nil
		d = newClaims(&Directory{sources: src}, tt.isPinned).buildNext(src, time.Now())
		if got := describeName(t, d, "x"); got != tt.want {
			t.Errorf("%s: %q; want %q", tt.name, got, tt.want)
		}
	}
}

func TestMetaValuesAreStoredAsReleased(t *testing.T) {
	metatest.CheckReleased(t, metaReports.At("a/x"), `{"name":"x","via":"a","after_ms":10000,"since_ms":5}`)
	metatest.CheckReleased(t, metaSites.At("a"), `{"via":"a","machines":"r,x[1,2]","subs":"r","keys":{"x1":"k"}}`)
	metatest.CheckReleased(t, metaHolders.At("x"),
		`{"name":"x","via":"a","ephemeral":true,"since_ms":5,"left":"2026-01-02T03:04:05Z"}`)
}
