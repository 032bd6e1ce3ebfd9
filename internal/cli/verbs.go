package cli

import (
	"cmp"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/cli/guess"
)

// People guess these subcommands, because other commands have them.
var (
	listVerbs  = strings.Fields("list ls show get")
	otherVerbs = strings.Fields(`add begin cancel check clean cleanup clear create delete end help info new now
		prune purge remove restore rm rotate run set start status stop verify`)
)

// An Operand describes the first argument of a command, which a guessed verb would be taken for.
type Operand struct {
	Noun string
	// Exists reports whether something really has the verb as its name. It may be nil.
	Exists func(a *App, cmd *cobra.Command, word string) (bool, error)
	// Lists says that the command lists without arguments, and Filters that it does so with arguments too.
	Lists, Filters bool
	ListCommand    string // ListCommand is another command that lists, or empty.
	// Verbs has the verbs that the command takes before its only argument. Each stands for a boolean flag, or for none.
	Verbs map[string]string
}

// MachineOperand returns the operand of a command that lists machines, or those of a target.
func MachineOperand() *Operand {
	return &Operand{Noun: "machine", Exists: isMachine, Lists: true, Filters: true}
}

// guard makes a command look at a verb before it counts its arguments.
func (o *Operand) guard(a *App, cmd *cobra.Command) {
	check, run := cmd.Args, cmd.RunE
	if check == nil {
		check = cobra.ArbitraryArgs
	}

	cmd.Args = func(cmd *cobra.Command, words []string) error {
		if o.beginsWithVerb(cmd, words) {
			return nil
		}
		return check(cmd, words)
	}
	cmd.RunE = func(cmd *cobra.Command, words []string) (err error) {
		if o.beginsWithVerb(cmd, words) {
			if words, err = o.readVerb(a, cmd, words, check(cmd, words) == nil); err != nil {
				return Ran(err)
			}
			if err := check(cmd, words); err != nil {
				return err
			}
		}
		return run(cmd, words)
	}
	if complete := cmd.ValidArgsFunction; complete != nil && o.Verbs != nil {
		cmd.ValidArgsFunction = func(cmd *cobra.Command, words []string, word string) ([]string, cobra.ShellCompDirective) {
			if o.beginsWithVerb(cmd, words) {
				words = words[1:]
			}
			return complete(cmd, words, word)
		}
	}
}

func (o *Operand) beginsWithVerb(cmd *cobra.Command, words []string) bool {
	if len(words) == 0 || cmd.ArgsLenAtDash() == 0 {
		return false
	}
	verb := strings.ToLower(words[0])
	_, isOwn := o.Verbs[verb]
	return isOwn || slices.Contains(listVerbs, verb) || slices.Contains(otherVerbs, verb)
}

// readVerb returns the arguments that were meant, or refuses the verb. mayBeName says that the command would take
// words if the verb were a name.
func (o *Operand) readVerb(a *App, cmd *cobra.Command, words []string, mayBeName bool) ([]string, error) {
	verb := words[0]
	flag, isOwn := o.Verbs[strings.ToLower(verb)]
	if o.Exists != nil && mayBeName && (!isOwn || len(words) == 1) {
		if exists, err := o.Exists(a, cmd, verb); exists || err != nil {
			return words, err
		}
	}

	for _, other := range o.Verbs {
		if isOwn && other != "" && other != flag && cmd.Flags().Changed(other) {
			return nil, Usagef("%s and --%s contradict each other; specify only one", verb, other)
		}
	}

	switch {
	case isOwn && flag == "":
		return words[1:], nil
	case isOwn:
		return words[1:], cmd.Flags().Set(flag, "true")
	}

	wantsList := IsListVerb(strings.ToLower(verb))
	if wantsList && o.Lists && (len(words) == 1 || o.Filters) {
		if cmd.Flags().Lookup("list") != nil {
			return words[1:], cmd.Flags().Set("list", "true")
		}
		return words[1:], nil
	}

	advice := cmp.Or(guess.Subcommand(getCommandWords(cmd), words), "see: "+cmd.CommandPath()+" --help")
	switch {
	case cmd.Flags().Lookup(verb) != nil:
		advice = "did you mean --" + verb + "?"
	case wantsList && o.ListCommand != "":
		advice = "for a list, run: " + o.ListCommand
	}
	return nil, Usagef("unknown command %q (for the %s of that name, put -- before it, after all flags); %s",
		verb, o.Noun, advice)
}

// IsFile is the [Operand.Exists] of a file or directory.
func IsFile(_ *App, _ *cobra.Command, word string) (bool, error) {
	_, err := os.Lstat(word)
	return err == nil, nil
}

// isMachine reports whether a name is enrolled, or in the overlord's map.
func isMachine(a *App, cmd *cobra.Command, word string) (bool, error) {
	if cmd.Flags().Changed("here") { // It works without an overlord.
		return false, nil
	}
	conn, err := a.Dial(cmd.Context())
	if err != nil {
		return false, err
	}
	defer conn.Close()

	resp, err := conn.Fleet.Resolve(cmd.Context(), &apipb.ResolveRequest{Target: word})
	switch {
	case err == nil && resp.GetCount() > 0:
		return true, nil
	case err != nil && call.CodeOf(err) != call.NoMatch:
		return false, err
	}

	byMap := &apipb.ResolveRequest{Target: word, Delegate: true}
	resp, err = conn.Fleet.Resolve(cmd.Context(), byMap)
	return err == nil && resp.GetCount() > 0, nil // Many fleets have no map.
}

// IsListVerb reports whether people guess a word as the subcommand that lists.
func IsListVerb(word string) bool { return slices.Contains(listVerbs, word) }
