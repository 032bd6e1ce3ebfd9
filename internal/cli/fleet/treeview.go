package fleet

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/machinelist"
	"dominion/internal/front/order"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/target"
)

// registerTreeFlag adds --delegate to a command that shows machines and gives no order.
func registerTreeFlag(cmd *cobra.Command) {
	cmd.Flags().Bool("delegate", false,
		"also show machines below sub-overlords (default: true if there are any)")
}

// treeView says how much of the tree such a command shows.
type treeView struct {
	conn    *client.Conn
	whole   bool // The command shows every level.
	canAsk  bool // The operator may see the whole tree.
	hasSubs bool
}

// askTreeView is chooseTreeView for a command that has not read the overlord's status.
func askTreeView(ctx context.Context, cmd *cobra.Command, conn *client.Conn) (treeView, error) {
	resp, err := conn.Fleet.Status(ctx, &apipb.StatusRequest{Brief: true})
	if err != nil {
		return treeView{}, err
	}
	return chooseTreeView(cmd, conn, resp)
}

// chooseTreeView shows the whole tree, unless --delegate or a limited login says otherwise.
func chooseTreeView(cmd *cobra.Command, conn *client.Conn, s *apipb.StatusResponse) (treeView, error) {
	v := treeView{conn: conn, canAsk: !cli.IsLimited(conn), hasSubs: s.GetSubOverlords() > 0}
	if !cmd.Flags().Changed("delegate") {
		v.whole = v.canAsk && v.hasSubs
		return v, nil
	}
	v.whole, _ = cmd.Flags().GetBool("delegate") // the command has registered the flag
	if v.whole && !v.canAsk {
		return v, call.Errorf(call.Denied, "an operator who is restricted to one method cannot use --delegate with "+
			"this command")
	}
	return v, nil
}

// askSummary returns the summary of the tree, or nil. The command's own work does not depend on it.
func (v treeView) askSummary(ctx context.Context) *apipb.TreeSummary {
	if !v.canAsk {
		return nil
	}
	resp, err := v.conn.Tree.Summary(ctx, &apipb.TreeSummaryRequest{})
	if err != nil {
		return nil
	}
	return resp
}

// tellFurtherDown ends a list of the overlord's own machines with a count of the others, on standard error.
// A program that has spelled out its machines needs no such count.
func (a *app) tellFurtherDown(ctx context.Context, name, expr string, v treeView) {
	if v.whole || !v.hasSubs || a.Quiet {
		return
	}
	isSpelledOut := expr != "" && !strings.ContainsAny(expr, "*?[@")
	if isSpelledOut && a.Output != cli.OutText && !a.CSV {
		return
	}

	_ = a.Stdout.Flush() // a sub-overlord may be slow; the last flush reports any error
	if line := countFurtherDown(v.askSummary(ctx)); line != "" {
		a.Note("%s: %s", name, line)
	}
}

// countFurtherDown returns the line that counts the machines below sub-overlords, or "" if there are none.
func countFurtherDown(s *apipb.TreeSummary) string {
	atLeast := ""
	for _, o := range s.GetOverlords() {
		if o.GetProblem() != "" && o.GetMachines() == 0 {
			atLeast = "at least "
		}
	}
	below := phrase.Plural(len(s.GetOverlords()), "sub-overlord")
	switch n := int(s.GetBelow()); {
	case n > 0:
		return fmt.Sprintf("%s%s below %s; to see all, add --delegate", atLeast, phrase.Plural(n, "more machine"), below)
	case atLeast != "":
		return "there may be more machines below " + below + "; to see all, add --delegate"
	}
	return ""
}

// listTree lists the machines at every level.
func (v *minionsView) listTree(ctx context.Context, conn *client.Conn, req *apipb.MinionsRequest) (minionList, error) {
	ask := &apipb.TreeMinionsRequest{Minions: req, Groups: v.needsGroups()}
	resp, err := conn.Tree.Minions(ctx, ask)
	if err != nil {
		return minionList{}, err
	}
	out := minionList{unknown: resp.GetUnknown(), notes: machinelist.DescribeGaps(resp.GetSummary())}
	silent, _ := target.Unfold(resp.GetSilent()) // The client has validated the answer.
	undecided, _ := target.Unfold(resp.GetUndecided())
	switch {
	case v.undecided.Len() > 0: // request has named them.
	case len(undecided) > 0:
		out.notes = append(out.notes, order.DescribeUndecided(undecided, silent))
	case len(silent) > 0:
		out.notes = append(out.notes, order.DescribeSilent(silent))
	}
	v.undecided = v.undecided.With(undecided...)
	out.docs = machinelist.OfTree(resp)
	return out, nil
}

// treeMinionDoc is the JSON form of a machine in the whole tree.
type treeMinionDoc struct {
	machinelist.Machine
	State string `json:"state"`
	Via   string `json:"via"` // It is empty for the overlord's own machines.

	// IsUndecided reports that the machine's sub-overlord did not say whether the target includes it.
	IsUndecided bool `json:"undecided,omitempty" csv:"optional"`
}

func treeMinionDocs(docs []machinelist.Machine, undecided nameset.Set) []treeMinionDoc {
	out := make([]treeMinionDoc, len(docs))
	for i, d := range docs {
		out[i] = treeMinionDoc{Machine: d, State: d.State(), Via: d.Via, IsUndecided: undecided.Has(d.Name)}
	}
	return out
}

// explainNoFacts returns a JSON text that stands for the facts of a machine that has none.
func explainNoFacts(d *machinelist.Machine) []byte {
	text := "no facts yet"
	switch {
	case d.Unreachable:
		text = "no facts: " + d.Problem
	case d.Via != "":
		text = "no facts from " + d.Via
	}
	b, _ := json.Marshal(text) // a string always encodes
	return b
}
