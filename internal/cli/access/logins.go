package access

import (
	"cmp"
	"context"
	"crypto"
	"crypto/x509"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
)

func describeLogin(l client.Login) string {
	text := "until " + phrase.StampOf(&l.Until)
	if time.Now().After(l.Until) {
		text = "ended " + phrase.StampOf(&l.Until)
	}
	if l.SignOn {
		text += ", single sign-on"
	}
	if l.InAgent {
		text += ", key in ssh-agent"
	}
	return cmp.Or(l.Problem, text)
}

func (a *app) listLogins(dir string) error {
	logins, err := client.Logins(dir)
	if err != nil {
		return err
	}
	head := []string{"CONTEXT", "CURRENT", "OPERATOR", "OVERLORD", "LOGIN"}
	return cli.List(a.App, "logins", logins, head, func(l client.Login) []string {
		current := map[bool]string{true: "yes", false: "no"}[l.Current]
		return []string{l.Context, current, l.Operator, l.Overlord, describeLogin(l)}
	})
}

func (a *app) useLogin(dir, name string) error {
	oc, err := client.FindContext(dir, name, "")
	if err == nil {
		err = client.UseContext(dir, oc.Name)
	}
	if err == nil {
		a.Note("dominion login: the current context is %s", oc.Name)
	}
	return err
}

func completeLogins(*cobra.Command, []string, string) (names []string, _ cobra.ShellCompDirective) {
	dir, _ := client.ContextsDir() // Completion shows no errors.
	logins, _ := client.Logins(dir)
	for _, l := range logins {
		names = append(names, l.Context)
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

func (a *app) logoutCmd() *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use: "logout [CONTEXT]", Short: "Delete a login from this computer",
		Long: `Logout deletes the key and the certificate of a login from this computer.
Without CONTEXT it deletes the current login. Jobs and schedules that were
signed with the login keep running.

Logout does not revoke the certificate, so a copy of the key would still work.
To prevent that, use dominion cert revoke.`,
		Example: `  # Delete the current login
  dominion logout
  # Delete all of them
  dominion logout --all`,
		Args: cli.Args(0, 1, "a context"), ValidArgsFunction: completeLogins,
	}
	cmd.RunE = a.Action(func(_ context.Context, _ *cobra.Command, names []string) error {
		dir, err := client.ContextsDir()
		switch {
		case err != nil:
			return err
		case all && len(names) > 0:
			return cli.Usagef("specify either a context or --all, not both")
		case all:
			names, _ = completeLogins(nil, nil, "")
		case len(names) == 0:
			oc, err := client.FindContext(dir, cmp.Or(a.Context, a.Getenv("DOMINION_CONTEXT")), a.Overlord)
			if err != nil {
				return err
			}
			names = []string{oc.Name}
		}
		for _, name := range names {
			if err := client.Logout(dir, name); err != nil {
				return err
			}
			a.Note("dominion logout: deleted the login %s", name)
		}
		if a.Output != cli.OutText {
			return a.Document(map[string][]string{"deleted": append([]string{}, names...)})
		}
		return nil
	})
	cmd.Flags().BoolVar(&all, "all", false, "delete every login")
	return cmd
}

func (a *app) whoamiCmd() *cobra.Command {
	return &cobra.Command{
		Use: "whoami", Short: "Show your name, teams and rights",
		Example: `  # See what you may do
  dominion whoami`,
		Args: cli.Args(0, 0, "nothing"),
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, _ []string) error {
			resp, err := conn.Access.ShowPolicy(ctx, &apipb.ShowPolicyRequest{})
			if err != nil {
				return err
			}
			d := document.RightsOf(resp)
			if err := addStanding(ctx, conn, &d); err != nil {
				return err
			}
			if err := conn.CheckPersonalKey(ctx); err != nil && d.Roster != nil {
				d.Roster.KeyProblem = call.DetailOf(err)
			}
			t := ui.Table{{"operator", d.Operator}, {"overlord", conn.Where()}}
			if login := conn.Login(); !conn.Local() {
				d.Login, t = &login, append(t, []string{"login", login.Context + ", " + describeLogin(login)})
			}
			if a.Output != cli.OutText {
				return a.Document(d)
			}
			t = append(t, []string{"teams", cmp.Or(strings.Join(d.Teams, ", "), "none")}, []string{"rights", d.Summarize()})
			return a.Write([]byte(a.FormatPairs(append(t, listPolicyRows(d)...))))
		}),
	}
}

// nameByFleet returns a context's name with the end of its pin. A person often has the same name in several fleets.
func nameByFleet(oc *client.Context) string { return oc.Name + "." + oc.Pin[len(oc.Pin)-6:] }

// avoidOtherFleet renames a new context if a login for another fleet has its name.
// A name from --context is refused instead, before the token is used. Single sign-on renames even such a name.
func (a *app) avoidOtherFleet(dir string, oc *client.Context) {
	wanted := oc.Name
	for call.CodeOf(client.CheckLogin(dir, oc)) == call.Conflict {
		oc.Name = nameByFleet(oc)
	}
	if oc.Name != wanted {
		a.Note("dominion login: context %s is already used for another fleet, so this login is saved as %s",
			wanted, oc.Name)
	}
}

// saveLogin makes a login the current one, and says which fleet gets the next commands if there are two.
func (a *app) saveLogin(dir string, oc *client.Context, key crypto.Signer, chain []*x509.Certificate) error {
	a.avoidOtherFleet(dir, oc) // Another login may have taken the name while this one waited.
	chosen := a.Getenv("DOMINION_CONTEXT")
	before, _ := client.FindContext(dir, chosen, "") // The first login has none before it.
	replaced, _ := client.FindContext(dir, oc.Name, "")
	if err := client.SaveLogin(dir, oc, key, chain); err != nil {
		return err
	}

	if replaced != nil && replaced.Operator != oc.Operator {
		a.Note("dominion login: this replaces the login of %s in context %s", replaced.Operator, oc.Name)
	}
	switch {
	case before == nil || before.Pin == oc.Pin:
	case a.Getenv("DOMINION_STATE") != "":
		a.Note("dominion login: DOMINION_STATE still sends commands to the overlord on this host; "+
			"unset it, or use --context %s", oc.Name)
	case chosen != "":
		a.Note("dominion login: DOMINION_CONTEXT still sends commands to the other fleet at %s; set it to %s",
			before.Overlord, oc.Name)
	default:
		a.Note("dominion login: commands now go to another fleet; to go back to the fleet at %s: "+
			"dominion login --use %s",
			before.Overlord, before.Name)
	}
	return nil
}
