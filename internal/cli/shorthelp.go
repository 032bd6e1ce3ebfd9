package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dominion/internal/text/lazyregexp"
)

// The output of -h fits a screen of this size.
const (
	shortHelpLines = 40
	shortHelpWidth = 80
)

// shortLayout says how much of a command's help -h shows.
type shortLayout struct {
	examples      int
	hasComments   bool // hasComments keeps the comment above each example.
	flagTextLines int  // flagTextLines limits the description of a flag. Zero leaves only the flag's name.
}

// shortLayouts begins with the most detailed layout.
var shortLayouts = []shortLayout{
	{examples: 3, hasComments: true, flagTextLines: 3},
	{examples: 3, flagTextLines: 3},
	{examples: 2, flagTextLines: 3},
	{examples: 1, flagTextLines: 3},
	{examples: 1, flagTextLines: 1},
	{examples: 3},
	{},
}

var (
	// firstClause ends at the first semicolon or full stop outside parentheses.
	firstClause = lazyregexp.New(`^((?:\([^)]*\)|[^(])*?)[;.] .*?( \(default [^()]*\))?$`)
	// aside finds the examples and parentheses that a description can do without.
	aside = lazyregexp.New(`,? such as .*| \([^()]*\)`)
	// commentedExample finds an example's comment, and the lines up to the next comment.
	commentedExample = lazyregexp.New(`(?m)((?:^ *#.*\n)*)((?:^ *[^#\s].*\n)+)`)
)

// wantsShortHelp reports whether the user typed -h. Cobra does not tell it from --help.
func (a *App) wantsShortHelp(cmd *cobra.Command) bool {
	isLong := func(word string) bool { return strings.HasPrefix(word, "--help") }
	return cmd.Flags().Changed("help") && !slices.ContainsFunc(a.Words, isLong)
}

// writeShortHelp writes the first layout that fits. If none does, it drops the end of the last.
func (p *helpPage) writeShortHelp(cmd *cobra.Command) {
	const room = shortHelpLines - 2 // The last two lines refer to --help.
	var lines []string
	for _, layout := range shortLayouts {
		draft := &helpPage{width: min(p.width, shortHelpWidth)}
		draft.writeLayout(cmd, layout)
		lines = splitScreenLines(draft.String())
		if len(lines) <= room {
			break
		}
	}

	p.WriteString(strings.Join(lines[:min(len(lines), room)], "\n"))
	fmt.Fprintf(p, "\n\nFor details, run: %s --help\n", cmd.CommandPath())
}

// splitScreenLines returns the lines of a text, and wraps those that are too wide for -h.
func splitScreenLines(text string) (lines []string) {
	for line := range strings.SplitSeq(strings.TrimSpace(text), "\n") {
		if len([]rune(line)) <= shortHelpWidth {
			lines = append(lines, line)
			continue
		}
		indent := "  "
		for _, part := range wrapWords(line, shortHelpWidth-4) {
			lines = append(lines, indent+part)
			indent = "    "
		}
	}
	return lines
}

func (p *helpPage) writeLayout(cmd *cobra.Command, layout shortLayout) {
	p.writeUsage(cmd, cmd.Short)
	commands := listSubcommands(cmd)
	p.section("Commands:", commands, measureNames(commands))

	examples := listShortExamples(cmd.Example, layout.hasComments)
	if shown := examples[:min(len(examples), layout.examples)]; len(shown) > 0 {
		fmt.Fprintf(p, "\nExamples:\n%s", strings.Join(shown, ""))
	}

	flags := arrangeFlags(cmd)
	var named []helpRow
	if layout.flagTextLines > 0 {
		p.writeShortFlags(flagRows(flags.own), layout.flagTextLines)
	} else {
		named = nameFlags("This command", flags.own)
	}
	for i, g := range flagGroups {
		named = append(named, nameFlags(g.name, flags.grouped[i])...)
	}
	named = append(named, nameFlags("Global", flags.global)...)
	title := "Flags:"
	if layout.flagTextLines > 0 && len(flags.own) > 0 {
		title = "Other flags:"
	}
	p.section(title, named, measureNames(named))
}

// listShortExamples skips the examples that are too wide, because a wrapped command could not be pasted.
func listShortExamples(text string, hasComments bool) (examples []string) {
	for _, m := range commentedExample().FindAllStringSubmatch(text+"\n", -1) {
		example := m[2]
		if len(splitScreenLines("Examples:\n"+example)) > strings.Count(example, "\n")+1 {
			continue
		}
		if hasComments {
			example = m[1] + example
		}
		examples = append(examples, example)
	}
	return examples
}

// writeShortFlags writes the first clause of each description, in at most maxLines lines.
func (p *helpPage) writeShortFlags(rows []helpRow, maxLines int) {
	const ellipsis = " ..."
	column := measureNames(rows)
	width := p.measureText(column)
	for i, row := range rows {
		text := firstClause().ReplaceAllString(row.text, "$1$2")
		if len(wrapWords(text, width)) > maxLines {
			text = aside().ReplaceAllString(text, "")
		}
		if len(wrapWords(text, width)) > maxLines {
			text = strings.Join(wrapWords(text, width-len(ellipsis))[:maxLines], " ") + ellipsis
		}
		rows[i].text = text
	}
	p.section("Flags:", rows, column)
}

// nameFlags returns one row with the names of some flags, or nothing if there are none.
func nameFlags(title string, flags []*pflag.Flag) []helpRow {
	if len(flags) == 0 {
		return nil
	}
	row := helpRow{name: title + ":"}
	for _, f := range flags {
		row.text += " --" + f.Name
	}
	return []helpRow{row}
}
