package monitor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/minion/rules"
	"dominion/internal/text/shellword"
	"dominion/internal/trust/consent"
)

func (a *app) ruleSignCmd() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "sign GROUP",
		Short: "Take over the rules that another operator signed",
		Long: `Sign puts your own signature on the existing rules of a group. Use it, for
example, when the rules have stopped because their signer was revoked.

If the fleet has a roster (the signed list of people that machines obey), sign
shows the rules and asks for confirmation. Without a terminal, you must use
--yes in two cases: if nobody on the roster has signed the rules, or if this
computer has signed a later version than the overlord has.`,
		Example: `  # Sign a group's rules yourself
  dominion rule sign @db`,
		Args: cli.Args(1, 1, "a group or '*'"),

		ValidArgsFunction: a.CompleteGroup,
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			takeOver := func(d *groupRules) error { return a.takeOverRules(ctx, d, yes) }
			return a.changeRules(ctx, conn, words[0], false, takeOver)
		}),
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "if the fleet has a roster: do not ask for confirmation")
	return cmd
}

// rulesOrigin says what is proven of the rules that an operator of a roster is about to sign again.
type rulesOrigin struct {
	isLast bool   // isLast reports whether this computer has signed this version last.
	doubt  string // doubt is the reason why the overlord may have chosen the rules, or empty.
}

func findSignedRules(v *client.Roster, doc rules.Document) (consent.Document, error) {
	dir, err := client.ContextsDir()
	return consent.FindRules(dir, v.Fleet, doc.Overlord, doc.Group), err
}

// checkOrigin sets the origin of rules that the overlord has served.
func (d *groupRules) checkOrigin(v *client.Roster) error {
	if len(d.Rules) == 0 {
		return nil
	}
	remembered, err := findSignedRules(v, d.Document)
	if err != nil {
		return err
	}

	standing := remembered.Compare(d.Serial, d.Signed.Body)
	d.origin = &rulesOrigin{isLast: standing == consent.Last}
	switch {
	case v.CheckAuthor(d.Claim) != nil:
		d.origin.doubt = "nobody in the roster has signed these rules"
	case standing == consent.Outdated:
		d.origin.doubt = "this computer has signed a later version of these rules"
	}
	return nil
}

// takeOverRules has the operator agree to the rules as they are.
func (a *app) takeOverRules(ctx context.Context, d *groupRules, yes bool) error {
	d.revoked, d.isTakenOver = false, true
	if d.origin == nil {
		return nil
	}
	doubt := d.origin.doubt
	a.showServedRules(d)
	d.origin = nil
	if doubt != "" {
		a.Note("dominion rule: %s, so a compromised overlord could have supplied them", doubt)
	}
	if yes || !a.InTerm && doubt == "" {
		return nil
	}
	return a.AskYes(ctx, "Sign these rules?", "if they are correct, run: dominion rule sign --yes "+
		shellword.Quote(d.Group))
}

// checkKeptRules refuses a change that would sign doubtful rules along with it. It shows the rules of served unless
// this computer has signed them last.
func (a *app) checkKeptRules(served, next *groupRules) error {
	switch origin := next.origin; {
	case origin == nil || len(next.Rules) == 0:
	case origin.doubt != "":
		return fmt.Errorf("%s, so a compromised overlord could have supplied them; review and sign them first: "+
			"dominion rule sign %s",
			origin.doubt, shellword.Quote(next.Group))
	case !origin.isLast:
		a.showServedRules(served)
	}
	return nil
}

// noteTakeover names the rules of another signer that a change is about to sign along with it.
func (a *app) noteTakeover(conn *client.Conn, served, next *groupRules) {
	var kept []string
	for _, r := range served.Rules {
		if slices.Contains(next.Rules, r) {
			kept = append(kept, r.Name)
		}
	}
	if len(kept) == 0 || next.isTakenOver {
		return
	}

	signer := served.Signer.Identity.Name
	if signer != cmp.Or(conn.Login().Operator, "root") {
		a.Note("dominion rule: this change makes you the signer of %s instead of %s, because all rules of a group "+
			"have one signer; the rules will stop if you are removed. To become their signer again, %[2]s runs: "+
			"dominion rule sign %s",
			strings.Join(kept, ", "), signer, shellword.Quote(next.Group))
	}
}

// showServedRules prints the rules from their signed bytes. A later list from the overlord could have others.
func (a *app) showServedRules(d *groupRules) {
	a.Note("dominion rule: your signature also covers these existing rules for %s, last signed by %s:",
		d.Group, d.Signer.Identity.Name)
	for _, r := range d.Rules {
		when := r.When
		if sections := r.Outside(); sections != nil {
			when = "changes outside Dominion: " + strings.Join(sections, ", ")
		}
		a.Note("  %q: when %q, critical %q, for %s, every %s, text %q", r.Name, when, r.Critical, r.For, r.Every, r.Text)
	}
}

// rememberRules records a version that the overlord has accepted.
func (a *app) rememberRules(v *client.Roster, doc rules.Document, body []byte) {
	remembered, err := findSignedRules(v, doc)
	if err == nil {
		err = remembered.Remember(doc.Serial, body)
	}
	if err != nil {
		a.Note("dominion rule: cannot record the new version of the rules on this computer: %v", err)
	}
}
