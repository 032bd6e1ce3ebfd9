package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"dominion/internal/cli/guess"
)

func TestEachGuessLeadsToACommandThatExists(t *testing.T) {
	command := regexp.MustCompile(`dominion [a-z][^;]*`)
	for _, advice := range guess.ListAdvice() {
		for _, line := range command.FindAllString(advice, -1) {
			if strings.HasPrefix(line, "dominion help") || strings.Contains(line, "MODULE.METHOD") {
				continue
			}
			values := strings.NewReplacer("PATH", "/path", "PACKAGE", "nginx", "NAME", "web", "URL", "http://web/")
			if err := parseExample(values.Replace(line)); err != nil {
				t.Errorf("%s: %v", line, err)
			}
		}
	}
}

func TestEveryNounTakesTheSameVerbs(t *testing.T) {
	const all = "list ls show get info add create new remove delete rm"
	root := newApp().Root()
	for noun, verbs := range map[string]string{
		"alert": all + " set", "label": all + " set", "module": all, "node": all + " set", "operator": all,
		"rule": all + " set", "schedule": all + " set", "token": all, "cluster instance": all + " set",
		"group": "list ls show get add create set remove delete", "vnfs": "list show remove delete",
		"audit": "list ls show get", "cert": "list ls show", "job": "list ls show get",
		"map": "list show", "policy": "list show", "roster": "list show",
	} {
		for verb := range strings.FieldsSeq(verbs) {
			if _, rest, err := root.Find(append(strings.Fields(noun), verb)); err != nil || len(rest) > 0 {
				t.Errorf("dominion %s does not take %s", noun, verb)
			}
		}
	}
}

func TestNoTwoCommandsShareAName(t *testing.T) {
	for _, parent := range visible(newApp().Root()) {
		var names []string
		for _, c := range parent.Commands() {
			names = append(append(names, c.Name()), c.Aliases...)
		}
		slices.Sort(names)
		if len(slices.Compact(slices.Clone(names))) != len(names) {
			t.Errorf("%s has a name twice: %s", parent.CommandPath(), names)
		}
	}
}
