// Package access has the commands that decide who belongs to the fleet: cert, token, operator, policy, pin, login,
// logout and whoami. It also has those that keep the roster and decide requests: roster, request, approve and reject.
package access

import (
	"slices"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
)

// app adds the commands of this package to a run of the program.
type app struct{ *cli.App }

// Part returns what this package adds to the program.
func Part() cli.Part {
	return cli.Part{
		Commands: buildCommands,
		Traits: map[string]cli.Traits{
			"approve": {Operand: &cli.Operand{Noun: "request", Lists: true, Verbs: map[string]string{"show": "show"}}},
			"cert": {EmptyFlags: []cli.EmptyFlag{
				{Name: "fingerprint", Effect: "a request with any key would match; copy the fingerprint from: " +
					"dominion cert pending"},
			}},
			"cert revoke": {EmptyFlags: []cli.EmptyFlag{
				{
					Name:   "serial",
					Effect: "all certificates of that name are revoked; copy the serial from: dominion cert list",
				},
			}},
			"login": {
				IgnoredFlags: "state output",
				Operand:      &cli.Operand{Noun: "operator", Exists: hasPin, Lists: true},
			},
			"reject": {Operand: &cli.Operand{Noun: "request", ListCommand: "dominion approve"}},
			"token create": {EmptyFlags: []cli.EmptyFlag{
				{Name: "network", Effect: "the token works from any address; specify a network"},
			}},
		},
	}
}

func buildCommands(base *cli.App) []*cobra.Command {
	a := &app{base}
	return slices.Concat(
		cli.InGroup(cli.GroupTrust, a.certCmd(), a.tokenCmd(), a.operatorCmd(), a.loginCmd(), a.pinCmd(),
			a.policyCmd(), a.whoamiCmd(), a.logoutCmd()),
		cli.InGroup(cli.GroupApprovals, a.rosterCmd(), a.approveCmd(), a.rejectCmd(), a.requestCmd()),
	)
}
