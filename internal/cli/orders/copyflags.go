package orders

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/modules/copy"
	"dominion/internal/work/callargs"
	"dominion/internal/work/copysource"
)

// copyFlags are the flags that only copy has.
type copyFlags struct {
	diff        bool
	mode, owner string
	delete, yes bool
	maxDelete   uint32
	exclude     []string
	guard       callargs.Guard
	kind        copysource.Kind
	templates   templateFlags
}

func (f *copyFlags) register(cmd *cobra.Command) {
	fl := cmd.Flags()
	fl.BoolVar(&f.diff, "diff", false, "show the changes as --dry-run does, also for files that some user cannot read")
	fl.StringVar(&f.mode, "mode", "",
		"set this `MODE` on all files, such as 0644; the word source copies the modes of the source files")
	fl.StringVar(&f.owner, "owner", "", "set the owner to `USER:GROUP`, USER or :GROUP; without a value, copy the source's owner, group and mode")
	fl.Lookup("owner").NoOptDefVal = "true"
	fl.BoolVar(&f.delete, "delete", false, "after a complete copy, delete files that are not in the source")
	fl.Uint32Var(&f.maxDelete, "max-delete", 0,
		"change nothing on a machine where --delete would remove more than `N` paths")
	fl.BoolVar(&f.yes, "yes", false, "do not ask before --delete")
	registerExcludeFiles(cmd, &f.exclude)
	registerGuard(fl, &f.guard)
	fl.BoolVar(&f.kind.Template, "template", false,
		"render the file as a Go template for each machine; in a directory, the files whose names end in .tmpl")
	fl.BoolVar(&f.kind.PerMachine, "per-machine", false,
		"give each machine the file or directory in DIR that has its name")
	f.templates.register(cmd)
}

// set validates the flags and applies them to c.
func (f *copyFlags) set(cmd *cobra.Command, c *copying) error {
	if err := checkExcludeFiles(f.exclude); err != nil {
		return err
	}
	if err := checkGuard(cmd.Flags(), f.guard); err != nil {
		return err
	}
	vars, err := f.templates.readVars(cmd, f.kind.Template)
	if err != nil {
		return err
	}
	if f.templates.render != "" && !f.kind.IsOn() {
		return cli.Usagef("--render requires --template or --per-machine")
	}
	c.kind = f.kind
	c.each = client.Each{Template: f.kind.Template, PerMachine: f.kind.PerMachine, Vars: vars}
	c.in.Guard = f.guard
	c.in.Delete, c.exclude = f.delete, f.exclude
	if cmd.Flags().Changed("max-delete") {
		c.in.MaxDelete = fmt.Sprint(f.maxDelete)
	}

	// A dry run shows the diff without the field.
	c.in.Diff, c.in.Mode = f.diff, f.mode
	if cmd.Flags().Changed("mode") && f.mode != copy.ModeOfSource {
		mode, err := strconv.ParseUint(f.mode, 8, 12)
		if err != nil || len(f.mode) < 3 {
			return cli.Usagef("--mode %q: expected an octal mode, such as 0644, or %s", f.mode, copy.ModeOfSource)
		}
		c.in.Mode = fmt.Sprintf("%04o", mode)
	}
	if f.owner == "0" || f.owner == "1" {
		return cli.Usagef("--owner=%s is ambiguous; for the user with that uid, use --owner=%[1]s: with a colon; "+
			"otherwise use --owner=%t", f.owner, f.owner == "1")
	}
	if asHere, err := strconv.ParseBool(f.owner); err == nil || !cmd.Flags().Changed("owner") {
		c.owner = asHere
		return nil
	}
	c.in.Owner, c.in.Group, _ = strings.Cut(f.owner, ":")
	if c.in.Owner+c.in.Group == "" || strings.Contains(c.in.Group, ":") {
		return cli.Usagef("--owner=%s: expected USER:GROUP, USER or :GROUP", f.owner)
	}
	return nil
}

// copyWords checks the number of words. "--owner USER" leaves one too many, and so does a command without quotes.
func copyWords(cmd *cobra.Command, words []string) error {
	if len(words) == 3 && cmd.Flags().Lookup("owner").Value.String() == "true" {
		return cli.Usagef("unexpected argument; --owner takes its value after an equals sign: --owner=USER:GROUP")
	}
	for _, name := range []string{"validate", "apply"} {
		if len(words) > 2 && cmd.Flags().Changed(name) {
			return cli.Usagef("unexpected argument; put the whole command of --%s in quotes", name)
		}
	}
	return cli.Args(2, 2, "a file or a directory, and TARGET:PATH")(cmd, words)
}
