package nodes

import (
	"context"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/text/input"
)

// askOverlord fills in the overlord's record of a node and its provisioning settings. If no overlord runs,
// or it does not provision, only the flags count.
func (f *nodeFlags) askOverlord(ctx context.Context, a *app, cmd *cobra.Command, words []string) error {
	if f.dir != "" {
		return nil
	}
	name, err := input.Name(words[0])
	if err != nil {
		return cli.Usagef("%v", err)
	}
	conn, err := a.Dial(ctx)
	if err != nil {
		if a.Overlord != "" || a.Context != "" { // the user asked for this overlord
			return err
		}
		return nil
	}
	defer conn.Close()
	err = a.RunOwnPart(ctx, conn, describeNodeCommand(cmd, words), func(string) error {
		return f.fetchNode(ctx, a, cmd, conn, name)
	})
	if call.CodeOf(err) == call.Unavailable {
		return nil
	}
	return err
}

// fetchNode is askOverlord for a name that no site has.
func (f *nodeFlags) fetchNode(ctx context.Context, a *app, cmd *cobra.Command, conn *client.Conn, name string) error {
	resp, err := conn.Nodes.Nodes(ctx, &apipb.NodesRequest{Target: name})
	if err != nil {
		return err
	}
	f.overlord = resp.GetProvision()
	if conn.Local() {
		f.dir = f.overlord.GetStatedir()
	}
	if !cmd.Flags().Changed("rules") {
		f.rules = f.overlord.GetRules()
	}
	if len(resp.GetNodes()) != 1 {
		a.Note("%s: node %s not found on the overlord; using only the settings from the flags", cmd.CommandPath(), name)
		return nil
	}
	f.fill(cmd, resp.GetNodes()[0])
	return nil
}

// fill copies the fields of n that no flag has set.
func (f *nodeFlags) fill(cmd *cobra.Command, n *apipb.Node) {
	take := func(flag string, set func()) {
		if !cmd.Flags().Changed(flag) {
			set()
		}
	}
	take("group", func() { f.node.Group = n.GetGroup() })
	take("vnfs", func() { f.node.VNFS = n.GetVnfs() })
	take("enabled", func() { f.node.Enabled = n.GetEnabled() })
	take("debug", func() { f.node.Debug = int(n.GetDebug()) })
	take("ip", func() { f.node.Addr = n.GetAddress() })
	take("id", func() { f.node.ID = n.GetHwaddr() })
	f.node.IP, f.node.Labels = n.GetIp(), n.GetLabels()
}

// asProvisioned copies the overlord's settings for running scripts, except those that flags have set.
func (f *showFlags) asProvisioned(cmd *cobra.Command) {
	if f.overlord == nil {
		return
	}
	for _, x := range []struct {
		flag  string
		to    *string
		value string
	}{
		{"on-failure", &f.onFailure, f.overlord.GetOnFailure()},
		{"shell", &f.shell, f.overlord.GetShell()},
		{"method", &f.transfer.Method, f.overlord.GetMethod()},
		{"master", &f.transfer.Master, f.overlord.GetMaster()},
		{"prefix", &f.transfer.Prefix, f.overlord.GetPrefix()},
	} {
		if !cmd.Flags().Changed(x.flag) {
			*x.to = x.value
		}
	}
}
