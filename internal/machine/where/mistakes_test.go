package where

import (
	"fmt"
	"strings"
	"testing"

	"dominion/internal/modules/facts"
	"dominion/module"
)

// cutFix returns the condition that a message suggests.
func cutFix(message string) string {
	_, fix, _ := strings.Cut(strings.Replace(message, " did you mean: ", " use ", 1), " use ")
	return strings.ReplaceAll(fix, " and ", " && ")
}

func judgeOutput(t *testing.T, text, stdout string) (holds bool, lacks error) {
	t.Helper()
	c, err := NewFields([]module.Field{
		{Name: "result", Type: "object", Fields: []module.Field{{Name: "stdout", Type: "string"}}},
		{Name: "name", Type: "string"},
	}).Compile(text)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	holds, _, lacks, _ = c.Judge(t.Context(), fmt.Appendf(nil, `{"name": "10", "result": {"stdout": %q}}`, stdout))
	return holds, lacks
}

func findOutputMistakes(text string) []string {
	return append(FindForgottenNewlines(text, func(string) bool { return true }), FindTextOrderings(text)...)
}

func TestAdviceAboutOutputCorrectsTheResult(t *testing.T) {
	for _, text := range []string{
		`OUT == "10"`, `"10" != OUT`, `OUT in ["9", "10"]`, `OUT in {"10": 1}`, `OUT.endsWith("0")`, `OUT == name`,
		`OUT.matches("^(9|10)$")`, `matches(OUT, "^a|[0-9]+\\z")`, `OUT.lowerAscii() == "10"`, `"10" in OUT.split(",")`,
		`int(OUT) == 10`, `double(OUT) == 10.0`, `OUT > "9"`, `"9 10".contains(OUT)`,
	} {
		text = strings.ReplaceAll(text, "OUT", "result.stdout")
		mistakes := findOutputMistakes(text)
		if len(mistakes) != 1 {
			t.Errorf("%s has the mistakes %q; want one", text, mistakes)
			continue
		}

		fixed := cutFix(mistakes[0])
		if _, rest, isConversion := strings.Cut(text, "stdout) =="); isConversion {
			fixed += " ==" + rest
		}
		before, _ := judgeOutput(t, text, "10\n")
		after, lacks := judgeOutput(t, fixed, "10\n")
		if after == before || lacks != nil || findOutputMistakes(fixed) != nil {
			t.Errorf("%s does not correct %s: %v", fixed, text, lacks)
		}
	}
}

func TestCorrectUseOfOutputIsNoMistake(t *testing.T) {
	for _, text := range []string{
		`OUT == "10\n"`, `OUT != ""`, `OUT in ["10", "10\n"]`, `OUT.startsWith("1")`, `OUT.contains("0")`, `OUT == OUT`,
		`OUT.matches("(?m)^10$")`, `OUT.matches("^10\\s*$")`, `OUT.matches("0(\\n|$)")`, `!OUT.matches("^$")`,
		`OUT.matches("[$0]")`, `"10" in OUT.split("\n")`, `OUT.replace("\n", "") == "10"`, `OUT.substring(0, 1) == "1"`,
	} {
		text = strings.ReplaceAll(text, "OUT", "result.stdout")
		if holds, lacks := judgeOutput(t, text, "10\n"); !holds || findOutputMistakes(text) != nil {
			t.Errorf("%s = %t, %v, with the mistakes %q", text, holds, lacks, findOutputMistakes(text))
		}
	}
}

func TestStringFunctionsAreBounded(t *testing.T) {
	for text, want := range map[string]string{
		`OUT.trim().lowerAscii().endsWith("a")`: "<nil>",

		`["a", "b"].join() + ["c", "d"].join("-") == "abc-d" && "aba".lastIndexOf("a") == "aba".indexOf("a", 1)`: "<nil>",

		`OUT.replace("", OUT) == ""`:                      "too long for replace()",
		`OUT.substring(0, 999).split("").join(OUT) == ""`: "too long for join()",
		`OUT.indexOf(OUT) == 0`:                           "limit of 100000 steps",
		`[1, 2, 3, 4].all(i, OUT.trim() != "")`:           "limit of 100000 steps",
	} {
		holds, lacks := judgeOutput(t, strings.ReplaceAll(text, "OUT", "result.stdout"), strings.Repeat("a", 384<<10))
		if holds != (lacks == nil) || !strings.Contains(fmt.Sprint(lacks), want) {
			t.Errorf("%s = %t, %v; want %s", text, holds, lacks, want)
		}
	}
}

func TestEachFunctionThatARosterLacksIsListed(t *testing.T) {
	today, _, _ := NewCalls(nil).language.openEnv()
	ofRoster, _, _ := NewRosterCalls().language.openEnv()
	for name := range today.Functions() {
		if name[0] != '@' && ofRoster.HasFunction(name) != (findNonRosterFunction(name+"()") == "") {
			t.Errorf("nonRosterFunctions is wrong about %s", name)
		}
	}
}

// adviseOnSample returns the result of a --where for one machine, with its likely mistakes or its error.
func adviseOnSample(t *testing.T, text string) (matches bool, mistakes []string) {
	t.Helper()
	m := Machine{
		Name: "web1", Labels: map[string]string{"rack": "10", "load": "10.5", "since": "2027-01-05"},
		Facts: []byte(`{"version": "9.10", "kernel": "6.10.0-1-amd64",
			"site": {"bays": "12", "raid": "true", "tags": "[\"a\"]", "shop": {"n": 7}}}`),
		Packages: &Packages{
			Versions:     "libssl3\t3.0.9-1\nsamba\t4.1+dfsg-1\nvim\t2:9.0-1\nxz\t5.4-1+b1\n",
			Sources:      "openssl\t3.0.9-1\nsamba\t4.1+dfsg-1\nvim\t2:9.0-1\nxz\t5.4-1\n",
			KnowsSources: true,
		},
	}
	e, err := New(facts.Schema()).Compile(text)
	if err != nil {
		return false, []string{err.Error()}
	}

	matches, lacks, _ := e.Judge(t.Context(), m)
	doubts := make(Doubts)
	for _, doubt := range e.FindDoubts(t.Context(), m, matches, lacks) {
		doubts.Add(doubt, m.Name)
	}
	return matches, append(FindTextOrderings(text), e.Advise(doubts, nil).Mistakes...)
}

func TestAdviceAboutWhereFindsTheMissedMachine(t *testing.T) {
	for _, text := range []string{
		`labels.rack > "9"`, `"9" <= labels["rack"]`, `labels.load > "9.5"`, `labels.rack == 10`, `9 < labels.rack`,
		`labels.rack in [9, 10]`, `facts.version > "9.4"`, `facts.version < "10"`, `facts.kernel >= "6.9.0"`,
		`facts.site.bays > "8"`, `facts.site.bays > 8`, `facts.site.bays == 12`, `facts.site["bays"] in [12]`,
		`facts.site.raid == true`, `facts.site.raid && true`, `facts.site.shop.n == "7"`,
		`pkg("openssl") < version("3.0.15-1")`, `"3.0" < pkg("openssl") && pkg("openssl") <= "3.0.9"`,
		`pkg("vim") < "9.1"`, `source("vim") in ["8.2", "9.0"]`, `pkg("samba") == "4.1"`,
	} {
		matches, mistakes := adviseOnSample(t, text)
		if matches || len(mistakes) != 1 {
			t.Errorf("%s = %t, with the mistakes %q; want false, and one", text, matches, mistakes)
			continue
		}
		if matches, left := adviseOnSample(t, cutFix(mistakes[0])); !matches || left != nil {
			t.Errorf("after %q the result is %t, with the mistakes %q", mistakes[0], matches, left)
		}
	}
}

func TestCorrectWhereIsNoMistake(t *testing.T) {
	for _, text := range []string{
		`labels.rack == "10"`, `labels.since > "2026-12-01"`, `labels.rack > "09"`, `facts.site.shop.n > 3`,
		`facts.site.bays == 12 || facts.site.bays == "12"`, `has(facts.site.bays)`, `facts.site.missing == 1`,
		`pkg("openssl")`, `pkg("openssl") && pkg("openssl") < "3.1"`, `pkg("openssl") < "3.1" || pkg("libssl3") < "3.1"`,
		`pkg("xz") < "5.4-1+b1"`, `pkg("samba") < "4.2"`, `name == "db1" && pkg("vim") < "9.1"`,
	} {
		if _, mistakes := adviseOnSample(t, text); mistakes != nil {
			t.Errorf("%s has the mistakes %q", text, mistakes)
		}
	}
}

func TestMachineWithoutTheEpochGetsOnlyANote(t *testing.T) {
	e, _ := New(facts.Schema()).Compile(`pkg("a") < "1:2"`)
	doubts := make(Doubts)
	for _, doubt := range e.FindDoubts(t.Context(), Machine{Packages: &Packages{Versions: "a\t3-1\n"}}, true, nil) {
		doubts.Add(doubt, "web1")
	}
	if got := e.Advise(doubts, nil); got.Mistakes != nil || !strings.Contains(fmt.Sprint(got), "no epoch on web1") {
		t.Errorf("the advice is %q", got)
	}
}

func TestUnknownSourcesDecideNothing(t *testing.T) {
	e, _ := New(facts.Schema()).Compile(`!source("a")`)
	if matches, lacks, _ := e.Judge(t.Context(), Machine{Packages: new(Packages)}); matches || lacks == nil {
		t.Errorf("Judge = %t, %v; want a lack", matches, lacks)
	}
}

func TestOwnFactThatIsOneTextIsNamed(t *testing.T) {
	for _, text := range []string{
		`"a" in facts.site.tags`, `facts.site.tags[0] == "a"`, `facts.site.tags.exists(t, t == "a")`,
		`facts.site.tags.general.role == "a"`, `has(facts.site.tags.general)`,
	} {
		for _, form := range []string{text, ExtractFactTests(text)} {
			_, got := adviseOnSample(t, form)
			if !strings.Contains(fmt.Sprint(got), "facts.site.tags is a plain string on web1") {
				t.Errorf("%s has the mistakes %q", form, got)
			}
		}
	}
}

func FuzzAdviceQuotesNoForeignText(f *testing.F) {
	const condition = `pkg("a") < "1" || facts.site.b == 1`
	f.Add(condition, doubtEpoch, "a", "1`id`")
	f.Add(condition, doubtSuffix, "a", "`id`+dfsg")
	f.Add(condition, doubtText, "facts.site.b == 1", "9")
	f.Add(`has() || result.stdout.split().matches() || pkg("a") in []`, doubtSource, "`id`", "")
	f.Fuzz(func(t *testing.T, text, kind, subject, detail string) {
		findOutputMistakes(ExtractFactTests(text))
		findOutputMistakes(text)
		e, err := New(facts.Schema()).Compile(text)
		if err != nil || strings.ContainsAny(text, "`\\") {
			return
		}
		if got := e.Advise(Doubts{{kind, subject, detail}: {"web1"}}, nil); strings.Contains(fmt.Sprint(got), "`") {
			t.Errorf("the advice is %q", got)
		}
	})
}
