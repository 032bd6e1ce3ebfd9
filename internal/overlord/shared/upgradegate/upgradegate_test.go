package upgradegate_test

import (
	"strings"
	"testing"
	"time"

	"dominion/internal/overlord/shared/upgradegate"
)

type machines = []upgradegate.Machine

func TestOrdinaryFleetsPassInSilence(t *testing.T) {
	site := upgradegate.Machine{Name: "dc2", Version: "0.7.0", IsSite: true}
	for name, fleet := range map[string]upgradegate.Fleet{
		"empty":                {},
		"flat":                 {Machines: machines{{Name: "web1", Version: "0.7.0"}, {Name: "web2", Version: "0.7.1"}}},
		"a build of 0.7.0":     {Machines: machines{{Name: "web1", Version: "0.6.0+300.g9862f20"}}},
		"never connected":      {Machines: machines{{Name: "web1"}}},
		"a tree":               {Machines: machines{site}},
		"a pool with machines": {Machines: machines{{Name: "ci1", Version: "0.7.0", Pool: "ci"}}},
	} {
		if refusal, warnings := upgradegate.Judge(fleet); refusal != nil || len(warnings) > 0 {
			t.Errorf("%s: Judge = %v, %q; want nothing", name, refusal, warnings)
		}
	}
}

func TestRefusalNamesEachMachineThatWouldBeLockedOut(t *testing.T) {
	day := time.Date(2026, 3, 4, 5, 0, 0, 0, time.UTC)
	refusal, _ := upgradegate.Judge(upgradegate.Fleet{Machines: machines{
		{Name: "web2", Version: "0.3.0"},
		{Name: "web1", Version: "0.3.0"},
		{Name: "web3", Version: "0.3.0", LastSeen: day},
		{Name: "web4", Version: "0.7.0"},
		{Name: "n1", Version: "77fadbc", LastSeen: day, IsDiskless: true},
		{Name: "ci1", Version: "0.6.0", Pool: "ci"},
		{Name: "dc2", Version: "0.4.0\x1b[2J\nfake", IsSite: true},
	}})
	if refusal == nil {
		t.Fatal("the upgrade passes")
	}

	text := refusal.Error()
	for _, want := range []string{
		"\n  web[1,2] (0.3.0, online when", "\n  web3 (0.3.0, last seen 2026-03-04)\n", "\n  n1 (77fadbc, diskless node, ",
		"\n  ci1 (0.6.0, pool ci, ", "\n  dc2 (0.4.0", "dominion upgrade '*'", "dominion store upgrade --yes",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the refusal lacks %q:\n%s", want, text)
		}
	}
	for _, unwanted := range []string{"web4", "skips", "\x1b", "\nfake"} {
		if strings.Contains(text, unwanted) {
			t.Errorf("the refusal has %q:\n%s", unwanted, text)
		}
	}
}

func TestSkippingTheOldestReleaseIsRefused(t *testing.T) {
	refusal, _ := upgradegate.Judge(upgradegate.Fleet{
		SkipsOldest: true, Machines: machines{{Name: "web1", Version: "0.7.0"}},
	})
	if refusal == nil {
		t.Fatal("the upgrade passes")
	}

	text := refusal.Error()
	for _, want := range []string{"the overlord last ran", "Orders", "alerts", "key read", "Run release 0.7.0"} {
		if !strings.Contains(text, want) {
			t.Errorf("the refusal lacks %q:\n%s", want, text)
		}
	}
	if strings.Contains(text, "web1") || strings.Contains(text, "dominion upgrade") {
		t.Errorf("the refusal speaks of agents:\n%s", text)
	}
}

func TestUnknownReleasesAreNamedButPass(t *testing.T) {
	refusal, warnings := upgradegate.Judge(upgradegate.Fleet{
		Machines: machines{{Name: "web1", Version: "devel"}}, EmptyPools: []string{"ci"},
	})
	if refusal != nil || len(warnings) != 2 {
		t.Fatalf("Judge = %v, %q; want two warnings", refusal, warnings)
	}
	if !strings.Contains(warnings[0], "web1 (devel") || !strings.Contains(warnings[1], "the pool ci") {
		t.Errorf("the warnings are %q", warnings)
	}
}
