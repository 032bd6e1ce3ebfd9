package orders

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/order"
	"dominion/internal/text/phrase"
)

// templateFlags are the flags of the commands that may render templates.
type templateFlags struct {
	pairs  []string
	files  []string
	render string
}

func (f *templateFlags) registerVars(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&f.pairs, "var", nil,
		"set the variable `KEY=VALUE` for templates, over those of --vars; may be repeated")
	cmd.Flags().StringArrayVar(&f.files, "vars", nil,
		"read the variables for templates from a YAML `FILE` with the keys all, groups and machines")
}

func (f *templateFlags) register(cmd *cobra.Command) {
	f.registerVars(cmd)
	cmd.Flags().StringVar(&f.render, "render", "",
		"write each machine's own files to the local path `DIR`/MACHINE/PATH, and send nothing")
	_ = cmd.MarkFlagDirname("render") // The flag exists.
}

// readVars checks the flags. hasTemplate reports whether anything will read the variables.
func (f *templateFlags) readVars(cmd *cobra.Command, hasTemplate bool) (vars client.Vars, _ error) {
	switch {
	case cmd.Flags().Changed("render") && f.render == "":
		return vars, cli.Usagef("--render: a directory is required")
	case len(f.pairs)+len(f.files) > 0 && !hasTemplate:
		return vars, cli.Usagef("--var and --vars are only for templates; add --template to copy, or template: true " +
			"to a copy step")
	case len(f.files) > 1:
		return vars, cli.Usagef("--vars can be given only once; put all variables into one file")
	case len(f.files) == 1 && f.files[0] == "":
		return vars, cli.Usagef("--vars: a file is required")
	case len(f.files) == 1:
		vars.File = f.files[0]
	}

	vars.Values = make(map[string]string)
	for _, pair := range f.pairs {
		key, value, hasValue := strings.Cut(pair, "=")
		if !hasValue {
			return vars, cli.Usagef("--var %.60q: expected KEY=VALUE; for a file of variables, use --vars", pair)
		}
		vars.Values[key] = value
	}
	return vars, nil
}

func (f *templateFlags) setVars(cmd *cobra.Command, list *client.Steps) error {
	vars, err := f.readVars(cmd, list.HasTemplate())
	list.SetVars(vars)
	return err
}

// renderLocally carries out --render. write gets the client for the order's target, and returns the machines.
func (f *templateFlags) renderLocally(
	ctx context.Context, o *jobview.Ordering, write func(*client.Client) ([]string, error),
) (order.Outcome, error) {
	var found client.Resolved
	r := o.Request
	r.Options.OnResolve = func(resolved client.Resolved) { found = resolved }
	c, err := o.Sender.NewClient(ctx, &r)
	if err != nil {
		return order.Outcome{}, err
	}
	machines, err := write(c)
	if err != nil {
		return order.Outcome{}, err
	}

	o.Sender.TellMissed(found, &r.Options)
	app := o.View.App
	if app.Output == cli.OutText {
		err = app.Text("wrote the files of %s to %s\n", phrase.Plural(len(machines), "machine"), f.render)
	} else {
		err = app.Document(map[string]any{"directory": f.render, "machines": append([]string{}, machines...)})
	}
	if err == nil && len(found.Unknown) > 0 {
		err = cli.ExitWith(cli.ExitIncomplete, "no files for "+phrase.ReadableNames(found.Unknown)+
			", which the overlord does not know or cannot reach")
	}
	return order.Outcome{}, err
}
