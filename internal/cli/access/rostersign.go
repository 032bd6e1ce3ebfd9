package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/modules/textdiff"
	"dominion/internal/trust/roster"
	"dominion/internal/trust/sshsig"
	"dominion/internal/work/builtin"
)

var errNoDraft = errors.New("no draft of the roster is waiting for signatures; see: dominion roster status")

// proposal carries the next version of the roster to the overlord.
type proposal struct {
	a               *app
	key             string // It is the value of --key.
	isDryRun        bool   // isDryRun stops roster edit before it signs.
	isForced        bool   // isForced is the value of --force.
	conn            *client.Conn
	previous, draft *client.Roster // Each may be nil.
}

func (p *proposal) register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&p.key, "key", "", "sign with the ssh key in `FILE`, which may be another keeper's")
}

// registerForce is for the commands that call checkNoFork.
func (p *proposal) registerForce(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&p.isForced, "force", false, "sign even if machines have a roster version that the overlord "+
		"does not have")
}

// checkNoFork refuses a version that machines could never take. A machine may lie, so --force overrides it.
func (p *proposal) checkNoFork(ctx context.Context, v *client.Roster) error {
	if p.previous == nil || p.isForced {
		return nil
	}
	states, err := p.conn.RosterStates(ctx)
	if err == nil {
		err = roster.CheckNoFork(p.previous.Roster, v.Roster, states)
	}
	if err != nil {
		return fmt.Errorf("%w; if that cannot be done, see docs/reference/security.md before you add --force", err)
	}
	return nil
}

// action reads the present versions before it runs a command.
func (p *proposal) action(run func(context.Context, []string) error) func(*cobra.Command, []string) error {
	return p.a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) (err error) {
		p.conn = conn
		if p.previous, p.draft, err = conn.RosterDraft(ctx); err != nil {
			return err
		}
		return run(ctx, words)
	})
}

func (p *proposal) parse(text []byte) (*client.Roster, error) {
	r, err := roster.Parse(text)
	if err == nil {
		err = cmp.Or(r.Misread, r.Policy.CheckArguments(builtin.Complete(nil)))
	}
	if err != nil {
		return nil, cli.Usagef("%v", err)
	}
	return &client.Roster{Roster: r}, nil
}

// show prints all that a version changes, and returns the warnings.
func (p *proposal) show(ctx context.Context, v *client.Roster) []string {
	text := string(v.Text)
	if p.previous != nil {
		if diff, cut := textdiff.Unified("roster", p.previous.Text, v.Text); cut == 0 && strings.Contains(diff, "\n@@") {
			text = diff
		}
	}
	p.a.Note("%s", text)
	return p.warn(ctx, v)
}

// warn prints and returns the ways around a version, and what it takes away.
func (p *proposal) warn(ctx context.Context, v *client.Roster) []string {
	warnings := findWaysAround(ctx, p.conn, v, listTreeNames(ctx, p.conn))
	if p.previous != nil {
		warnings = slices.Concat(warnings, describeKeyChanges(p.previous, v), listStops(ctx, p.conn, v),
			listFreedLogins(ctx, p.conn, p.previous, v))
	}
	for _, text := range warnings {
		p.a.Note("warning: %s", ui.EscapeLine(p.a.AddressHints(text)))
	}
	return warnings
}

func describeKeyChanges(previous, v *client.Roster) (warnings []string) {
	for _, name := range previous.People {
		lost := slices.DeleteFunc(previous.KeysOf(name), func(k sshsig.Key) bool { return v.OwnerOf(k) == name })
		if len(lost) > 0 {
			warnings = append(warnings,
				name+" loses a key; schedules, rules and waiting orders that this key has signed or approved will stop")
		}
		for _, key := range lost {
			if heir := v.OwnerOf(key); heir != "" {
				warnings = append(warnings,
					fmt.Sprintf("a key of %s STAYS VALID, because it is also listed for %s; to prevent that, remove "+
						"that line too",
						name, heir))
			}
		}
	}
	if !slices.Equal(previous.Roots, v.Roots) {
		warnings = append(warnings, "this version CHANGES THE ROOT KEYS; compare them with dominion pin on the new overlord")
	}
	return warnings
}

// send signs a version if the user can, and proposes it.
func (p *proposal) send(ctx context.Context, v *client.Roster) error {
	v, err := p.conn.SignRoster(ctx, p.previous, v, p.key)
	if err != nil {
		return err
	}
	if key, _ := sshsig.KeyOf(p.key); slices.Contains(v.KeysOf(p.conn.Login().Operator), key) {
		if err := p.conn.RememberKey(p.key); err != nil {
			return err
		}
	}
	return p.propose(ctx, v)
}

func (p *proposal) propose(ctx context.Context, v *client.Roster) error {
	v, err := p.conn.ProposeRoster(ctx, p.previous, v)
	if err != nil {
		return err
	}
	if p.draft != nil && p.draft.Digest != v.Digest {
		p.a.Note("this has replaced the draft %s", roster.Shorten(p.draft.Digest))
	}
	return p.a.reportVersion(p.previous, v)
}

func (a *app) reportVersion(previous, v *client.Roster) error {
	doc := document.RosterOf(previous, v)
	switch {
	case a.Output != cli.OutText:
		return a.Document(doc)
	case doc.Lacks != "":
		return a.Text("%s\nto sign it, a keeper must run: dominion roster sign %s\n",
			doc.Lacks, roster.Shorten(v.Digest))
	case v.Serial == 1:
		return a.Text("version 1 is in force; install it on machines with: dominion roster adopt TARGET\n")
	}
	return a.Text("version %d is in force; see: dominion roster status\n", v.Serial)
}

func (a *app) rosterSignCmd() *cobra.Command {
	p := proposal{a: a}
	var yes bool
	var signature string
	cmd := &cobra.Command{
		Use: "sign [DIGEST]", Short: "Read the roster's draft, and sign it",
		Long: `Sign shows what the draft changes, and asks whether you want to sign it. The
draft comes into force as soon as it has all the signatures that it needs.

Get DIGEST from the draft's author, over a channel that the overlord does not
control. Reading the draft is not enough, because you cannot tell an attacker's
public key from a colleague's by looking at it.`,
		Example: `  # Read and sign
  dominion roster sign

  # Add the result of: ssh-keygen -Y sign -n dominion-roster -f KEY roster.yaml
  dominion roster sign --signature roster.yaml.sig`,
		Args: cli.Args(0, 1, "at most one digest of a draft"), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: p.action(func(ctx context.Context, words []string) error {
			word := strings.TrimPrefix(strings.ToLower(cmp.Or(words...)), "sha256:")
			switch {
			case p.draft == nil:
				return errNoDraft
			case !strings.HasPrefix(p.draft.Digest, "sha256:"+word):
				return fmt.Errorf("the current draft does not have the digest %.64s; find out who replaced it, and "+
					"see: dominion roster show --draft", word)
			case yes && signature == "" && len(word) < idLength:
				return cli.Usagef("--yes needs at least %d characters of the draft's digest", idLength)
			}
			if err := p.checkNoFork(ctx, p.draft); err != nil {
				return err
			}
			if signature != "" {
				return p.addSignature(ctx, signature)
			}
			return p.signDraft(ctx, yes)
		}),
	}
	p.register(cmd)
	p.registerForce(cmd)
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation; needs DIGEST")
	cmd.Flags().StringVar(&signature, "signature", "",
		"do not sign, but add the signature in `FILE` that a keeper made offline")
	cmd.MarkFlagsMutuallyExclusive("key", "signature")
	return cmd
}

func (p *proposal) signDraft(ctx context.Context, yes bool) error {
	v, name := p.draft, p.conn.Login().Operator
	isKeeper := func(r *roster.Roster) bool { return slices.Contains(r.Keepers, name) }
	if p.key == "" && !slices.ContainsFunc(v.ListJudges(p.previous), isKeeper) {
		return errors.New("you are not a keeper; use a keeper's login, or a keeper's key with --key FILE")
	}
	p.show(ctx, v)
	signers := strings.Join(document.RosterOf(p.previous, v).SignedBy, ", ")
	p.a.Note("version %d (%s) is signed by %s", v.Serial, roster.Shorten(v.Digest), cmp.Or(signers, "NOBODY"))
	if !yes {
		if err := p.a.AskYes(ctx, "Sign it?", "run: dominion roster sign --yes "+v.Digest); err != nil {
			return err
		}
	}
	return p.send(ctx, v)
}

func (p *proposal) addSignature(ctx context.Context, file string) error {
	v := &client.Roster{Roster: p.draft.Roster}
	signature, err := sshsig.ReadFile(file)
	if err == nil {
		signature, err = sshsig.Unarmour(signature)
	}
	if err == nil {
		v, err = v.With(signature)
	}
	if err == nil && len(v.Trim(p.previous).Signatures()) == 0 {
		err = errors.New("the signing key does not belong to a keeper")
	}
	if err != nil {
		return cli.Usagef("--signature %s: %v", file, err)
	}
	return p.propose(ctx, v)
}
