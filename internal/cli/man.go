package cli

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func (a *App) manCmd() *cobra.Command {
	return &cobra.Command{
		Use: "man DIR", Short: "Write the man pages into a directory",
		Example: "  # Install the pages for all users\n  dominion man /usr/local/share/man/man1",
		Args:    Args(1, 1, "a directory"),
		RunE: a.Action(func(_ context.Context, cmd *cobra.Command, words []string) error {
			if err := os.MkdirAll(words[0], 0o755); err != nil {
				return fmt.Errorf("write man pages: %w", err)
			}
			todo := []*cobra.Command{cmd.Root()}
			for _, n := range a.Program.Names() {
				if n.Root != nil {
					todo = append(todo, n.Root(a))
				}
			}
			date := a.buildDate()
			for ; len(todo) > 0; todo = todo[1:] {
				c := todo[0]
				page := manPage(c, a.Program.Version, date)
				if err := os.WriteFile(filepath.Join(words[0], manName(c)+".1"), []byte(page), 0o644); err != nil { //nolint:gosec // man pages are public
					return fmt.Errorf("write man pages: %w", err)
				}
				todo = append(todo, visibleCommands(c)...)
			}
			return nil
		}),
	}
}

// buildDate returns a date that is the same in each run, so that packages are reproducible.
func (a *App) buildDate() time.Time {
	if seconds, err := strconv.ParseInt(a.Getenv("SOURCE_DATE_EPOCH"), 10, 64); err == nil {
		return time.Unix(seconds, 0)
	}
	if path, err := os.Executable(); err == nil {
		if info, err := os.Stat(path); err == nil {
			return info.ModTime()
		}
	}
	return time.Now()
}

func manName(c *cobra.Command) string { return strings.ReplaceAll(c.CommandPath(), " ", "-") }

func visibleCommands(c *cobra.Command) (visible []*cobra.Command) {
	for _, child := range c.Commands() {
		if child.IsAvailableCommand() || child.IsAdditionalHelpTopicCommand() {
			visible = append(visible, child)
		}
	}
	return visible
}

// manPage returns a command's help as man(7). Cobra's own generator reads help texts as Markdown, which drops
// asterisks, and its parser would add half a millisecond to every start of the program.
func manPage(c *cobra.Command, version string, date time.Time) string {
	var b strings.Builder
	fmt.Fprintf(&b, ".TH %q 1 %s \"Dominion %s\" Dominion\n", strings.ToUpper(manName(c)), date.UTC().Format(time.DateOnly), version)
	fmt.Fprintf(&b, ".SH NAME\n%s \\- %s\n", roff(manName(c)), roff(c.Short))
	if c.Runnable() {
		fmt.Fprintf(&b, ".SH SYNOPSIS\n\\fB%s\\fP\n", roff(c.UseLine()))
	}
	b.WriteString(".SH DESCRIPTION\n")
	for i, paragraph := range strings.Split(strings.Trim(cmp.Or(c.Long, c.Short), "\n"), "\n\n") {
		if i > 0 {
			b.WriteString(".PP\n")
		}
		if strings.Contains("\n"+paragraph, "\n ") { // a table or an example
			fmt.Fprintf(&b, ".nf\n%s\n.fi\n", roff(paragraph))
		} else {
			fmt.Fprintln(&b, roff(paragraph))
		}
	}
	manOptions(&b, "OPTIONS", c.NonInheritedFlags())
	manOptions(&b, "GLOBAL OPTIONS", c.InheritedFlags())
	if c.Example != "" {
		fmt.Fprintf(&b, ".SH EXAMPLES\n.nf\n%s\n.fi\n", roff(c.Example))
	}
	var related []string
	for _, other := range append(visibleCommands(c), c.Parent()) {
		if other != nil {
			related = append(related, `\fB`+roff(manName(other))+`\fP(1)`)
		}
	}
	if len(related) > 0 {
		fmt.Fprintf(&b, ".SH SEE ALSO\n.ad l\n.nh\n%s\n", strings.Join(related, ",\n"))
	}
	return b.String()
}

func manOptions(b *strings.Builder, title string, flags *pflag.FlagSet) {
	if !flags.HasAvailableFlags() {
		return
	}
	fmt.Fprintf(b, ".SH %s\n", title)
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		one := pflag.NewFlagSet("", pflag.ContinueOnError) // pflag knows how to show a value's name and default
		one.AddFlag(f)
		names, usage, _ := strings.Cut(strings.TrimSpace(one.FlagUsages()), "  ")
		names = strings.TrimSuffix(names, "[=true|false]") // The help shows a switch without a value too.
		fmt.Fprintf(b, ".TP\n\\fB%s\\fP\n%s\n", roff(names), roff(strings.TrimSpace(usage)))
	})
}

// roff escapes text, so that a man page shows it as it is and commands can be pasted from the page.
func roff(text string) string {
	var b strings.Builder
	lineStart := true
	for _, r := range text {
		switch i := strings.IndexRune("\\-'`^~", r); {
		case i >= 0:
			b.WriteString([]string{`\e`, `\-`, `\(aq`, `\(ga`, `\(ha`, `\(ti`}[i])
		case r == '.' && lineStart:
			b.WriteString(`\&.`)
		case r > '~':
			fmt.Fprintf(&b, `\[u%04X]`, r)
		default:
			b.WriteRune(r)
		}
		lineStart = r == '\n'
	}
	return b.String()
}
