package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// commonCommands come first in dominion --help, in the order in which a new user needs them.
var commonCommands = strings.Fields("demo setup machines ping run call copy shell logs job events status console")

// writeOverview writes the help of the root, which fits one screen: the common commands, and a line for each area.
func (p *helpPage) writeOverview(root *cobra.Command) {
	summary, _, _ := strings.Cut(root.Long, "\n\n")
	fmt.Fprintln(p, summary)

	var common, areas []helpRow
	for _, name := range commonCommands {
		if c, _ := subcommand(root, []string{name}); c != root {
			common = append(common, helpRow{name, c.Short})
		}
	}
	for _, area := range listAreas(root) {
		var names []string
		for _, c := range area.commands {
			if !slices.Contains(commonCommands, c.Name()) {
				names = append(names, c.Name())
			}
		}
		areas = append(areas, helpRow{area.title, strings.Join(names, " ")})
	}
	p.section("Common commands:", common, measureNames(areas))
	p.section("More commands (most have the subcommands list, show, add or set, and remove):",
		areas, measureNames(areas))

	fmt.Fprintf(p, "\nExamples:\n%s\n", root.Example)
	p.WriteString("\nFor details: dominion COMMAND --help, dominion help targets, dominion help --all\n")
}

// writeAllCommands writes dominion help --all.
func (p *helpPage) writeAllCommands(root *cobra.Command) {
	const column = 24 // A few longer names push their description to the right.
	fmt.Fprintf(p, "%s\n\nUsage:\n  dominion COMMAND\n", root.Long)
	for _, area := range listAreas(root) {
		p.section(area.title+":", listCommandRows(area.commands), column)
	}

	var topics []helpRow
	for _, t := range helpTopics {
		topics = append(topics, helpRow{t.name, t.short})
	}
	p.section("Help topics (dominion help TOPIC):", topics, column)
	p.flags(root)
}

// An area is a group of commands.
type area struct {
	title    string
	commands []*cobra.Command
}

func listAreas(root *cobra.Command) (areas []area) {
	for _, group := range append(slices.Clone(root.Groups()), &cobra.Group{Title: "Other"}) {
		commands := slices.DeleteFunc(slices.Clone(root.Commands()), func(c *cobra.Command) bool {
			return !c.IsAvailableCommand() || c.GroupID != group.ID
		})
		areas = append(areas, area{group.Title, commands})
	}
	return areas
}

// listCommandRows returns the rows of commands, each followed by those of its subcommands.
func listCommandRows(commands []*cobra.Command) (rows []helpRow) {
	for _, c := range commands {
		if c.IsAvailableCommand() {
			rows = append(rows, helpRow{getCommandWords(c), c.Short})
			rows = append(rows, listCommandRows(c.Commands())...)
		}
	}
	return rows
}

// measureNames returns the width of the longest name.
func measureNames(rows []helpRow) (width int) {
	for _, r := range rows {
		width = max(width, len(r.name))
	}
	return width
}
