package where

import (
	"strings"
	"testing"
	"time"

	"dominion/internal/machine/inventory"
	"dominion/internal/modules/facts"
)

func TestAnyInstalledVersionSatisfiesAComparison(t *testing.T) {
	have := &Packages{Versions: "kernel\t5.14-1 6.1-1\nopenssl\t1:3.0.9-1\nsnap\t1.0^git\n", Scheme: inventory.RPM}
	for text, want := range map[string]bool{
		`pkg("openssl") < version("1:3.0.15-1")`:                       true,
		`pkg("openssl") < version("3.0.15-1")`:                         false,
		`version("1:3.0.15") > pkg("openssl")`:                         true,
		`pkg("openssl") == "1:3.0.09-1"`:                               true,
		`pkg("kernel") < version("6") && pkg("kernel") > version("6")`: true,
		`pkg("snap") < version("1.0a")`:                                true,
		`pkg("telnet") < version("9") || pkg("telnet") != "9"`:         false,
		`pkg("kernel") && !pkg("telnet") && pkg("telnet") == false`:    true,
		`pkg("kernel") && version(name) < version("web10")`:            true,
	} {
		e, err := New(facts.Schema()).Compile(text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		if got, lacks, _ := e.Judge(t.Context(), Machine{Name: "web9", Packages: have}); got != want || lacks != nil {
			t.Errorf("%s = %v, %v; want %v", text, got, lacks, want)
		}
		if got, lacks, _ := e.Judge(t.Context(), Machine{Name: "web9"}); got || lacks == nil || !e.TrustsMachine() {
			t.Errorf("%s is decided for a machine without an inventory", text)
		}
	}
}

func TestConditionAboutAnUnfinishedPackageIsUnknown(t *testing.T) {
	m := Machine{Name: "web9", Packages: &Packages{
		Versions: "bar\t2(unfinished)\nfoo\t1\n", Sources: "all\t2 2(unfinished)\n", KnowsSources: true,
	}}
	for text, isUnknown := range map[string]bool{
		`pkg("bar") < version("2")`:     true,
		`pkg("bar") >= version("2")`:    true,
		`!pkg("bar")`:                   true,
		`source("all") >= version("2")`: true,
		`pkg("foo") < version("2")`:     false,
		`pkg("bar") || pkg("foo")`:      false,
	} {
		e, err := New(facts.Schema()).Compile(text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		if matches, lacks, _ := e.Judge(t.Context(), m); matches == isUnknown || (lacks != nil) != isUnknown {
			t.Errorf("%s = %v, %v; want unknown = %v", text, matches, lacks, isUnknown)
		}
	}
}

func TestMistakesWithPackagesAreExplained(t *testing.T) {
	for text, want := range map[string]string{
		`pkg("openssl*")`:               "one whole name",
		`pkg("a") < version("v1.5")`:    "begins with a digit",
		`pkg(name)`:                     "must be in quotes",
		`pkg("a") < 3.0`:                "version in quotes",
		`pkg("a") < pkg("b")`:           "version in quotes",
		`pkg("a").startsWith("3")`:      `pkg("openssl") <`,
		`facts.kernel < version("6")`:   "on both sides",
		AsOf(`name == "a"`, time.Now()): "only to pkg()",
	} {
		if _, err := New(facts.Schema()).Compile(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want %q", text, err, want)
		}
	}
	e, _ := New(facts.Schema()).Compile(`pkg("a") < "2" || pkg("b") < "1:2" || pkg("c") || pkg("d") < "2"`)
	hints := e.HintAtPackages(SeenPackages{"a": true, "b": true, "d": false})
	if len(hints) != 2 || !strings.Contains(hints[0], "epoch that a has") || !strings.Contains(hints[1], "package c") {
		t.Errorf("the hints are %q", hints)
	}
}
