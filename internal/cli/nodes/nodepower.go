package nodes

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/text/phrase"
	"dominion/internal/work/mistake"
	"dominion/target"
)

func (a *app) nodePowerCmd() *cobra.Command {
	const cuts = "\n\nThe operating system does not shut down, so unsaved data is lost. You must confirm\nthe number of nodes."
	return cli.ParentCommand("power", "Switch nodes on and off through their BMCs",
		`Power controls nodes through their baseboard management controllers (BMCs), so it
works on machines that hang or are off. The overlord connects to the BMCs, by Redfish
or by IPMI. For IPMI, its host needs ipmitool. An operator needs the right node.power.

Give each node its BMC first. These are the forms of the address:

  ipmi://HOST[:PORT][?cipher=17&privilege=operator]
  redfish://HOST[:PORT][/redfish/v1/Systems/ID][?cipher=rsa]

A Redfish certificate must come from a CA that the overlord's host trusts, or be
pinned with bmc_pin=. If a BMC manages several systems, add the path of the
node's system to the address. cipher=rsa is for firmware whose TLS has only RSA
key exchange.

Each node gets its own result. The exit status is 3 if the action failed on a
node, or if TARGET names an unknown node. After Ctrl-C, the overlord still
finishes the action on the nodes where it has begun.`,
		`  # Store the address and login of a node's BMC
  dominion node set n0003 bmc=ipmi://10.2.0.3 bmc_user=admin bmc_password=@-
  # Show which nodes are on
  dominion node power status '*'
  # Restart a node through its BMC
  dominion node power cycle n0003
  # Switch a rack off, in a script
  dominion node power off @rack4 --yes-count 40`,
		a.powerActionCmd("status", "Show whether nodes are on or off", "Status asks each node's BMC whether the machine is on."),
		a.powerActionCmd("on", "Switch nodes on", "On switches nodes on, and waits until their BMCs confirm it. For many nodes, you must\nconfirm their number."),
		a.powerActionCmd("off", "Cut the power of nodes", "Off cuts the power of nodes, and waits until their BMCs confirm it."+cuts),
		a.powerActionCmd("cycle", "Switch nodes off and on again", "Cycle cuts the power of nodes and switches it on "+
			"again. It also starts nodes that\nare off. If a node stays off, "+
			"the overlord raises the event left-off for it."+cuts))
}

// powerRun is one run of a power command.
type powerRun struct {
	*app
	action   string
	exclude  string
	yesCount int
	dryRun   bool
}

func (a *app) powerActionCmd(action, short, long string) *cobra.Command {
	p := &powerRun{app: a, action: action}
	cmd := &cobra.Command{
		Use: action + " TARGET", Short: short, Long: long,
		Example: fmt.Sprintf("  # One node\n  dominion node power %s n0003\n  # A rack without one node, as JSON\n  dominion node power %[1]s @rack4 -x n0007 -o json", action),
		Args:    cli.Args(1, 1, "a target"), ValidArgsFunction: a.completeNode,
		RunE: a.withOwnNodes(p.run),
	}
	cli.ExcludeFlag(cmd.Flags(), &p.exclude, "nodes")
	if action != "status" {
		cmd.Flags().IntVar(&p.yesCount, "yes-count", 0,
			"do not ask for confirmation if the target has exactly `N` nodes")
		cmd.Flags().BoolVar(&p.dryRun, "dry-run", false, "show the matching nodes, and switch nothing")
		cli.ForceFlag(cmd)
	}
	return cmd
}

// powerDoc is the JSON form of one node's result.
type powerDoc struct {
	Name    string `json:"name"`
	Power   string `json:"power"` // empty after an error
	Error   string `json:"error,omitempty"`
	LeftOff bool   `json:"left_off,omitempty"` // A cycle has failed, and the machine is off or may be.
}

func (p *powerRun) run(ctx context.Context, conn *client.Conn, words []string) error {
	plan, err := conn.NodeControl.Power(ctx, &apipb.PowerRequest{Target: words[0], Exclude: p.exclude, Action: p.action, DryRun: true})
	if err != nil {
		return cli.NoNode(err)
	}
	if err := checkTarget(ctx, conn, words[0], p.exclude); err != nil {
		return err
	}
	names := []string{}
	for _, n := range plan.GetNodes() {
		names = append(names, n.GetName())
	}
	unknown := p.unknownNodes(plan.GetUnknown())
	switch {
	case len(names) == 0:
		return unknown
	case p.dryRun:
		return cmp.Or(p.preview(names, plan.GetGuarded()), unknown)
	}
	if err := mistake.Refuse(ctx); err != nil {
		return err
	}
	if err := p.confirm(ctx, names, plan.GetGuarded()); err != nil {
		return err
	}
	docs, sendErr := p.send(ctx, conn, names)
	if err := cmp.Or(p.show(docs), sendErr); err != nil {
		return err
	}
	var failed, leftOff []string
	for _, d := range docs {
		if d.Error != "" {
			failed = append(failed, d.Name)
		}
		if d.LeftOff {
			leftOff = append(leftOff, d.Name)
		}
	}
	if len(failed) == 0 {
		return unknown
	}
	text := fmt.Sprintf("%d of %s failed", len(failed), phrase.Plural(len(names), "node"))
	if len(leftOff) > 0 {
		text += fmt.Sprintf("; %d may still be powered off; to switch them on, run: dominion node power on '%s'",
			len(leftOff), target.Fold(leftOff))
	}
	if unknown != nil {
		text += "; " + unknown.Error()
	}
	return cli.ExitWith(cli.ExitIncomplete, text)
}

func (p *powerRun) preview(names []string, guarded bool) error {
	if p.Output != cli.OutText {
		return p.Document(map[string]any{"action": p.action, "count": len(names), "nodes": names, "guarded": guarded})
	}
	if err := p.Text("would power %s %s: %s\n", p.action, phrase.Plural(len(names), "node"), target.Fold(names)); err != nil || !guarded {
		return err
	}
	return p.Text("to confirm it, add --yes-count %d\n", len(names))
}

// confirm checks --yes-count. Without it, the user must type the number of nodes of a guarded action.
func (p *powerRun) confirm(ctx context.Context, names []string, guarded bool) error {
	nodes := phrase.Plural(len(names), "node")
	switch {
	case p.yesCount == len(names) || p.yesCount == 0 && !guarded:
		return nil
	case p.yesCount != 0:
		return cli.Usagef("--yes-count is %d, but the target has %s; nothing was switched", p.yesCount, nodes)
	case !p.InTerm || !p.ErrTerm:
		return cli.Usagef("to power %s %s, confirm the number with --yes-count %d; nothing was switched", p.action, nodes, len(names))
	}
	p.Note("power %s %s: %s", p.action, nodes, target.Fold(names))
	count, err := askCount(ctx, p.App, "nodes")
	if err != nil {
		return err
	}
	if int(count) != len(names) {
		return errors.New("not confirmed; nothing was switched")
	}
	return nil
}

// show prints the results. As text, nodes with the same result share a line.
func (p *powerRun) show(docs []powerDoc) error {
	if p.Output != cli.OutText {
		return cli.List(p.App, "nodes", docs, nil, nil)
	}
	var results []string
	names := make(map[string][]string) // by result
	for _, d := range docs {
		result := cmp.Or(d.Power, "failed: "+d.Error)
		if names[result] == nil {
			results = append(results, result)
		}
		names[result] = append(names[result], d.Name)
	}
	for _, result := range results {
		if err := p.Text("%s: %s\n", target.Fold(names[result]), p.AddressHints(result)); err != nil {
			return err
		}
	}
	return nil
}
