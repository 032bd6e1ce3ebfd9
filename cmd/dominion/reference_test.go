package main

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/testing/repotest/pagetest"
)

const referenceHead = `# Commands

Each page has the help of a command and its subcommands. The same text is in ` + "`dominion COMMAND --help`" + `, and in
the man pages. The help topics are [targets](targets.md), [rollouts](rollouts.md), [statuses](statuses.md),
[policy](policy.md) and [backups](backups.md).

`

// The manual has the help of every command and topic, as the program prints it.
func TestCommandPagesAreCurrent(t *testing.T) {
	pages := map[string]string{}
	index := referenceHead + pagetest.Header("command", "purpose")
	for _, top := range newApp().Root().Commands() {
		if top.Hidden {
			continue
		}
		var page strings.Builder
		for _, c := range visible(top) {
			path, level := strings.Fields(c.CommandPath())[1:], "##"
			if c == top {
				level = "#"
			}
			help, _, _ := strings.Cut(printedHelp(t, path...), "\nGlobal flags:")
			fmt.Fprintf(&page, "\n%s %s\n\n```text\n%s```\n", level, c.CommandPath(), help)
			index += pagetest.Row(linkTo(c, top), pagetest.Escape(c.Short))
		}
		pages[top.Name()+".md"] = page.String()[1:] + "\nSee also the [global flags](README.md#global-flags).\n"
	}
	for _, topic := range topics {
		pages[topic+".md"] = fmt.Sprintf("# dominion help %s\n\n```text\n%s```\n", topic, printedHelp(t, topic))
	}
	flags := strings.TrimPrefix(section(printedHelp(t, "--all"), "Global flags:"), "\n")
	pages["README.md"] = index + "\n## Global flags\n\nA command's help lists those that it uses.\n\n```text\n" + flags + "```\n"
	pagetest.CompareFolder(t, "../../docs/commands", pages)
}

func linkTo(c, top *cobra.Command) string {
	name, anchor := strings.TrimPrefix(c.CommandPath(), "dominion "), strings.ReplaceAll(c.CommandPath(), " ", "-")
	return fmt.Sprintf("[`%s`](%s.md#%s)", name, top.Name(), anchor)
}

// printedHelp returns the output of dominion help without a terminal or an environment.
func printedHelp(t *testing.T, words ...string) string {
	t.Helper()
	var out strings.Builder
	null, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	a := cli.NewApp(program(), null, null, null, func(string) string { return "" })
	a.Stdout.Reset(&out)
	root := a.Root()
	root.SetArgs(append([]string{"help"}, words...))
	if err := root.Execute(); err != nil || a.Flush() != nil {
		t.Fatalf("help %s: %v\n%s", words, err, &out)
	}
	return out.String()
}
