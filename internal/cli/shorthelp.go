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

const (
	shortHelpFlags = 10 // -h explains so many flags.
	// usualFlags fill the places that a command's own flags leave, the most used first.
	usualFlags = "exclude where dry-run output batch timeout quiet wait-for async max-machines"
)

// commonFlags has the most used flags of the commands for which their own and the usual ones do not fit.
var commonFlags = map[string]string{ //nolint:gosec // These are names of flags.
	"alert add":            "url smtp from level header user password-file tls name dry-run",
	"alert set":            "url smtp from to level header user password-file tls dry-run",
	"audit list":           "since until machine operator method grep action follow limit output",
	"boot build-initramfs": "kernel kernel-version module omit-module pin root busybox copy-kernel",
	"boot dhcp-config":     "server interface network range router dns domain hosts tftp tftp-root",
	"copy":                 "dry-run mode owner validate reload restart delete template exclude batch",
	"import func":          "dry-run certs groups acls acl-out map modules modules-out only token",
	"install":              "inventory user identity port jump parallel groups exclude sudo-password-file dry-run",
	"inventory":            "as-of",
	"job rerun":            "steps from-failed user env dir shell no-stages exclude batch dry-run",
	"login":                "overlord pin token-file sso key context list use for device",
	"nodescript show":      "group id ip vnfs method rules shell timeout debug",
	"run":                  "user exclude where batch timeout async quiet raw follow output",
	"schedule set":         "cron every spread within until steps drift user timeout dry-run",
	"script":               "user interpreter exclude where batch timeout async quiet raw output",
	"setup overlord":       "name address listen parent pin token-file store join",
	"token create":         "install ttl uses name label network ephemeral cloud-init role replace",
}

// shortLayout says how much of a command's help -h shows.
type shortLayout struct {
	examples      int
	hasComments   bool // hasComments keeps the comment above each example.
	flagTextLines int  // flagTextLines limits the description of a flag.
}

// shortLayouts begins with the most detailed layout.
var shortLayouts = []shortLayout{
	{examples: 3, hasComments: true, flagTextLines: 3},
	{examples: 3, flagTextLines: 3},
	{examples: 2, flagTextLines: 3},
	{examples: 1, flagTextLines: 3},
	{examples: 1, flagTextLines: 2},
	{flagTextLines: 1},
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

	p.writeShortFlags(flagRows(selectCommonFlags(cmd)), layout.flagTextLines)
}

// selectCommonFlags returns the most used flags of a command: those of commonFlags, or else its own before the usual.
func selectCommonFlags(cmd *cobra.Command) (common []*pflag.Flag) {
	s := arrangeFlags(cmd)
	all := slices.Concat(s.own, slices.Concat(s.grouped...), s.global)
	names := strings.Fields(commonFlags[getCommandWords(cmd)])
	if len(names) == 0 {
		for _, f := range s.own {
			names = append(names, f.Name)
		}
	}
	for _, name := range append(names, strings.Fields(usualFlags)...) {
		common = append(common, takeFlag(&all, name)...)
	}
	return common[:min(len(common), shortHelpFlags)]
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
