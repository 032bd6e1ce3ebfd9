package main

import (
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
)

// findOn returns a command as a system sees it.
func findOn(t *testing.T, goos, path string) *cobra.Command {
	t.Helper()
	a, words := cli.NewApp(program(), os.Stdin, os.Stdout, os.Stderr, os.Getenv), strings.Fields(path)
	root := a.Root()
	for _, n := range a.Program.Names() {
		if n.Name == words[0] {
			root = n.Root(a)
		}
	}
	a.Program.AdaptTo(goos, root)
	cmd, _, err := root.Find(words[1:])
	if err != nil || cmd.CommandPath() != path {
		t.Fatalf("there is no command %q: %v", path, err)
	}
	return cmd
}

func TestMacRefusesCommandsThatNeedLinux(t *testing.T) {
	for _, path := range []string{
		"dominion backup", "dominion boot build-initramfs", "dominion confd serve", "dominion config", "dominion demo",
		"dominion alert send", "dominion import", "dominion minion", "dominion minion reset", "dominion nodescript",
		"dominion overlord", "dominion perceus vnfs", "dominion provisiond", "dominion recover", "dominion reload",
		"dominion restore", "dominion setup", "dominion setup minion", "dominion store", "dominion vnfs",
		"certmaster-request", "func check", "funcd", "perceus vnfs",
	} {
		cmd := findOn(t, "darwin", path)
		if !strings.HasSuffix(cmd.Short, "(Linux only)") || strings.Contains(findOn(t, "linux", path).Short, "Linux only") {
			t.Fatalf("%s is not marked on macOS, or is marked on Linux", path)
		}
		if status, text := cli.Verdict(cmd.RunE(cmd, nil)); status != cli.ExitFailed || !strings.Contains(text, "needs Linux") {
			t.Errorf("%s on macOS: exit status %d, %q", path, status, text)
		}
	}
	for _, name := range []string{"login", "install", "run", "copy", "fetch", "machines", "node list", "confd query", "audit verify"} {
		if cmd := findOn(t, "darwin", "dominion "+name); strings.Contains(cmd.Short, "Linux only") {
			t.Errorf("dominion %s is refused on macOS", name)
		}
	}
	for _, cmd := range findOn(t, "darwin", "dominion").Commands() {
		if cmd.GroupID == cli.GroupDaemons && !strings.Contains(cmd.Short, "Linux only") {
			t.Errorf("%s lacks the trait IsLinuxOnly", cmd.CommandPath())
		}
	}
}

// The manual names one path for both systems. os.UserConfigDir would give ~/Library on macOS.
func TestMacKeepsContextsWhereLinuxDoes(t *testing.T) {
	t.Setenv("HOME", "/Users/alice")
	for xdg, want := range map[string]string{"": "/Users/alice/.config/dominion", "/x": "/x/dominion", "relative": ""} {
		t.Setenv("XDG_CONFIG_HOME", xdg)
		if got, err := client.ContextsDir(); got != want || (err != nil) != (want == "") {
			t.Errorf("ContextsDir() with XDG_CONFIG_HOME=%s = %q, %v; want %q", xdg, got, err, want)
		}
	}
}
