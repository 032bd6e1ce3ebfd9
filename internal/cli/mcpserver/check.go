package mcpserver

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/admin"
	"dominion/internal/front/assistant"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/roster"
	"dominion/internal/trust/sshsig"
)

func (a *app) checkCmd() *cobra.Command {
	var key string
	cmd := &cobra.Command{
		Use: "check", Short: "Show what an assistant's login may read and propose",
		Long: `Check runs the same checks as "dominion mcp" at startup. It fails if the login
could change anything without a person's approval, and says how to limit it. It
warns if the login can read other people's jobs, or if this account can also use
the key of another person. It names the sub-overlords that need a check or an
upgrade of their own.`,
		Example: `  # Check the login named assistant
  dominion mcp check --context assistant`,
		Args: cli.Args(0, 0, "flags only; specify the login with --context"),
	}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, _ []string) error {
		file, err := a.chooseKey(conn, key)
		if err != nil {
			return err
		}
		access, err := inspectLogin(ctx, conn, file)
		if err != nil {
			return err
		}
		ofSubs, err := describeSubOverlords(ctx, conn, access)
		if err != nil {
			return err
		}
		access.Warnings = append(access.Warnings, ofSubs...)
		return a.showAccess(access)
	})
	addKeyFlag(cmd, &key)
	return cmd
}

func (a *app) showAccess(access *assistant.Access) error {
	if a.Output != cli.OutText {
		return a.Document(access)
	}

	proposes := phrase.Plural(len(access.Proposes), "method") + ", each after an approval"
	if len(access.Proposes) == 0 {
		proposes = "nothing, until its lines are added to both the roster and the policy; see: dominion mcp setup " +
			access.Operator
	}
	reads := phrase.Plural(len(access.Reads), "method")
	if len(access.Reads) == 0 {
		reads = "only what the overlord has stored; to let it call methods, add the policy lines printed by: " +
			"dominion mcp setup " + access.Operator
	}
	rows := ui.Table{
		{"login", access.Operator + ", which cannot change anything without approval"},
		{"reads", reads},
		{"proposes", proposes},
	}
	for _, warning := range access.Warnings {
		rows = append(rows, []string{"warning", warning})
	}
	return a.Text("%s", a.FormatPairs(rows))
}

// inspectLogin is assistant.CheckAccess with the checks of this computer's keys.
func inspectLogin(ctx context.Context, conn *client.Conn, key string) (*assistant.Access, error) {
	access, err := assistant.CheckAccess(ctx, conn)
	if err != nil {
		return nil, err
	}
	access.Warnings = slices.Concat([]string{}, access.Warnings, describeOtherLogins(access.Operator))
	if !access.NeedsKey() {
		return access, nil
	}

	version, err := conn.Roster(ctx)
	if err != nil {
		return nil, err
	}
	public, err := sshsig.KeyOf(key)
	if _, missing := os.Stat(key); err != nil || missing != nil {
		return nil, call.Errorf(call.Denied, "the roster requires a signature from %s, but no ssh key was found in "+
			"%s; specify the key file with --key", access.Operator, key)
	}
	if version.OwnerOf(public) != access.Operator {
		return nil, call.Errorf(call.Denied, "the key in %s is not listed in the roster for %s; specify the correct "+
			"file with --key, and check %s", key, access.Operator, keyVariable)
	}

	if serial, _ := conn.ServedRoster(); serial == 0 { // This account remembers a roster that the overlord has forgotten.
		access.Proposes = []string{}
		access.Warnings = append(access.Warnings, "the overlord has no roster, so it accepts no proposals; ask a "+
			"keeper to run: "+
			"dominion roster status")
	}
	gaps, err := describeGaps(ctx, conn, access)
	access.Warnings = slices.Concat(access.Warnings, gaps, describeOtherKeys(version, access.Operator))
	return access, err
}

// describeGaps warns of temporary rights, and of machines that count no approvals.
func describeGaps(ctx context.Context, conn *client.Conn, access *assistant.Access) (warnings []string, _ error) {
	requests, err := conn.Requests(ctx)
	if err != nil {
		return nil, err
	}
	for _, r := range requests {
		if r.Kind == roster.Right && r.State == roster.Approved && r.Author == access.Operator {
			warnings = append(warnings, fmt.Sprintf("this login has a temporary right (%s), which an assistant with "+
				"a shell can use WITHOUT FURTHER APPROVAL; to revoke it, an approver runs: dominion reject %s",
				r.Summary, r.ID))
		}
	}

	states, err := conn.RosterStates(ctx)
	if unprotected := admin.ListUnprotected(states); len(unprotected) > 0 && len(access.Proposes) > 0 {
		adopt := "dominion roster adopt '*'"
		if access.HasSubOverlords() {
			adopt += " --delegate"
		}
		warnings = append(warnings, fmt.Sprintf("the roster is not installed on %s, so only the overlord enforces "+
			"approvals; ask a keeper to run: %s",
			phrase.FoldedNames(unprotected), adopt))
	}
	return warnings, err
}

// describeOtherLogins warns of the logins that an assistant with a shell could use in place of its own.
func describeOtherLogins(operator string) (warnings []string) {
	var others []string
	dir, _ := client.ContextsDir()  // The assistant's login has come from there.
	logins, _ := client.Logins(dir) // A login that cannot be read cannot be used.
	for _, l := range logins {
		if l.Operator != operator && l.Problem == "" {
			others = append(others, l.Context)
		}
	}
	if _, err := os.Stat(filepath.Join(client.DefaultState, client.Socket)); err == nil {
		others = append(others, "root's socket")
	}

	if others == nil {
		return nil
	}
	return []string{fmt.Sprintf("this account also has other logins (%s); if the assistant has a shell, it can use "+
		"their rights, so run it in an account of its own", strings.Join(others, ", "))}
}

// describeOtherKeys warns of people's keys that this account can use without a touch or a passphrase.
func describeOtherKeys(version *client.Roster, operator string) (warnings []string) {
	home, _ := os.UserHomeDir() // Without a home there are no files.
	files, _ := filepath.Glob(filepath.Join(home, ".ssh", "*"))
	others := slices.DeleteFunc(slices.Clone(version.People), func(name string) bool { return name == operator })
	for _, signer := range sshsig.Find(version.KeysOf(others...), files) {
		if !signer.NeedsPerson() {
			warnings = append(warnings, fmt.Sprintf("this account can sign as %s without a passphrase or a touch of "+
				"a security key; if the assistant has a "+
				"shell, it can approve its own proposals, so run it in another account, or use a FIDO2 key",
				version.OwnerOf(signer.Key)))
		}
	}
	return slices.Compact(warnings)
}
