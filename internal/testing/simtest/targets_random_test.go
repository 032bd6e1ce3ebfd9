package simtest

import (
	"fmt"
	"math/rand/v2"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/night"
	"dominion/internal/text/nameset"
	"dominion/target"
)

// foldedName matches the machines of TestEveryCommandCoversATargetOrNamesTheRest in any output.
var foldedName = regexp.MustCompile(`\b(web|dbs)(\d\b|\[[\d,-]+\])`)

func findNames(t *testing.T, text string) (names nameset.Set) {
	for _, folded := range foldedName.FindAllString(text, -1) {
		some, err := target.Expand(folded)
		noError(t, err)
		names = names.With(some...)
	}
	return names
}

func TestEveryCommandCoversATargetOrNamesTheRest(t *testing.T) {
	for seed := range night.Or[uint64](2, 6) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			simulate(t, func(t *testing.T, top *site) {
				random := rand.New(rand.NewPCG(seed, 1))
				all := growRandomTree(top, random)
				for round := range 3 {
					pattern := []string{"web*", "dbs?", "???" + fmt.Sprint(random.IntN(9)), "*b*"}[random.IntN(4)]
					want := slices.DeleteFunc(slices.Clone(all), func(name string) bool {
						matches, _ := path.Match(pattern, name)
						return !matches
					})
					checkCommands(t, top, fmt.Sprint("try", round), pattern, nameset.Of(want...))
				}
			})
		})
	}
}

// growRandomTree enrols machines of both kinds at three levels, and builds the map at some point in between.
func growRandomTree(top *site, random *rand.Rand) (names []string) {
	top.start(0)
	east := top.sub("east")
	sites, built := []*site{top, east, east.sub("rack"), top.sub("west")}, random.IntN(9)
	for i := range 9 {
		if i == built {
			top.root.do("map build")
		}
		at, name := sites[random.IntN(len(sites))], fmt.Sprint([]string{"web", "dbs"}[random.IntN(2)], i)
		kind := []string{"", "", " --ephemeral 1h"}[random.IntN(3)]
		at.createPool(at.root, "--name "+name+kind).start(name)
		names = append(names, name)
	}
	top.bubble.Settle()
	return names
}

// checkCommands compares what each command covers, and what it names on standard error, with the matching machines.
func checkCommands(t *testing.T, top *site, id, pattern string, want nameset.Set) {
	for _, tt := range []struct {
		line, result string // The output of result, or else of line, has the covered machines.
		coversAll    bool
	}{
		{"call TARGET test.ping -o json", "", true},
		{"call TARGET test.ping -o json --delegate=false", "", false},
		{"run TARGET --dry-run -o json -- true", "", true},
		{"ssh-config TARGET", "", true},
		{"group set ID TARGET", "group show ID", true},
		{"group set live-ID TARGET --dynamic", "call @live-ID test.ping -o json", true},
		{"label set TARGET ID=yes", "machines --delegate --where has(labels.ID)", true},
		{"maintenance set TARGET --for 5s", "", true},
		{"machines remove TARGET --dry-run --overlord-hosts", "", false},
		{"policy check root TARGET test.ping", "", true},
		{"schedule set ID TARGET --every 300d -- true", "schedule show ID", true},
		{"ping --delegate TARGET", "", true},
		{"machines --delegate TARGET", "", true},
		{"inventory --delegate TARGET -o json", "", true},
	} {
		fill := strings.NewReplacer("TARGET", pattern, "ID", id).Replace
		c := top.root.try(fill(tt.line))
		result := c
		if tt.result != "" {
			top.bubble.Settle()
			result = top.root.try(fill(tt.result))
		}

		covered, named := findNames(t, result.out.String()), findNames(t, c.err.String()+result.err.String())
		if !covered.With(named.List()...).Equal(want) || tt.coversAll && !covered.Equal(want) {
			t.Errorf("it covers %q and names %q; want %q: %s\n%s", covered, named, want, c, result)
		}
	}
	top.bubble.Pass(5 * time.Second) // The maintenance expires.
}
