package access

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
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/trust/roster"
	"dominion/internal/wire/answer"
	"dominion/internal/work/builtin"
)

// rosterLimits has the ways around every roster. They depend on no answer, so no overlord can hide them.
var rosterLimits = []string{
	"network boot and power control need no personal signature or approval, even at sub-overlords: anyone with the " +
		"overlord's root key, or a single operator with the right node.set, can reinstall a node",
	"cluster facts are not signed: the overlord can make a machine answer queries on a UDP port, " +
		"unless its minion.yaml has confd: {listen: off}",
	"the overlord chooses the sign-on provider for your first login on each computer, and the hosts that ssh-config " +
		"lists",
	"a compromised overlord can still read, delay, stop and misreport work; see docs/security/security.md",
}

func (a *app) rosterStatusCmd() *cobra.Command {
	var strict bool
	cmd := &cobra.Command{
		Use: "status", Short: "Show which machines the roster protects, and its weak points",
		Long: `Status shows which version of the roster each machine has. That information
comes from the overlord and is not verified. The roster itself is verified on
your computer, which also looks for ways in which it could be bypassed.

A line marked warning is a weakness that you can fix. A line marked limit is a
weakness that every roster has.`,
		Example: `  # Check all machines, including those below sub-overlords
  dominion roster status

  # Fail unless each machine has the newest version
  dominion roster status --strict`,
		Args: cli.Args(0, 0, "nothing"),
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, _ []string) error {
			doc, err := readRosterStatus(ctx, conn)
			if err == nil {
				err = a.writeRosterStatus(doc)
			}
			if err == nil && strict && len(doc.Machines) == 0 {
				return cli.ExitWith(cli.ExitIncomplete, "no machine is known to have the roster")
			}
			if err == nil && strict && !isAllProtected(doc) {
				return cli.QuietExit(cli.ExitIncomplete)
			}
			return err
		}),
	}
	cmd.Flags().BoolVar(&strict, "strict", false, "exit with status 3 unless a roster protects every machine")
	return cmd
}

// isAllProtected reports whether the fleet has machines, and each is known to have the newest version.
func isAllProtected(doc document.RosterStatus) bool {
	isOpen := func(m document.Protection) bool { return m.State != "protected" }
	return len(doc.Machines) > 0 && !doc.IsPartial && !slices.ContainsFunc(doc.Machines, isOpen)
}

// readRosterStates is Conn.RosterStates, but also reports whether the policy may hide machines.
func readRosterStates(ctx context.Context, conn *client.Conn) (_ []client.RosterState, isPartial bool, _ error) {
	resp, err := conn.Rosters.RosterStates(ctx, new(apipb.RosterEmpty))
	if err != nil {
		return nil, false, err
	}
	states, err := answer.ParseRosterStates(resp.GetStates())
	return states, resp.GetPartial(), err
}

// listTreeNames returns no names if the overlord has none, or does not tell them.
func listTreeNames(ctx context.Context, conn *client.Conn) []string {
	all, _ := conn.Target("*", client.Options{Delegate: true}) // The target is valid.
	found, _ := all.ResolveTree(ctx)
	return found.Names
}

func findWaysAround(ctx context.Context, conn *client.Conn, v *client.Roster, machines []string) []string {
	schemas, _ := conn.Schemas(ctx) // The built-in methods are known without it.
	schemas = builtin.Complete(schemas)
	return append(v.FindWaysAround(schemas, machines), v.Policy.Unknown(schemas, nil)...)
}

// listUnsignedWork describes the rules and schedules that machines with the roster ignore, and the keys of removed
// operators that they still obey.
func listUnsignedWork(ctx context.Context, conn *client.Conn) (texts []string, _ error) {
	status, err := conn.Fleet.Status(ctx, new(apipb.StatusRequest))
	if err != nil {
		return nil, err
	}
	for _, n := range status.GetNotices() {
		if n.GetSubject() == roster.UnsignedSubject || strings.Contains(n.GetText(), roster.RemovedKeyCounts) {
			texts = append(texts, n.GetText())
		}
	}
	return texts, nil
}

func readRosterStatus(ctx context.Context, conn *client.Conn) (doc document.RosterStatus, _ error) {
	v, draft, err := conn.RosterDraft(ctx)
	if err != nil {
		return doc, err
	}
	served, digest := conn.ServedRoster()
	if digest == roster.Hidden {
		return doc, call.Errorf(call.Denied, "a roster is in force; only the people listed in it, and operators who "+
			"can see all machines, may read it")
	}
	states, isPartial, err := readRosterStates(ctx, conn)
	unsigned, unread := listUnsignedWork(ctx, conn)
	if err = cmp.Or(err, unread); err != nil {
		return doc, err
	}
	names := listTreeNames(ctx, conn)
	doc = document.RosterStatus{
		Roster: document.RosterOf(nil, v), Draft: document.RosterOf(v, draft),
		Machines: document.ProtectionOf(v, states, names), Warnings: append([]string{}, unsigned...),
		Limits: []string{}, IsPartial: isPartial,
	}
	if isPartial {
		doc.Warnings = append(doc.Warnings, "the policy shows you only some machines, so others may be unprotected")
	}
	if served < v.Number() {
		doc.Warnings = append(doc.Warnings, "the overlord does not have this version of the roster; see: dominion "+
			"roster publish --help")
	}
	if v == nil {
		return doc, nil
	}

	doc.Warnings, doc.Limits = append(doc.Warnings, findWaysAround(ctx, conn, v, names)...), rosterLimits
	var open []string
	for _, m := range doc.Machines {
		if m.State == "unprotected" {
			open = append(open, m.Names...)
		}
	}
	slices.Sort(open)
	if text := roster.DescribeUnadoptable(v.Roster, open); text != "" {
		doc.Warnings = append(doc.Warnings, text)
	}
	return doc, nil
}

func (a *app) writeRosterStatus(doc document.RosterStatus) error {
	if a.Output != cli.OutText {
		return a.Document(doc)
	}
	head := ui.Table{{"version", "none; see: dominion roster --help"}}
	if r := doc.Roster; r != nil {
		head = ui.Table{
			{"version", fmt.Sprint(r.Serial, ", signed by ", strings.Join(r.SignedBy, ", "))},
			{"digest", r.Digest},
			{"keepers", fmt.Sprint(r.Quorum, " of ", strings.Join(r.Keepers, ", "))},
		}
	}
	if d := doc.Draft; d != nil {
		head = append(head, []string{"draft", roster.Shorten(d.Digest) + "; " + d.Lacks})
	}
	for _, m := range doc.Machines {
		head = append(head, []string{m.State, fmt.Sprintf("%s (%d): %s", a.Fold(m.Names), len(m.Names), m.Detail)})
	}
	for _, text := range doc.Warnings {
		head = append(head, []string{"warning", text})
	}
	for _, text := range doc.Limits {
		head = append(head, []string{"limit", text})
	}
	return a.Write([]byte(a.FormatAdvice(head)))
}
