package nodes

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/admin"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
)

// nodeInfo is the JSON form of a node. Times are RFC 3339 in UTC.
type nodeInfo struct {
	Name        string     `json:"name"`
	HWAddr      string     `json:"hwaddr"`
	Group       string     `json:"group"` // its primary group, if any
	VNFS        string     `json:"vnfs"`  // empty: none
	Enabled     bool       `json:"enabled"`
	Debug       uint32     `json:"debug"`
	Boot        string     `json:"boot"` // provision, local, hold
	Description string     `json:"description,omitempty"`
	Created     *time.Time `json:"created,omitempty"`
	Source      string     `json:"source,omitempty"`   // of its first contact
	Approved    *time.Time `json:"approved,omitempty"` // absent while the node is held
	ApprovedBy  string     `json:"approved_by,omitempty"`
	Address     string     `json:"address,omitempty"` // of its last contact
	State       string     `json:"state,omitempty"`   // the last state that it asked for
	Contact     *time.Time `json:"last_contact,omitempty"`
	Script      string     `json:"script_sha256,omitempty"`
	Failure     string     `json:"failure,omitempty"` // of that script's assembly
	Claim       *claimDoc  `json:"claim,omitempty"`
	Booting     *bootDoc   `json:"booting,omitempty"`
	Result      *runDoc    `json:"result,omitempty"`

	OtherMACs []string   `json:"other_macs,omitempty"`
	IP        string     `json:"ip,omitempty"`        // its fixed address
	Installed *time.Time `json:"installed,omitempty"` // when its script reported an installation to disk
	Failed    *failedDoc `json:"failed,omitempty"`
	BMC       *bmcDoc    `json:"bmc,omitempty"`
	CardIPs   []string   `json:"card_ips,omitempty"` // MAC=ADDRESS or MAC=none for each card that does not share IP

	Running string `json:"running_vnfs,omitempty"` // the capsule with which its connected agent has booted
}

// failedDoc counts the failed boots in a row.
type failedDoc struct {
	Boots   uint32 `json:"boots"`
	Reason  string `json:"reason"` // of the last one
	Stopped bool   `json:"stopped"`
}

// bmcDoc says how the overlord reaches a node's BMC.
type bmcDoc struct {
	URL         string `json:"url"`
	User        string `json:"user"`
	Pin         string `json:"pin,omitempty"`
	HasPassword bool   `json:"has_password"`
}

// claimDoc records another machine that tried to boot as a node during that node's boot.
type claimDoc struct {
	Address string     `json:"address"`
	At      *time.Time `json:"at"`
}

// bootDoc is a boot that is under way.
type bootDoc struct {
	Address string     `json:"address"`
	Until   *time.Time `json:"until"`
}

// runDoc is the outcome of the last run of a script.
type runDoc struct {
	State  string     `json:"state"`
	At     *time.Time `json:"at"`
	Exit   uint32     `json:"exit"`
	TookMS uint64     `json:"took_ms"`
	Detail string     `json:"detail,omitempty"`
}

func nodeInfoOf(n *apipb.Node) nodeInfo {
	d := nodeInfo{
		Name: n.GetName(), HWAddr: n.GetHwaddr(), Group: n.GetGroup(), VNFS: n.GetVnfs(), Enabled: n.GetEnabled(), Debug: n.GetDebug(), Boot: n.GetBoot(),
		Description: n.GetDescription(), Created: document.TimeOfMs(n.GetCreatedMs()), Source: n.GetSource(), Approved: document.TimeOfMs(n.GetApprovedMs()),
		ApprovedBy: n.GetApprovedBy(), Address: n.GetAddress(), State: n.GetState(), Contact: document.TimeOfMs(n.GetContactMs()),
		Script: hex.EncodeToString(n.GetScriptSha256()), Failure: n.GetFailure(),
		OtherMACs: n.GetOtherMacs(), IP: n.GetIp(), Installed: document.TimeOfMs(n.GetInstalledMs()),
		CardIPs: n.GetCardIps(), Running: n.GetRunningVnfs(),
	}
	if n.GetFailedBoots() > 0 {
		d.Failed = &failedDoc{n.GetFailedBoots(), n.GetFailedReason(), n.GetStopped()}
	}
	if n.GetBmc() != "" {
		d.BMC = &bmcDoc{n.GetBmc(), n.GetBmcUser(), n.GetBmcPin(), n.GetBmcHasPassword()}
	}
	if n.GetClaim() != "" {
		d.Claim = &claimDoc{n.GetClaim(), document.TimeOfMs(n.GetClaimMs())}
	}
	if n.GetBootUntilMs() != 0 {
		d.Booting = &bootDoc{n.GetBootSource(), document.TimeOfMs(n.GetBootUntilMs())}
	}
	if n.GetEndedMs() != 0 {
		d.Result = &runDoc{n.GetEndedState(), document.TimeOfMs(n.GetEndedMs()), n.GetEndedExit(), n.GetEndedTookMs(), n.GetEndedDetail()}
	}
	return d
}

// held reports whether the node still awaits approval.
func (d *nodeInfo) held() bool { return d.Approved == nil }

// macs returns all MAC addresses of the node, with commas between them.
func (d *nodeInfo) macs() string {
	return strings.Join(append([]string{d.HWAddr}, d.OtherMACs...), ",")
}

// note lists the problems that need an operator's attention.
func (d *nodeInfo) note() string {
	var notes []string
	if d.held() {
		notes = append(notes, "held: dominion node approve "+d.Name)
	}
	if d.Claim != nil {
		notes = append(notes, "claimed by "+d.Claim.Address+" while it booted; if that is the same machine, run: dominion node approve "+d.Name)
	}
	switch {
	case d.Failed != nil && d.Failed.Stopped:
		notes = append(notes, fmt.Sprintf("stopped after %d failed boots: %s; to try again, run: dominion node retry %s", d.Failed.Boots, d.Failed.Reason, d.Name))
	case d.Failed != nil:
		notes = append(notes, phrase.Plural(int(d.Failed.Boots), "failed boot")+": "+d.Failed.Reason)
	case d.Failure != "":
		notes = append(notes, d.Failure)
	}
	if !d.Enabled {
		notes = append(notes, "not enabled")
	}
	return strings.Join(notes, "; ")
}

// status returns the node's state, or "held", "stopped", "installed", "booting" or "-".
func (d *nodeInfo) status() string {
	switch {
	case d.held():
		return "held"
	case d.Failed != nil && d.Failed.Stopped:
		return "stopped"
	case d.Installed != nil && d.State == "init":
		return "installed"
	case d.Booting != nil && d.State == "":
		return "booting"
	case d.State == "":
		return "-"
	}
	return d.State
}

// result describes how the last run ended.
func (d *nodeInfo) result() string {
	if d.Result == nil {
		return "-"
	}
	return fmt.Sprintf("%s: exit %d after %s", d.Result.State, d.Result.Exit, time.Duration(d.Result.TookMS)*time.Millisecond)
}

// nodeViewCmd makes a command that shows nodes.
func (a *app) nodeViewCmd(use, short, long string, show func([]nodeInfo) error) *cobra.Command {
	var exclude string
	cmd := &cobra.Command{
		Use: use + " [TARGET]", Short: short, Long: long,
		Example: "  # All nodes\n  dominion node " + use + "\n  # A range, as JSON\n  dominion node " + use + " 'n[0000-0015]' -o json",
		Args:    cli.Args(0, 1, "at most one target"), ValidArgsFunction: a.completeNode,
	}
	cmd.RunE = a.withOwnNodes(func(ctx context.Context, conn *client.Conn, words []string) error {
		req := &apipb.NodesRequest{Exclude: exclude}
		if len(words) == 1 {
			req.Target = words[0]
		}
		resp, err := conn.Nodes.Nodes(ctx, req)
		if err != nil {
			return cli.NoNode(err)
		}
		var docs []nodeInfo
		for _, n := range resp.GetNodes() {
			docs = append(docs, nodeInfoOf(n))
		}
		if err := show(docs); err != nil {
			return err
		}
		if len(docs) == 0 && req.Target != "" && resp.GetUnknown() == "" {
			return noNodeMatches(req.Target)
		}
		return a.unknownNodes(resp.GetUnknown())
	})
	cli.ExcludeFlag(cmd.Flags(), &exclude, "nodes")
	return cmd
}

func (a *app) nodeListCmd() *cobra.Command {
	return a.nodeViewCmd("list", "List nodes with their MAC addresses",
		`List shows each node's MAC addresses, what its next network boot does, and any
problem. VNFS is the capsule that is set. RUNNING is the one that the node has
booted, if its agent is connected.`,
		func(docs []nodeInfo) error {
			noteAt := 3 // Scripts expect it there. On a terminal it comes last, because it is long.
			if a.OutTerm {
				noteAt = 5
			}
			head := slices.Insert([]string{"NAME", "HWADDR", "BOOT", "VNFS", "RUNNING"}, noteAt, "NOTE")
			return cli.List(a.App, "nodes", docs, head, func(d nodeInfo) []string {
				row := []string{d.Name, d.macs(), d.Boot, d.VNFS, d.Running}
				return slices.Insert(row, noteAt, a.AddressHints(d.note()))
			})
		})
}

func (a *app) nodeStatusCmd() *cobra.Command {
	return a.nodeViewCmd("status", "Show each node's last contact, result and problems",
		`Status shows, for each node, the state (such as init or ready) for which it last
requested a script, its address, and the result of its last script. The column
NOTE explains why a node is held or stopped, and which command to run.`,
		func(docs []nodeInfo) error {
			return cli.List(a.App, "nodes", docs, []string{"NAME", "STATUS", "ADDRESS", "LAST CONTACT", "RESULT", "NOTE"}, func(d nodeInfo) []string {
				contact := "never"
				if d.Contact != nil {
					contact = phrase.Stamp(d.Contact.UnixMilli())
				}
				return []string{d.Name, d.status(), d.Address, contact, d.result(), a.AddressHints(d.note())}
			})
		})
}

func (a *app) nodeSummaryCmd() *cobra.Command {
	return a.nodeViewCmd("summary", "Show each node's group and capsule",
		"Summary shows the primary group and the capsule (VNFS) of each node, and whether it is enabled.",
		func(docs []nodeInfo) error {
			return cli.List(a.App, "nodes", docs, []string{"NAME", "GROUP", "ENABLED", "VNFS"}, func(d nodeInfo) []string {
				enabled := "no"
				if d.Enabled {
					enabled = "yes"
				}
				return []string{d.Name, cmp.Or(d.Group, "-"), enabled, cmp.Or(d.VNFS, "-")}
			})
		})
}

func (a *app) nodeShowCmd() *cobra.Command {
	return a.nodeViewCmd("show", "Show all fields of nodes",
		"Show prints every field of each node as NAME: KEY=VALUE.",
		func(docs []nodeInfo) error {
			if a.Output != cli.OutText {
				return cli.List(a.App, "nodes", docs, nil, nil)
			}
			for i := range docs {
				if err := a.showNode(&docs[i]); err != nil {
					return err
				}
			}
			return nil
		})
}

func (a *app) showNode(d *nodeInfo) error {
	at := func(t *time.Time) string {
		if t == nil {
			return ""
		}
		return phrase.Stamp(t.UnixMilli())
	}
	fields := [][2]string{
		{"hwaddr", d.HWAddr},
		{"group", d.Group},
		{"vnfs", d.VNFS},
		{"running_vnfs", d.Running},
		{"enabled", fmt.Sprint(d.Enabled)},
		{"debug", fmt.Sprint(d.Debug)},
		{"boot", d.Boot},
		{"desc", d.Description},
		{"status", d.status()},
		{"state", d.State},
		{"address", d.Address},
		{"last_contact", at(d.Contact)},
		{"created", at(d.Created)},
		{"source", d.Source},
		{"approved", at(d.Approved)},
		{"approved_by", d.ApprovedBy},
		{"script_sha256", d.Script},
		{"failure", d.Failure},
	}
	fields = append(fields, [][2]string{{"other_macs", strings.Join(d.OtherMACs, ",")}, {"ip", d.IP}, {"installed", at(d.Installed)}}...)
	if len(d.CardIPs) > 0 {
		fields = append(fields, [2]string{"card_ips", strings.Join(d.CardIPs, ",")})
	}
	if d.Failed != nil {
		fields = append(fields, [][2]string{{"failed_boots", fmt.Sprint(d.Failed.Boots)}, {"failed_reason", d.Failed.Reason}}...)
	}
	if b := d.BMC; b != nil {
		fields = append(fields, [][2]string{{"bmc", b.URL}, {"bmc_user", b.User}, {"bmc_pin", b.Pin}, {"bmc_has_password", fmt.Sprint(b.HasPassword)}}...)
	}
	if d.Result != nil {
		fields = append(fields, [2]string{"result", d.result()}, [2]string{"result_at", at(d.Result.At)}, [2]string{"result_detail", d.Result.Detail})
	}
	if d.Booting != nil {
		fields = append(fields, [2]string{"booting_from", d.Booting.Address}, [2]string{"booting_until", at(d.Booting.Until)})
	}
	if d.Claim != nil {
		fields = append(fields, [2]string{"claimed_by", d.Claim.Address}, [2]string{"claimed_at", at(d.Claim.At)})
	}
	var b strings.Builder
	for _, f := range fields {
		fmt.Fprintf(&b, "%s: %s=%s\n", ui.EscapeLine(d.Name), f[0], ui.EscapeLine(f[1]))
	}
	return a.Write([]byte(b.String()))
}

// changedNodes prints the nodes to which something was done.
func (a *app) changedNodes(what string, nodes []*apipb.Node) error {
	if a.Output == cli.OutText {
		return a.Text("%s\n", admin.DescribeChangedNodes(what, nodes))
	}

	var docs []nodeInfo
	for _, n := range nodes {
		docs = append(docs, nodeInfoOf(n))
	}
	return cli.List(a.App, "nodes", docs, nil, nil)
}
