package nodes

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/provision"
	"dominion/internal/provision/mac"
	"dominion/internal/provision/nodefile"
	"dominion/internal/text/input"
	"dominion/internal/text/phrase"
)

// importFlags are the flags of node import.
type importFlags struct {
	dry                 bool
	format, group, vnfs string
	boot                importBoot
}

func (a *app) nodeImportCmd() *cobra.Command {
	var f importFlags
	cmd := &cobra.Command{
		Use: "import FILE...", Short: "Add or change many nodes from a file",
		Long: `Import adds the nodes in the files as approved nodes, and updates those that
exist. It applies either all changes or none, and never deletes a node. It is
idempotent, so it is safe to repeat. If FILE is -, it reads standard input.
Import detects these formats:

  csv       a header with name, mac, ip, group, vnfs, enabled, debug, boot,
            description, bmc, bmc_user, bmc_password, card_ips, or some of them. An
            empty cell changes nothing; - removes a group, vnfs, description or bmc
  hosts     lines of MAC[,MAC] [NAME] [ADDRESS]; /etc/ethers, perhaps with /etc/hosts
  dnsmasq   dhcp-host lines
  isc, kea  host declarations of dhcpd.conf; reservations of kea-dhcp4.conf
  warewulf  nodes.conf, or wwctl node export
  xcat      lsdef -z, tabdump, or xcat-inventory export
  cobbler   cobbler system report, or the JSON files of its systems

Give all files that belong together in one command: included files, /etc/hosts,
xCAT's tables, Cobbler's profiles. Import prints a note about settings that it
does not import.

A node without a name gets the next free name. If a node of that name exists,
the MAC addresses in the file replace its current ones.

New nodes get the boot mode of --boot, unless the file says local or hold. Import
never sets a node that already exists to provision; use "dominion node set" for
that.`,
		Example: `  # See what would happen with new hardware
  dominion node import nodes.csv --boot provision --dry-run
  # Take over installed machines without provisioning them again
  dominion node import /etc/dhcp/dhcpd.conf --boot local
  # Change many nodes in a spreadsheet
  dominion node list -o csv >nodes.csv; $EDITOR nodes.csv; dominion node import nodes.csv`,
		Args: cli.Args(1, -1, "one or more files to import"),
	}
	cmd.RunE = a.Action(func(ctx context.Context, cmd *cobra.Command, files []string) error {
		return a.importNodes(ctx, cmd, files, &f)
	})
	cmd.ValidArgsFunction = cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault)
	fl := cmd.Flags()
	fl.BoolVar(&f.dry, "dry-run", false, "show a table of the nodes, and change nothing")
	fl.StringVar(&f.format, "format", "", "the `FORMAT` of the files (default: detected)")
	fl.StringVar(&f.group, "group", "", "put all nodes into this `GROUP`, overriding the files")
	fl.StringVar(&f.vnfs, "vnfs", "", "assign this `VNFS` capsule to all nodes, overriding the files")
	f.boot.addFlags(cmd)
	a.CompleteFlag(cmd, "group", func(ctx context.Context, conn *client.Conn) ([]string, error) { return cli.GroupNames(ctx, conn, "") })
	a.CompleteFlag(cmd, "vnfs", func(ctx context.Context, conn *client.Conn) ([]string, error) { return remoteCapsules(ctx, conn, "") })
	completeWith(cmd, "format", nodefile.Formats()...)
	return cmd
}

// readNodeFiles reads lists of nodes, and prints the notes about them.
func (a *app) readNodeFiles(names []string, format string) (nodefile.List, error) {
	var files []nodefile.File
	for _, name := range names {
		f := nodefile.File{Name: name, Format: input.Lower(format)}
		var err error
		if name == "-" {
			f.Name = "standard input"
			f.Text, err = cli.ReadLimited(a.Stdin, nodefile.MaxSize)
		} else {
			f.Text, err = readLimitedFile(name, nodefile.MaxSize)
		}
		if err != nil {
			return nodefile.List{}, fmt.Errorf("read the nodes in %s: %w", f.Name, err)
		}
		files = append(files, f)
	}
	list, err := nodefile.Read(files...)
	if err != nil {
		return list, cli.Usagef("%v", err)
	}
	for _, note := range list.Notes {
		a.Note("%s", note)
	}
	return list, nil
}

func readLimitedFile(name string, limit int) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return cli.ReadLimited(f, limit)
}

func (a *app) importNodes(ctx context.Context, cmd *cobra.Command, files []string, f *importFlags) error {
	list, err := a.readNodeFiles(files, f.format)
	if err != nil {
		return err
	}
	req := &apipb.ImportNodesRequest{DryRun: f.dry, Confirmed: f.boot.yesCount}
	overrides := map[nodefile.Field]string{nodefile.Group: cli.GroupName(f.group), nodefile.VNFS: f.vnfs}
	var unbootable []string
	for _, n := range list.Nodes {
		if len(n.Cards) > 0 && mac.IsInfiniBand(n.Cards[0].MAC) {
			unbootable = append(unbootable, cmp.Or(n.Name, n.Origin))
			continue
		}
		for field, value := range overrides {
			if cmd.Flags().Changed(string(field)) {
				n.Fields[field] = value
			}
		}
		req.Nodes = append(req.Nodes, f.boot.makeRow(n))
	}
	if len(unbootable) > 0 {
		a.Note("left out, because a node cannot boot by InfiniBand: %s", phrase.FoldedNames(unbootable))
	}
	if len(req.GetNodes()) == 0 {
		return cli.ExitWith(cli.ExitNoMatch, fmt.Sprintf("no nodes found in %s (read as %s); use --format to "+
			"specify a different format", strings.Join(files, ", "), list.Formats[0]))
	}
	conn, err := a.Dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	sent := omitFileProvision(req)
	resp, err := sendConfirmed(ctx, a.App, conn.NodeControl.ImportNodes, sent, &sent.Confirmed)
	if err != nil {
		return err
	}
	noteKeptModes(a.App, req, resp)
	for _, name := range resp.GetMissingVnfs() {
		a.missingVNFS(name)
	}
	return a.showImported(resp.GetNodes(), f.dry)
}

// ImportRow returns the request for one node of a list.
func ImportRow(n nodefile.Node) *apipb.NodeImport {
	field := func(f nodefile.Field) *string {
		if value, ok := n.Fields[f]; ok {
			return &value
		}
		return nil
	}
	row := &apipb.NodeImport{
		Name: n.Name, Origin: n.Origin, Group: field(nodefile.Group), Vnfs: field(nodefile.VNFS), Boot: field(nodefile.Boot), Description: field(nodefile.Description),
	}
	for _, c := range n.Cards {
		row.Macs = append(row.Macs, c.MAC.String())
		switch {
		case c.Unsaid && c.Addr == n.Addr:
		case c.Addr.IsValid() && c.Addr != n.Addr:
			row.CardIps = append(row.CardIps, c.MAC.String()+"="+c.Addr.String())
		case c.Addr.IsValid():
			row.CardIps = append(row.CardIps, c.MAC.String()+"=")
		case !c.Addr.IsValid() && n.Addr.IsValid() && !mac.IsInfiniBand(c.MAC):
			row.CardIps = append(row.CardIps, c.MAC.String()+"="+provision.NoAddress)
		}
	}
	if n.Addr.IsValid() {
		row.Ip = new(n.Addr.String())
	}
	if enabled := field(nodefile.Enabled); enabled != nil {
		row.Enabled = new(*enabled == "true")
	}
	if debug := field(nodefile.Debug); debug != nil {
		row.Debug = new(uint32((*debug)[0] - '0'))
	}
	if url, user, password := field(nodefile.BMC), field(nodefile.BMCUser), field(nodefile.BMCPassword); cmp.Or(url, user, password) != nil {
		row.Bmc = &apipb.BMCChange{Url: url, User: user, Password: password}
	}
	return row
}

// importedDoc is the JSON form of an imported node.
type importedDoc struct {
	Name    string   `json:"name"`
	Outcome string   `json:"outcome"`           // added, changed or unchanged
	Changes []string `json:"changes,omitempty"` // KEY=VALUE
	MACs    []string `json:"macs"`
	IP      string   `json:"ip,omitempty"`
	Group   string   `json:"group,omitempty"`
	VNFS    string   `json:"vnfs,omitempty"`
	Boot    string   `json:"boot"`
	BMC     string   `json:"bmc,omitempty"`
	Desc    string   `json:"description,omitempty"`
	DryRun  bool     `json:"dry_run,omitempty"`

	CardIPs        []string `json:"card_ips,omitempty"`
	BMCUser        string   `json:"bmc_user,omitempty"`
	BMCHasPassword bool     `json:"bmc_has_password,omitempty"`
}

// showImported prints a table for a dry run, and otherwise the folded names.
func (a *app) showImported(nodes []*apipb.ImportedNode, dry bool) error {
	var docs []importedDoc
	var held []string
	byOutcome := make(map[string][]string)
	for _, r := range nodes {
		n := r.GetNode()
		docs = append(docs, importedDoc{
			n.GetName(), r.GetOutcome(), r.GetChanges(), append([]string{n.GetHwaddr()}, n.GetOtherMacs()...),
			n.GetIp(), n.GetGroup(), n.GetVnfs(), n.GetBoot(), n.GetBmc(), n.GetDescription(), dry,
			n.GetCardIps(), n.GetBmcUser(), n.GetBmcHasPassword(),
		})
		byOutcome[r.GetOutcome()] = append(byOutcome[r.GetOutcome()], n.GetName())
		if n.GetApprovedMs() == 0 {
			held = append(held, n.GetName())
		}
	}
	if len(held) > 0 {
		a.Note("these nodes still need approval with dominion node approve: %s", phrase.FoldedNames(held))
	}
	if dry || a.Output != cli.OutText {
		head := []string{"NAME", "MAC", "IP", "GROUP", "VNFS", "BOOT", "ACTION", "BMC", "CARD IPS"}
		err := cli.List(a.App, "nodes", docs, head, func(d importedDoc) []string {
			action := map[string]string{"added": "add", "changed": "set " + strings.Join(d.Changes, " "), "unchanged": "none"}[d.Outcome]
			return []string{
				d.Name, strings.Join(d.MACs, ","), cmp.Or(d.IP, "-"), cmp.Or(d.Group, "-"), cmp.Or(d.VNFS, "-"), d.Boot,
				action, cmp.Or(d.BMC, "-"), cmp.Or(strings.Join(d.CardIPs, ","), "-"),
			}
		})
		if err != nil || a.Output != cli.OutText {
			return err
		}
		return a.Text("dry run: %d to add, %d to change, %d unchanged\n", len(byOutcome["added"]), len(byOutcome["changed"]), len(byOutcome["unchanged"]))
	}
	var text strings.Builder
	for _, outcome := range []string{"added", "changed", "unchanged"} {
		if names := byOutcome[outcome]; len(names) > 0 {
			fmt.Fprintf(&text, "%s %s\n", outcome, phrase.FoldedNames(names))
		}
	}
	return a.Text("%s", text.String())
}
