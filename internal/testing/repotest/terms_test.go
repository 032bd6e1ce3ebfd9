package repotest

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"dominion/internal/testing/repotest/pagetest"
)

// droppedTerms are refused in the prose of the manual, because each had several meanings or a synonym.
var droppedTerms = []struct{ pattern, instead string }{
	{`folders?`, "directory"},
	{`silent`, "offline, or does not answer"},
	{`late work`, "overdue work"},
	{`witness(es|ed)?`, "keep checkpoints"},
	{`(a|the|each|every) stops?`, "the action, such as cancellation"},
	{`two lists take`, "lists of steps"},
	{`pinned names?|name is pinned|pinned (the|its) name`, "has labels, groups or a maintenance"},
	{`site's (own |func )?modules?`, "custom module"},
	{`perceus sites?`, "Perceus installation"},
	{`held nodes?|nodes? (is|are) (held|on hold)`, "boot=hold"},
	{`hold after a restore`, "restore hold"},
}

// notProse matches fenced blocks, commands, quoted code and the addresses of links. They repeat the program's words.
var notProse = regexp.MustCompile("(?ms)^```.*?^```$|^\n(    [^\n]*\n)+|`[^`]*`|\\]\\([^)]*\\)")

func findDroppedTerms(page string) (found []string) {
	prose := strings.ToLower(notProse.ReplaceAllString(page, "|"))
	for _, term := range droppedTerms {
		for _, word := range compileWords(term.pattern).FindAllString(prose, -1) {
			found = append(found, fmt.Sprintf("%q: write %s", word, term.instead))
		}
	}
	return found
}

func TestDroppedTermsAreFoundOnlyInProse(t *testing.T) {
	for page, want := range map[string]int{
		"A Folder of late\nwork.":                 2,
		"* An item\n    that is silent.":          1,
		"The state `silent`, and [it](#folders).": 0,
		"Type:\n\n    ls folder\n":                0,
		"```text\n\nsilent\n```\nA folder.":       1,
		"The rollout stops, and fails silently.":  0,
	} {
		if got := findDroppedTerms(page); len(got) != want {
			t.Errorf("findDroppedTerms(%q) = %q; want %d", page, got, want)
		}
	}
}

func TestManualUsesTheTermsOfTheGlossary(t *testing.T) {
	topPages := []string{top + "/README.md", top + "/CHANGELOG.md", top + "/CONTRIBUTING.md", top + "/examples/README.md"}
	for _, page := range append(pagetest.Written(t, top+"/docs"), topPages...) {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, finding := range findDroppedTerms(string(text)) {
			t.Errorf("%s: %s", page, finding)
		}
	}
}
