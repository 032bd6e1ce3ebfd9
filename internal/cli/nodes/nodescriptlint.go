package nodes

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/front/ui"
	"dominion/internal/provision/nodescript"
	"dominion/internal/text/phrase"
)

// findingDoc is one trap that nodescript lint found.
type findingDoc struct {
	Script string `json:"script"` // relative to nodescripts/
	Line   int    `json:"line,omitempty"`
	Trap   string `json:"trap"`
	Text   string `json:"text"`
}

func (a *app) nodescriptLintCmd() *cobra.Command {
	var f statedirFlag
	var rulesWord string
	cmd := &cobra.Command{
		Use: "lint [STATE]", Short: "Find common mistakes in node scripts",
		Long: `Lint reads all node scripts, or those of one state, without running them. It finds:

  - commands that run on the overlord but seem meant for the node
  - variables that nothing sets
  - a last command that can fail
  - syntax errors, DOS line ends, byte-order marks and missing interpreters
  - wrong names, modes and directories

To suppress the findings for a line, add a comment with lint:ok to it. The exit
status is 1 if lint finds anything.`,
		Example: `  # Check all scripts
  dominion nodescript lint
  # Check the scripts of state init, with one JSON object for each finding
  dominion nodescript lint init -o jsonl`,
		Args: cli.Args(0, 1, "at most one state"),
	}
	cmd.RunE = a.Action(func(ctx context.Context, _ *cobra.Command, words []string) error {
		rules, err := nodescript.ParseRules(rulesWord)
		if err != nil {
			return cli.Usagef("--%v", err)
		}
		state := ""
		if len(words) > 0 {
			if state, err = nodescript.ParseState(words[0]); err != nil {
				return cli.Usagef("%v", err)
			}
		}
		dir, err := f.Find(ctx, a.App)
		if err != nil {
			return err
		}
		t, err := nodescript.Open(dir)
		if err != nil {
			return err
		}
		defer t.Close()
		found, err := t.Lint(rules, state)
		if err != nil {
			return err
		}
		return a.showFindings(found)
	})
	f.on(cmd)
	rulesFlag(cmd, &rulesWord)
	return cmd
}

func (a *app) showFindings(found []nodescript.Finding) error {
	rows := make([]findingDoc, 0, len(found))
	for _, f := range found {
		rows = append(rows, findingDoc{f.Path, f.Line, string(f.Trap), f.Text})
	}
	var err error
	if a.Output != cli.OutText {
		err = cli.List(a.App, "findings", rows, nil, nil)
	}
	for _, f := range found {
		if err == nil && a.Output == cli.OutText {
			err = a.Write([]byte(ui.EscapeLine(f.String()) + "\n"))
		}
	}
	if err == nil && len(found) > 0 {
		err = fmt.Errorf("%s", phrase.Plural(len(found), "finding"))
	}
	return err
}

// installDoc is one script of nodescript install.
type installDoc struct {
	Script string `json:"script"`
	Did    string `json:"did"` // wrote, unchanged, replaced, kept
}

func (a *app) nodescriptInstallCmd() *cobra.Command {
	var f statedirFlag
	var replace bool
	cmd := &cobra.Command{
		Use: "install", Short: "Write the standard scripts 00-init and 90-finish",
		Long: `Install writes two scripts to STATEDIR/nodescripts/init/all. 00-init stops a
disabled node, mounts /proc, /sys and /dev, sets a clock that is more than a
minute wrong, and defines helper functions. 90-finish cleans up.

If one of these files exists with different content, install keeps it and exits
with status 1, unless you give --replace.`,
		Example: `  # Write the scripts for the overlord of this host
  dominion nodescript install
  # Overwrite older or edited versions
  dominion nodescript install --replace`,
		Args: cli.Args(0, 0, "flags only"),
	}
	cmd.RunE = a.Action(func(ctx context.Context, _ *cobra.Command, _ []string) error {
		dir, err := f.findForChange(ctx, a.App)
		if err != nil {
			return err
		}
		done, err := nodescript.Install(dir, replace)
		if err != nil {
			return err
		}
		var rows []installDoc
		kept := 0
		for _, d := range done {
			rows = append(rows, installDoc{d.Path, string(d.Did)})
			if d.Did == nodescript.Kept {
				kept++
			}
		}
		if err := cli.List(a.App, "scripts", rows, []string{"SCRIPT", "DID"}, func(d installDoc) []string { return []string{d.Script, d.Did} }); err != nil {
			return err
		}
		if kept > 0 {
			const text = "kept %s with different content; to overwrite, run the command again with --replace"
			return fmt.Errorf(text, phrase.Plural(kept, "file"))
		}
		return nil
	})
	f.on(cmd)
	cmd.Flags().BoolVar(&replace, "replace", false, "overwrite existing scripts whose content differs")
	return cmd
}
