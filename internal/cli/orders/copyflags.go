package orders

import (
	"fmt"
	"os"
	"slices"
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
	fl.BoolVar(&f.diff, "diff", false, "write the files, and show what has changed, also in files that some user cannot read")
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
	c.staysCutOff = cmd.Flags().Changed("must-reconnect") && !f.guard.MustReconnect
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

// splitWords returns the sources and the destination. typed is the whole command line.
func (f *copyFlags) splitWords(cmd *cobra.Command, typed, words []string) (sources []string, to string, err error) {
	if words, err = f.takeOwner(typed, words); err != nil {
		return nil, "", err
	}
	sources, to = words[:len(words)-1], words[len(words)-1]
	if strings.Index(sources[0], ":/") > 0 && !strings.Contains(to, ":/") {
		return nil, "", cli.Usagef("copy only sends files to machines; to download files, use fetch instead of copy")
	}
	if len(sources) == 1 {
		return sources, to, nil
	}

	hasStrayWord := !strings.Contains(to, ":/") || slices.ContainsFunc(sources, isMissing)
	for _, name := range []string{"validate", "apply"} {
		if hasStrayWord && cmd.Flags().Changed(name) {
			return nil, "", cli.Usagef("unexpected argument; put the whole command of --%s in quotes", name)
		}
	}
	if slices.ContainsFunc(sources, func(word string) bool { return isMissing(word) && strings.Contains(word, ":/") }) {
		return nil, "", cli.Usagef("TARGET:PATH must come once, after the sources; separate multiple targets with " +
			"commas, as in web1,web2:/etc/")
	}
	if f.delete || f.kind.IsOn() {
		return nil, "", cli.Usagef("--delete, --template and --per-machine take one source; put the files into a " +
			"directory, and copy that")
	}
	return sources, to, nil
}

func isMissing(path string) bool {
	_, err := os.Lstat(path)
	return err != nil
}

// takeOwner makes the word after a bare --owner its value, unless that is a source or the destination.
func (f *copyFlags) takeOwner(typed, words []string) (rest []string, _ error) {
	at := slices.Index(typed, "--owner") + 1
	if at == 0 || at == len(typed) || len(words) < 3 {
		return words, nil
	}
	value := typed[at]
	place := slices.Index(words, value)
	if words[len(words)-1] == value {
		place = len(words) - 1
	}

	switch {
	case place < 0, strings.Contains(value, "/"):
		return words, nil
	case place < len(words)-1 && !isMissing(value):
		return nil, cli.Usagef("%s after --owner may be a file or an owner; for the owner, write --owner=%[1]s; for "+
			"the owners of the sources, write --owner=true", value)
	}
	f.owner = value
	return slices.Delete(slices.Clone(words), place, place+1), nil
}
