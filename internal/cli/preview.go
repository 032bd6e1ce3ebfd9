package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/internal/front/admin"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/text/preview"
)

// PreviewFlag adds --dry-run to a command that changes a setting.
func PreviewFlag(cmd *cobra.Command, to *bool) {
	cmd.Flags().BoolVar(to, "dry-run", false, "show what would change, and change nothing")
}

// Setting names what a command changes.
type Setting struct {
	Kind string // Kind is group, rules, schedule or alert.
	Name string
}

// String returns the setting as a part of a sentence.
func (s Setting) String() string {
	switch s.Kind {
	case "rules":
		return "the rules for " + s.Name
	case "alert":
		return "the alert destination " + s.Name
	}
	return "the " + s.Kind + " " + s.Name
}

// ShowPreview prints what a command would do to a setting, or returns err, which is the error of its preview.
func (a *App) ShowPreview(s Setting, p *apipb.Preview, err error) error {
	switch {
	case err != nil:
		return err
	case a.Output != OutText:
		return a.Document(document.SettingPreviewOf(s.Kind, s.Name, p))
	case !preview.Changes(p):
		return a.ShowDifferences("would not change "+s.String(), p)
	}
	return a.ShowDifferences("would "+p.GetAction()+" "+s.String(), p)
}

// ShowPreviewAnswer is ShowPreview for the results of an RPC.
func (a *App) ShowPreviewAnswer(s Setting, resp *apipb.Preview, err error) error {
	if err != nil {
		return a.ShowPreview(s, nil, err)
	}
	return a.ShowPreview(s, resp, nil)
}

// ShowDifferences prints a heading and the lines of a preview as text. p may be nil.
func (a *App) ShowDifferences(heading string, p *apipb.Preview) error {
	lines := []string{ui.EscapeLine(heading)}
	add := func(colour, sign, name, value string) {
		if value != "" {
			lines = append(lines, "  "+a.Painter().Paint(colour, ui.EscapeLine(sign+" "+name+": "+value)))
		}
	}

	for _, d := range p.GetDifferences() {
		name := d.GetField()
		if d.GetMachines() != "" {
			name += " of " + d.GetMachines()
		}
		add(ui.Red, "-", name, d.GetBefore())
		add(ui.Green, "+", name, d.GetAfter())
	}
	for _, note := range p.GetNotes() {
		lines = append(lines, "  note: "+ui.EscapeLine(a.AddressHints(note)))
	}
	return a.Write([]byte(strings.Join(lines, "\n") + "\n"))
}

// NoteUnchanged says that a setting was already as a command has asked. Standard output stays as after a change.
func (a *App) NoteUnchanged(s Setting) {
	a.Note("%s", admin.DescribeUnchanged(s.String()))
}
