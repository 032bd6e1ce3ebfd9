package cli

import (
	"os"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
)

// People guess these subcommands, because other commands have them.
var (
	listVerbs  = strings.Fields("list ls show get")
	otherVerbs = strings.Fields(`add begin cancel check clean cleanup clear create delete end help info now prune
		purge remove restore rm rotate run set start status stop verify`)
)

// An operand describes the first argument of a command, which a guessed verb would be taken for.
type operand struct {
	noun string
	// exists reports whether something really has the verb as its name. It may be nil.
	exists func(cmd *cobra.Command, word string) (bool, error)
	// lists says that the command lists without arguments, and filters that it does so with arguments too.
	lists, filters bool
	listCommand    string // listCommand is another command that lists, or empty.
}

// guardVerbs keeps commands from taking a verb for a name. Orders need no guard: they report an unknown machine.
func (a *App) guardVerbs(root *cobra.Command) {
	machine := operand{noun: "machine", exists: a.isMachine, lists: true, filters: true}
	archive := operand{noun: "file", exists: isFile, listCommand: "dominion backup list"}
	folder := operand{noun: "directory", exists: isFile}
	for path, o := range map[string]operand{
		"approve":              {noun: "request", lists: true},
		"backup":               archive,
		"boot build-initramfs": {noun: "file", exists: isFile},
		"changes":              machine,
		"events":               machine,
		"install":              {noun: "host", exists: mayBeHost, listCommand: "dominion minions"},
		"inventory":            machine,
		"links":                folder,
		"login":                {noun: "operator", exists: hasPin, lists: true},
		"maintenance":          machine,
		"man":                  folder,
		"minions":              machine,
		"modules":              {noun: "module", exists: a.isModule, lists: true, filters: true},
		"move":                 {noun: "host"},
		"reject":               {noun: "request", listCommand: "dominion approve"},
		"restore":              archive,
		"ssh-config":           machine,
	} {
		if cmd, rest := subcommand(root, strings.Fields(path)); len(rest) == 0 {
			o.guard(cmd)
		}
	}
}

// guard makes a command look at a verb before it counts its arguments.
func (o operand) guard(cmd *cobra.Command) {
	check, run := cmd.Args, cmd.RunE
	if check == nil {
		check = cobra.ArbitraryArgs
	}

	cmd.Args = func(cmd *cobra.Command, words []string) error {
		if beginsWithVerb(cmd, words) {
			return nil
		}
		return check(cmd, words)
	}
	cmd.RunE = func(cmd *cobra.Command, words []string) (err error) {
		if beginsWithVerb(cmd, words) {
			if words, err = o.readVerb(cmd, words); err != nil {
				return Ran(err)
			}
			if err := check(cmd, words); err != nil {
				return err
			}
		}
		return run(cmd, words)
	}
}

func beginsWithVerb(cmd *cobra.Command, words []string) bool {
	return len(words) > 0 && cmd.ArgsLenAtDash() != 0 &&
		slices.Contains(slices.Concat(listVerbs, otherVerbs), strings.ToLower(words[0]))
}

// readVerb returns the arguments that were meant, or refuses the verb.
func (o operand) readVerb(cmd *cobra.Command, words []string) ([]string, error) {
	verb := words[0]
	if o.exists != nil {
		if exists, err := o.exists(cmd, verb); exists || err != nil {
			return words, err
		}
	}

	wantsList := slices.Contains(listVerbs, strings.ToLower(verb))
	if wantsList && o.lists && (len(words) == 1 || o.filters) {
		if cmd.Flags().Lookup("list") != nil {
			return words[1:], cmd.Flags().Set("list", "true")
		}
		return words[1:], nil
	}

	advice := "see: " + cmd.CommandPath() + " --help"
	switch {
	case cmd.Flags().Lookup(verb) != nil:
		advice = "did you mean --" + verb + "?"
	case wantsList && o.listCommand != "":
		advice = "for a list, run: " + o.listCommand
	}
	return nil, Usagef("unknown command %q (for the %s of that name, write -- before it, after all flags); %s",
		verb, o.noun, advice)
}

func isFile(_ *cobra.Command, word string) (bool, error) {
	_, err := os.Lstat(word)
	return err == nil, nil
}

func hasPin(cmd *cobra.Command, _ string) (bool, error) { return cmd.Flags().Changed("pin"), nil }

// mayBeHost doubts only the verbs that list, because nothing knows a host before it is installed.
func mayBeHost(cmd *cobra.Command, word string) (bool, error) {
	return cmd.Flags().Changed("inventory") || word != "help" && !slices.Contains(listVerbs, word), nil
}

// isMachine reports whether a name is enrolled, or in the overlord's map.
func (a *App) isMachine(cmd *cobra.Command, word string) (bool, error) {
	if cmd.Flags().Changed("here") { // It works without an overlord.
		return false, nil
	}
	conn, err := a.Dial(cmd.Context())
	if err != nil {
		return false, err
	}
	defer conn.Close()

	resp, err := conn.Fleet.Resolve(cmd.Context(), connect.NewRequest(&apipb.ResolveRequest{Target: word}))
	switch {
	case err == nil && resp.Msg.GetCount() > 0:
		return true, nil
	case err != nil && call.CodeOf(err) != call.NoMatch:
		return false, err
	}

	byMap := &apipb.ResolveRequest{Target: word, Delegate: true}
	resp, err = conn.Fleet.Resolve(cmd.Context(), connect.NewRequest(byMap))
	return err == nil && resp.Msg.GetCount() > 0, nil // Many fleets have no map.
}

func (a *App) isModule(cmd *cobra.Command, word string) (bool, error) {
	conn, err := a.Dial(cmd.Context())
	if err != nil {
		return false, err
	}
	defer conn.Close()

	_, err = conn.Fleet.Modules(cmd.Context(), connect.NewRequest(&apipb.ModulesRequest{Name: strings.ToLower(word)}))
	return call.CodeOf(err) != call.NotFound, nil
}
