package cli

import (
	"slices"
	"testing"

	"github.com/spf13/cobra"
)

func TestOrderBuildsNoOtherCommand(t *testing.T) {
	var built []string
	newBuilder := func(name string) func(*App) *cobra.Command {
		return func(*App) *cobra.Command {
			built = append(built, name)
			return &cobra.Command{Use: name}
		}
	}
	a := &App{Program: &Program{Parts: []Part{
		{Commands: func(a *App) []*cobra.Command { return []*cobra.Command{newBuilder("status")(a)} }},
		{Orders: map[string]func(*App) *cobra.Command{"call": newBuilder("call"), "run": newBuilder("run")}},
	}}}

	for word, want := range map[string][]string{"run": {"run"}, "status": {"call", "run", "status"}} {
		built = nil
		a.rootFor([]string{word})
		slices.Sort(built)
		if !slices.Equal(built, want) {
			t.Errorf("dominion %s builds %q; want %q", word, built, want)
		}
	}
}

func TestTraitsReachSubcommandsButNoLongerName(t *testing.T) {
	p := &Program{Parts: []Part{{Traits: map[string]Traits{"minion": {IsLinuxOnly: true}, "minion reset": {}}}}}
	for command, want := range map[string]bool{"minion": true, "minion reset": true, "minions": false} {
		if got := p.findTraits(command).IsLinuxOnly; got != want {
			t.Errorf("%s: IsLinuxOnly = %t; want %t", command, got, want)
		}
	}
}
