package cli

import (
	"context"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"dominion/internal/sys/tuning"
)

// Program lists the commands and program names that other packages add to this one.
type Program struct {
	Version string
	Parts   []Part

	// Root goes before the default paths that commands read, such as /etc/dominion/overlord.yaml. Tests set it, so that
	// they use none of the host's.
	Root string
}

// Part is what one package adds to the program. Each field may be empty.
type Part struct {
	// Commands builds commands of dominion. See [InGroup].
	Commands func(*App) []*cobra.Command
	// Orders has further commands by name: those that scripts run in loops. They are in [GroupOrders]. When one of
	// them runs, no other command is built, and garbage is collected rarely.
	Orders map[string]func(*App) *cobra.Command
	// Names lists the older programs that the package replaces.
	Names []Name
	// Traits describes the commands that are unusual. A key is the beginning of a command line, without "dominion".
	Traits map[string]Traits
}

// build returns all commands of the part.
func (p Part) build(a *App) (cmds []*cobra.Command) {
	if p.Commands != nil {
		cmds = p.Commands(a)
	}
	for _, build := range p.Orders {
		cmds = append(cmds, InGroup(GroupOrders, build(a))...)
	}
	return cmds
}

// findOrder returns the entry of [Part.Orders] that the first word names, or nil.
func (p *Program) findOrder(words []string) func(*App) *cobra.Command {
	if len(words) == 0 {
		return nil
	}
	for _, part := range p.Parts {
		if build := part.Orders[words[0]]; build != nil {
			return build
		}
	}
	return nil
}

// Names returns the older programs of all parts. Under any other name, the program runs as dominion.
func (p *Program) Names() (names []Name) {
	for _, part := range p.Parts {
		names = append(names, part.Names...)
	}
	return names
}

// Name is an older program that this one replaces when it is called by that name.
type Name struct {
	Name string
	// Root builds its command line. If it is nil, Main runs the program.
	Root func(*App) *cobra.Command
	// Main runs a program that has its own options and exit statuses.
	Main func(ctx context.Context, name string, words []string) int
	// Words reorders the arguments for cobra. It may be nil.
	Words func(root *cobra.Command, words []string) []string
	// Inner marks a program that no administrator calls, so dominion links leaves it out.
	Inner bool
	// RunsInLoops marks a program that scripts call for each order. It collects garbage as rarely as [Part.Orders].
	RunsInLoops bool
}

// named returns the entry of a name, or the zero value.
func (p *Program) named(name string) Name {
	for _, n := range p.Names() {
		if n.Name == name {
			return n
		}
	}
	return Name{}
}

// Run runs the program under one of its names and returns the exit status.
func (p *Program) Run(ctx context.Context, name string, words []string) int {
	if n := p.named(name); n.Main != nil {
		return n.Main(ctx, name, words)
	}
	// An order to one machine would spend a sixth of its CPU on its only collection. An agent must stay small instead.
	if p.findOrder(words) != nil || p.named(name).RunsInLoops {
		var tuner sync.WaitGroup
		defer tuner.Wait()
		tuned, stop := context.WithCancel(ctx)
		defer stop()
		tuner.Go(func() { tuning.RareCollections(tuned) })
	}
	a := NewApp(p, os.Stdin, os.Stdout, os.Stderr, os.Getenv)
	a.name = name
	return a.Main(ctx, words)
}

// listParts returns all parts, beginning with the commands of this package.
func (p *Program) listParts() []Part {
	folder := &Operand{Noun: "directory", Exists: IsFile}
	own := Part{
		Commands: func(a *App) []*cobra.Command {
			return []*cobra.Command{a.versionCmd(), a.linksCmd(), a.manCmd(), a.completionCmd()}
		},
		Traits: map[string]Traits{
			"completion": {IgnoredFlags: "state overlord context output"},
			"help":       {IsLocal: true},
			"links":      {IgnoredFlags: "state overlord context", Operand: folder},
			"man":        {IgnoredFlags: "state overlord context output", Operand: folder},
			"version":    {IgnoredFlags: "state overlord context"},
		},
	}
	return append([]Part{own}, p.Parts...)
}

// listOldNames returns the older programs that run as "dominion NAME" without being commands of root.
func (p *Program) listOldNames(root *cobra.Command) (names []string) {
	for _, n := range p.Names() {
		if found, _ := subcommand(root, []string{n.Name}); n.Root != nil && found == root {
			names = append(names, n.Name)
		}
	}
	return names
}

// cutOldName returns the one of names that a command line of dominion calls, and the words for that program.
// If it calls none, name is empty and the words are unchanged.
func cutOldName(names, words []string) (name string, rest []string) {
	if len(words) > 1 && words[0] == "help" && slices.Contains(names, words[1]) {
		if len(words) > 2 {
			return words[1], slices.Concat(words[:1], words[2:])
		}
		return words[1], []string{"--help"}
	}

	at, end := 0, len(words)
	if end > 0 && strings.HasPrefix(words[0], cobra.ShellCompRequestCmd) {
		at, end = 1, end-1 // The last word is still being typed.
	}
	for at < end {
		flag, _, hasValue := strings.Cut(words[at], "=")
		switch {
		case slices.Contains(names, words[at]):
			return words[at], slices.Concat(words[:at], words[at+1:])
		case !slices.Contains([]string{"--state", "--overlord", "--context"}, flag):
			return "", words
		case hasValue:
			at++
		default:
			at += 2
		}
	}
	return "", words
}
