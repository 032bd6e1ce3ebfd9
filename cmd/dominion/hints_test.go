package main

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

var (
	suggestedCommand = regexp.MustCompile("(?:: |; |run |use |with |<code>)(?:sudo )?dominion ([a-z][^\"`;,:()<\\\\\n]*)")
	joinedStrings    = regexp.MustCompile(`" ?\+\n\s*"`)
	commandWord      = regexp.MustCompile(`^[a-z][a-z-]*$`)
)

func TestSuggestedCommandsExistWithTheirFlags(t *testing.T) {
	root := newApp().Root()
	root.InitDefaultHelpCmd()
	for _, wrong := range []string{"jobs list", "job stop ID", "map build --add"} {
		if checkSuggestion(root, wrong) == nil {
			t.Errorf("checkSuggestion accepts %q", wrong)
		}
	}

	source, count := os.DirFS("../.."), 0
	err := fs.WalkDir(source, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && name != "." && (entry.Name()[0] == '.' || strings.Contains(entry.Name(), "test")) {
			return fs.SkipDir
		}
		isCode := slices.Contains([]string{".go", ".py", ".sh", ".js", ".html"}, path.Ext(name))
		if entry.IsDir() || !isCode || strings.HasSuffix(name, "_test.go") {
			return nil
		}

		text, err := fs.ReadFile(source, name)
		for _, command := range listSuggestions(string(text)) {
			count++
			if err := checkSuggestion(root, command); err != nil {
				t.Errorf("%s: dominion %s: %v", name, command, err)
			}
		}
		return err
	})
	if err != nil || count < 300 {
		t.Fatalf("found %d suggestions: %v", count, err)
	}
}

// listSuggestions returns the commands in a source file, without the program's name. Prose may follow each.
func listSuggestions(source string) (commands []string) {
	for line := range strings.Lines(joinedStrings.ReplaceAllString(source, "")) {
		if !strings.Contains(line, "dominion ") || strings.HasPrefix(strings.TrimSpace(line), "//") {
			continue
		}
		for _, match := range suggestedCommand.FindAllStringSubmatch(line, -1) {
			command, _, _ := strings.Cut(match[1], ". ")
			commands = append(commands, strings.TrimSuffix(command, "."))
		}
	}
	return commands
}

func checkSuggestion(root *cobra.Command, command string) error {
	command, _, _ = strings.Cut(command, " -- ")
	words := strings.Fields(command)
	if slices.Contains(root.ValidArgs, words[0]) { // An older program has its own grammar.
		return nil
	}
	c, rest, err := root.Find(words)
	if err != nil {
		return err
	}
	if c.HasSubCommands() && len(rest) > 0 && commandWord.MatchString(rest[0]) {
		if err := c.ValidateArgs(rest[:1]); err != nil {
			return err
		}
	}

	for _, word := range rest {
		name, isFlag := strings.CutPrefix(word, "--")
		name, _, _ = strings.Cut(name, "=")
		if isFlag && commandWord.MatchString(name) && name != "help" && c.Flag(name) == nil {
			return fmt.Errorf("%s has no flag --%s", c.CommandPath(), name)
		}
	}
	return nil
}
