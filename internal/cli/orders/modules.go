package orders

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/ui"
	"dominion/internal/text/input"
	"dominion/module"
)

func (a *app) modulesCmd() *cobra.Command {
	var disabled bool
	cmd := &cobra.Command{
		Use: "modules [MODULE | MODULE.METHOD]", Aliases: []string{"methods"},
		Short: "List the methods that you can call",
		Long: `Modules lists the methods that machines offer. With MODULE.METHOD it shows the
method's arguments and result. -o json and -o jsonl print the complete schemas.

Machines can have different versions of a custom module. The list shows the most
common version; give MODULE.METHOD to see all versions of that method. Disabled
modules are listed last, each with the reason. To install your own modules, use
"dominion module".`,
		Example: `  # List all methods
  dominion modules
  # List those of one module
  dominion modules service
  # Show the fields of a method
  dominion modules command.run
  # See why modules are disabled
  dominion modules --disabled`,
		Args:              cli.Args(0, 1, "at most one module or method"),
		ValidArgsFunction: a.CompleteModule,
		RunE: a.Action(func(ctx context.Context, _ *cobra.Command, words []string) error {
			name := ""
			if len(words) == 1 {
				name = input.Lower(words[0])
			}
			conn, err := a.Dial(ctx)
			if err != nil {
				return err
			}
			defer conn.Close()
			cat, err := conn.Catalogue(ctx, name)
			if err != nil {
				return err
			}
			if disabled {
				return cli.List(a.App, "disabled", cat.Disabled, disabledHead, disabledCells)
			}
			return a.showModules(cat, name)
		}),
	}
	cmd.Flags().BoolVar(&disabled, "disabled", false, "list only disabled modules, with the reason")
	return cmd
}

var disabledHead = []string{"DISABLED", "MACHINES", "WHY"}

func disabledCells(d client.DisabledModule) []string { return []string{d.Name, d.Names, d.Reason} }

// modulesDoc is the JSON output of dominion modules.
type modulesDoc struct {
	Methods  []module.Schema         `json:"methods"`
	Disabled []client.DisabledModule `json:"disabled,omitempty"`
}

func (a *app) showModules(cat client.Catalogue, name string) error {
	if len(cat.Schemas)+len(cat.Disabled) == 0 && name != "" {
		return call.Errorf(call.NotFound, "module or method %q not found; list them with: dominion modules", name)
	}
	switch {
	case a.Output == cli.OutJSON:
		return a.Document(modulesDoc{slices.Concat([]module.Schema{}, cat.Schemas), cat.Disabled})
	case a.Output == cli.OutText && strings.Contains(name, ".") && len(cat.Schemas) > 0:
		return a.Write([]byte(renderSchema(cat.Schemas[0], a.Columns()) + renderVersions(cat.Offered, a.Columns())))
	}
	old := 0 // methods with Func's names, which only Func's command line calls
	if name == "" && a.Output == cli.OutText {
		all := len(cat.Schemas)
		cat.Schemas = slices.DeleteFunc(cat.Schemas, func(s module.Schema) bool { return strings.HasPrefix(s.Name, "func.") })
		old = all - len(cat.Schemas)
	}
	if len(cat.Schemas) > 0 || a.Output != cli.OutText {
		err := cli.List(a.App, "methods", cat.Schemas, []string{"METHOD", "EFFECT", "WHAT IT DOES"}, func(s module.Schema) []string {
			return []string{s.Name, string(s.Effect), s.Doc}
		})
		if err == nil && old > 0 {
			err = a.Text("\nand %d with Func's names: dominion modules func\n", old)
		}
		if err != nil || a.Output != cli.OutText || len(cat.Disabled) == 0 {
			return err
		}
		if err := a.Text("\n"); err != nil {
			return err
		}
	}
	if a.Output != cli.OutText {
		return nil
	}
	return cli.List(a.App, "disabled", cat.Disabled, disabledHead, disabledCells)
}

// renderVersions lists the machines that have each version of a method, with the schema of every version
// but the first. The text is escaped.
func renderVersions(versions []client.OfferedMethod, width int) string {
	var b strings.Builder
	for i, v := range versions {
		title := "machines"
		if i > 0 {
			title = "another version"
		}
		where := cmp.Or(v.Names, "behind sub-overlords")
		b.WriteString("\n" + title + "\n  " + ui.EscapeLine(fmt.Sprintf("%d: %s", v.Machines, where)) + "\n")
		if i > 0 {
			for l := range strings.Lines(renderSchema(v.Schema, max(width-2, 0))) {
				b.WriteString("  " + strings.TrimSuffix(l, "\n") + "\n")
			}
		}
	}
	return b.String()
}

// renderSchema shows a method's arguments and results, within a width unless that is 0. The text is escaped.
func renderSchema(s module.Schema, width int) string {
	var b strings.Builder
	b.WriteString(ui.Table{{s.Name, s.Doc}}.Wrapped(width) + "\n")
	rows := ui.Table{{"effect", string(s.Effect)}, {"timeout", s.Timeout}}
	if s.Timeout == "0s" {
		rows[1][1] = "none"
	}
	b.WriteString(rows.String())
	for _, part := range []struct {
		title  string
		fields []module.Field
	}{{"takes", s.Fields}, {"gives", s.Output}} {
		if len(part.fields) == 0 {
			continue
		}
		b.WriteString("\n" + part.title + "\n")
		for l := range strings.Lines(fieldTable(part.fields, "").Wrapped(max(width-2, 0))) {
			b.WriteString("  " + l)
		}
	}
	return b.String()
}

func fieldTable(fields []module.Field, prefix string) ui.Table {
	var t ui.Table
	for _, f := range fields {
		t = append(t, []string{prefix + f.Name, f.Type, f.Doc + bounds(f)})
		t = append(t, fieldTable(f.Fields, prefix+f.Name+".")...)
	}
	return t
}

// bounds returns a field's constraints: " (required; 1 to 10; one of: a, b)".
func bounds(f module.Field) string {
	var words []string
	if f.Required {
		words = append(words, "required")
	}
	if f.Default != "" {
		words = append(words, "default "+f.Default)
	}
	switch {
	case f.Min != "" && f.Max != "":
		words = append(words, f.Min+" to "+f.Max)
	case f.Min != "":
		words = append(words, "at least "+f.Min)
	case f.Max != "":
		words = append(words, "at most "+f.Max)
	}
	if len(f.Enum) > 0 {
		words = append(words, "one of: "+strings.Join(f.Enum, ", "))
	}
	if f.Pattern != "" {
		words = append(words, fmt.Sprintf("matches %s", f.Pattern))
	}
	if len(words) == 0 {
		return ""
	}
	return " (" + strings.Join(words, "; ") + ")"
}

func isModule(a *cli.App, cmd *cobra.Command, word string) (bool, error) {
	conn, err := a.Dial(cmd.Context())
	if err != nil {
		return false, err
	}
	defer conn.Close()

	_, err = conn.Fleet.Modules(cmd.Context(), &apipb.ModulesRequest{Name: strings.ToLower(word)})
	return call.CodeOf(err) != call.NotFound, nil
}
