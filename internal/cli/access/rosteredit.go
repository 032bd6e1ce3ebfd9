package access

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/document"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
)

func (a *app) rosterEditCmd() *cobra.Command {
	p := proposal{a: a}
	var file string
	cmd := &cobra.Command{
		Use: "edit", Short: "Draft the next version of the roster, and sign it",
		Long: `Edit opens the roster in $VISUAL or $EDITOR, and signs the result as the draft
of the next version. This draft replaces any earlier draft.

Before you sign, edit shows the difference, every way in which the roster could
be bypassed, and the schedules, rules and orders that the new version would
stop.

Do not change the keys serial, previous and fleet; edit sets them itself.`,
		Example: `  # Change the roster
  dominion roster edit

  # Use an edited copy of the output of roster show
  dominion roster edit --file roster.yaml

  # Only see what that file would stop
  dominion roster edit --file roster.yaml --dry-run`,
		Args: cli.Args(0, 0, "flags only"),
		RunE: p.action(func(ctx context.Context, _ []string) error {
			if p.previous == nil {
				return errNoRoster
			} else if file != "" {
				return p.proposeFile(ctx, file)
			}
			return p.editCopy(ctx)
		}),
	}
	p.register(cmd)
	p.registerForce(cmd)
	cmd.Flags().StringVar(&file, "file", "", "read the new roster from `FILE`; - is standard input")
	cmd.Flags().BoolVar(&p.isDryRun, "dry-run", false, "show the difference and the warnings, and sign nothing")
	return cmd
}

func (p *proposal) editCopy(ctx context.Context) error {
	editor := cmp.Or(p.a.Getenv("VISUAL"), p.a.Getenv("EDITOR"))
	if editor == "" && !p.a.InTerm {
		return cli.Usagef("cannot open an editor without a terminal; use --file FILE")
	}
	f, err := os.CreateTemp("", "roster-*.yaml")
	if err != nil {
		return err
	}
	_, err = f.Write(p.previous.Text)
	//nolint:noctx,gosec // The user has chosen the editor, and Ctrl-C is meant for it.
	cmd := exec.Command("sh", "-c", cmp.Or(editor, "vi")+` "$1"`, "sh", f.Name())
	cmd.Stdin, cmd.Stdout, cmd.Stderr = p.a.Stdin, p.a.OutFile, p.a.Stderr
	if err = cmp.Or(err, f.Close()); err == nil {
		err = cmd.Run()
	}
	if err != nil {
		err = fmt.Errorf("run the editor: %w", err)
	} else if err = p.proposeFile(ctx, f.Name()); err == nil && !p.isDryRun {
		return os.Remove(f.Name())
	}
	if now, _, unread := p.conn.RosterDraft(ctx); unread == nil && now != nil && now.Digest != p.previous.Digest {
		p.a.Note("version %d took effect while you were editing; your edits are saved in %s; apply them again with: "+
			"dominion roster edit", now.Serial, f.Name())
		return err
	}
	p.a.Note("your edits are saved; continue with: dominion roster edit %s", p.formatEditFlags(f.Name()))
	return err
}

// formatEditFlags returns the flags that repeat an edit with a file. A signature cannot be taken back, so a dry run
// stays one.
func (p *proposal) formatEditFlags(file string) string {
	words := []string{"--file", file}
	if p.key != "" {
		words = append(words, "--key", p.key)
	}
	if p.isDryRun {
		words = append(words, "--dry-run")
	}
	return strings.Join(cli.QuoteWords(words), " ")
}

func (p *proposal) proposeFile(ctx context.Context, file string) error {
	text, err := cli.ReadText(p.a.Stdin, file, 2*roster.MaxText)
	if err != nil {
		return cli.Usagef("%s: %v", file, err)
	}
	text = roster.Respell(text)
	given, err := p.parse(text) // Its errors have the numbers of the user's lines.
	if err != nil {
		return err
	}
	old := p.previous
	if given.Previous != old.Digest && (given.Serial != old.Serial || given.Previous != old.Previous) {
		return cli.Usagef("the file is not based on version %d, and would undo that version's changes; "+
			"start again from: dominion roster show", old.Serial)
	}
	if bytes.Equal(old.Succeed(text), old.Succeed(old.Text)) {
		if p.a.Output == cli.OutText {
			return p.a.Text("nothing has changed\n")
		}
		return p.a.reportVersion(nil, old)
	}
	if err := policy.CheckApprovers(given.Policy, old.Policy); err != nil {
		return cli.Usagef("%v", err)
	}
	return p.proposeText(ctx, text)
}

func (p *proposal) proposeText(ctx context.Context, text []byte) error {
	v, err := p.parse(p.previous.Succeed(text))
	root, noRoot := p.conn.Root()
	if err = cmp.Or(err, noRoot); err != nil {
		return err
	} else if !slices.Contains(v.Roots, pki.Pin(root)) {
		return cli.Usagef("this overlord's root key is missing from the roster's \"roots\" list, so all machines " +
			"would leave this overlord; " +
			"see: dominion roster move --help")
	}
	if err := p.checkNoFork(ctx, v); err != nil {
		return err
	}
	if warnings := p.show(ctx, v); p.isDryRun {
		return p.reportDryRun(v, warnings)
	}
	if p.a.InTerm {
		if err := p.a.AskYes(ctx, "Sign it?", ""); err != nil {
			return err
		}
	}
	return p.send(ctx, v)
}

func (p *proposal) reportDryRun(v *client.Roster, warnings []string) error {
	if p.a.Output == cli.OutText {
		return p.a.Text("this would be version %d; nothing was signed\n", v.Serial)
	}
	doc := document.RosterOf(p.previous, v)
	doc.Warnings = warnings
	return p.a.Document(doc)
}

func (a *app) rosterMoveCmd() *cobra.Command {
	p := proposal{a: a}
	var address, stay, fleet string
	cmd := &cobra.Command{
		Use: "move", Short: "Move the fleet to a new root key, for example after a theft",
		Long: `Set up a new overlord, log in to it, and run this command with that login. Move
sends the new overlord the roster that your computer has saved. Then it drafts a
version of the roster that names only the new root key. Once the keepers have
signed that version, the machines fetch it and ask to enrol with the new
overlord.

The machines look for the new version at the address that they already know, so
give the new overlord the old one's DNS name or IP address.`,
		Example: `  # The new overlord has the old one's address
  dominion roster move

  # Give the machines another address, but not those below sub-overlords
  dominion roster move --address new.example.org --stay 'dc2-*'`,
		Args: cli.Args(0, 0, "flags only"),
		RunE: p.action(func(ctx context.Context, _ []string) error {
			root, err := p.conn.Root()
			if err != nil {
				return err
			}
			if p.previous, err = p.conn.PublishRoster(ctx, fleet); p.previous == nil {
				return cmp.Or(err, errNoRoster)
			}
			if slices.Equal(p.previous.Roots, []string{pki.Pin(root)}) && address+stay == "" {
				return errors.New("the roster already has this overlord's root key; run this command with your " +
					"login for the new overlord")
			}
			quote := func(value string) string { return map[bool]string{true: strconv.Quote(value)}[value != ""] }
			text := roster.SetKey(p.previous.Text, "roots", pki.Pin(root))
			return p.proposeText(ctx, roster.SetKey(roster.SetKey(text, "stay", quote(stay)), "address", quote(address)))
		}),
	}
	p.register(cmd)
	p.registerForce(cmd)
	cmd.Flags().StringVar(&address, "address", "",
		"tell machines to enrol at `ADDR` (default: the address to which they connect now)")
	cmd.Flags().StringVar(&stay, "stay", "", "let the machines of `TARGET` keep their current overlord address")
	cmd.Flags().StringVar(&fleet, "fleet", "", fleetFlagHelp)
	return cmd
}
