package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/builtin"
	"dominion/internal/document"
	"dominion/internal/roster"
	"dominion/internal/ui"
)

func (a *App) rosterStatusCmd() *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show which machines the roster protects, and every way around it",
		Long: `The versions of the machines are the overlord's word. Your own program verifies
the roster, and finds the ways around it.`,
		Example: `  # Check the whole tree
  dominion roster status`,
		Args: Args(0, 0, "nothing"), RunE: a.WithConn(a.showRosterStatus),
	}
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

// listUnsignedWork describes the rules and schedules that machines with the roster ignore.
func listUnsignedWork(ctx context.Context, conn *client.Conn) (texts []string, _ error) {
	status, err := conn.Fleet.Status(ctx, connect.NewRequest(new(apipb.StatusRequest)))
	if err != nil {
		return nil, err
	}
	for _, n := range status.Msg.GetNotices() {
		if n.GetSubject() == roster.UnsignedSubject {
			texts = append(texts, n.GetText())
		}
	}
	return texts, nil
}

func (a *App) showRosterStatus(ctx context.Context, conn *client.Conn, _ []string) error {
	v, draft, err := conn.RosterDraft(ctx)
	if err != nil {
		return err
	}
	served, digest := conn.ServedRoster()
	if digest == roster.Hidden {
		return call.Errorf(call.Denied, "a roster is in force; only its people, and operators who see all machines, "+
			"may read it")
	}
	states, err := conn.RosterStates(ctx)
	unsigned, unread := listUnsignedWork(ctx, conn)
	if err = cmp.Or(err, unread); err != nil {
		return err
	}
	names := listTreeNames(ctx, conn)
	doc := document.RosterStatus{
		Roster: document.RosterOf(nil, v), Draft: document.RosterOf(v, draft),
		Machines: document.ProtectionOf(v, states, names), Warnings: append([]string{}, unsigned...),
	}
	if served < v.Number() {
		doc.Warnings = append(doc.Warnings, "the overlord lacks this version; see: dominion roster publish --help")
	}
	if v != nil {
		doc.Warnings = append(doc.Warnings, findWaysAround(ctx, conn, v, names)...)
	}
	if a.Output != OutText {
		return a.Document(doc)
	}
	return a.writeRosterStatus(doc)
}

func (a *App) writeRosterStatus(doc document.RosterStatus) error {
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
		head = append(head, []string{m.State, fmt.Sprintf("%s (%d): %s", a.fold(m.Names), len(m.Names), m.Detail)})
	}
	for _, text := range doc.Warnings {
		head = append(head, []string{"warning", text})
	}
	return a.Write([]byte(a.FormatPairs(head)))
}
