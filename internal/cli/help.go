package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
)

// maxHelpWidth limits the lines of flags on a wide terminal, in columns.
const maxHelpWidth = 100

// helpPage is a help text that is being built.
type helpPage struct {
	strings.Builder
	width int // columns
}

// helpRow is a command or a flag with its description.
type helpRow struct{ name, text string }

// help prints the help of a command. Cobra's own cannot group flags.
func (a *App) help(cmd *cobra.Command, _ []string) {
	// Cobra sees --help before it checks the words, so a command that does not exist would get its parent's page.
	if words := cmd.Flags().Args(); len(words) > 0 && cmd.HasAvailableSubCommands() && !strings.Contains(cmd.Use, " ") {
		if a.helpErr = cmd.ValidateArgs(words); a.helpErr != nil {
			a.helpErr = a.helpOn(cmd, words)
			return
		}
	}
	p := &helpPage{width: min(a.Width(), maxHelpWidth)}
	switch {
	case !cmd.HasParent():
		p.writeOverview(cmd)
	case a.wantsShortHelp(cmd):
		p.writeShortHelp(cmd)
	default:
		p.writeCommand(cmd)
	}
	_, _ = io.WriteString(cmd.OutOrStdout(), p.String()) // the last flush reports any error
}

// writeUsage writes a command's description and the forms of its line.
func (p *helpPage) writeUsage(cmd *cobra.Command, description string) {
	fmt.Fprintf(p, "%s\n\nUsage:\n", description)
	if _, words, takes := strings.Cut(cmd.Use, " "); takes || !cmd.HasAvailableSubCommands() {
		fmt.Fprintf(p, "  %s\n", strings.TrimSpace(cmd.CommandPath()+" "+words))
	}
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(p, "  %s COMMAND\n", cmd.CommandPath())
	}
}

func listSubcommands(cmd *cobra.Command) (rows []helpRow) {
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() {
			rows = append(rows, helpRow{c.Name(), c.Short})
		}
	}
	return rows
}

// writeCommand writes the help of a command below the root.
func (p *helpPage) writeCommand(cmd *cobra.Command) {
	p.writeUsage(cmd, cmp.Or(cmd.Long, cmd.Short+"."))
	rows := listSubcommands(cmd)
	p.section("Commands:", rows, measureNames(rows))
	if cmd.Example != "" {
		fmt.Fprintf(p, "\nExamples:\n%s\n", cmd.Example)
	}
	p.flags(cmd)
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(p, "\nFor the details of a command: %s COMMAND --help\n", cmd.CommandPath())
	}
}

// section writes a title and its rows, if there are any. column is the width of the names.
func (p *helpPage) section(title string, rows []helpRow, column int) {
	if len(rows) == 0 {
		return
	}
	fmt.Fprintf(p, "\n%s\n", title)
	for _, r := range rows {
		for _, line := range wrapWords(r.text, p.measureText(column)) {
			fmt.Fprintf(p, "  %-*s  %s\n", column, r.name, line)
			r.name = ""
		}
	}
}

// measureText returns the width of the descriptions beside a column of names.
func (p *helpPage) measureText(column int) int {
	const narrowest = 30 // A narrower terminal breaks the lines itself.
	return max(p.width-column-4, narrowest)
}

// wrapWords breaks a text into lines of at most width characters. A longer word gets a line of its own.
func wrapWords(text string, width int) []string {
	lines := []string{""}
	for word := range strings.FieldsSeq(text) {
		switch last := &lines[len(lines)-1]; {
		case *last == "":
			*last = word
		case len([]rune(*last+" "+word)) <= width:
			*last += " " + word
		default:
			lines = append(lines, word)
		}
	}
	return lines
}

// helpCmd replaces cobra's, which knows no topics and ends with status 0 for an unknown command.
func (a *App) helpCmd() *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use: "help [COMMAND... | TOPIC]", Short: "Show the help of a command or a topic",
		Example: `  # Show the help of a command
  dominion help job list
  # Read how to name machines
  dominion help targets
  # Search all commands
  dominion help --all | grep -i certificate`,
		Args:              cobra.ArbitraryArgs,
		ValidArgsFunction: completeHelp,
		RunE: func(cmd *cobra.Command, words []string) error {
			if all && len(words) == 0 || len(words) == 1 && words[0] == "all" {
				p := &helpPage{width: min(a.Width(), maxHelpWidth)}
				cmd.Root().InitDefaultHelpFlag()
				p.writeAllCommands(cmd.Root())
				return a.Write([]byte(p.String()))
			}
			return a.helpOn(cmd.Root(), words)
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "list all commands, help topics and global flags")
	return cmd
}

// helpOn prints the help of a topic, or of the command that words name below parent.
func (a *App) helpOn(parent *cobra.Command, words []string) error {
	for _, t := range helpTopics {
		if len(words) == 1 && words[0] == t.name && !parent.HasParent() {
			return a.Write([]byte(t.text))
		}
	}
	found, rest := subcommand(parent, words)
	if len(rest) > 0 && found.HasAvailableSubCommands() {
		return unknownCommand(found, rest[0], !found.HasParent())
	}
	found.InitDefaultHelpFlag()
	return found.Help()
}

func completeHelp(cmd *cobra.Command, words []string, word string) ([]string, cobra.ShellCompDirective) {
	var names []string
	found, rest := subcommand(cmd.Root(), words)
	for _, c := range found.Commands() {
		if c.IsAvailableCommand() && len(rest) == 0 {
			names = append(names, c.Name()+"\t"+c.Short)
		}
	}
	for _, t := range helpTopics {
		if len(words) == 0 {
			names = append(names, t.name+"\t"+t.short)
		}
	}
	return WithPrefix(names, "", word), cobra.ShellCompDirectiveNoFileComp
}

// subcommand follows words down from cmd as far as they name commands, and returns the other words.
// Unlike cobra's Find, it does not touch the flags.
func subcommand(cmd *cobra.Command, words []string) (found *cobra.Command, rest []string) {
	for _, c := range cmd.Commands() {
		if len(words) > 0 && (c.Name() == words[0] || c.HasAlias(words[0])) {
			return subcommand(c, words[1:])
		}
	}
	return cmd, words
}
