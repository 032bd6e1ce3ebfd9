package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/wire/cluster"
)

type instanceDoc struct {
	Name      string   `json:"name"`
	UUID      string   `json:"uuid"`
	Primary   string   `json:"primary"`
	Secondary string   `json:"secondary,omitempty"`
	State     string   `json:"state"` // up, down, offline
	NICs      []nicDoc `json:"nics"`
	Disks     []uint64 `json:"disks"` // MiB
	Serial    uint64   `json:"serial"`
}

type nicDoc struct {
	IP   string `json:"ip,omitempty"`
	Link string `json:"link,omitempty"` // empty means the cluster's default link
}

func (a *app) clusterInstanceCmd() *cobra.Command {
	return cli.ParentCommand("instance", "Manage the instances in the cluster data",
		`Instances are virtual machines on the nodes. These commands record their nodes,
addresses and disks for confd queries. They do not start or move any virtual
machine.`,
		`  # Record a mirrored instance
  dominion cluster instance add www --primary web1 --secondary web2 --disk 20G
  # List the instances
  dominion cluster instance list`,
		a.instanceListCmd(), a.instanceChangeCmd("add"), a.instanceChangeCmd("set"), a.instanceRemoveCmd())
}

func (a *app) instanceListCmd() *cobra.Command {
	return &cobra.Command{
		Use: "list [NAME]", Aliases: []string{"show"},
		Short: "List the instances", Example: `  # List all instances
  dominion cluster instance list
  # Print one as JSON
  dominion cluster instance list www -o json`,
		Args: cli.Args(0, 1, "at most one instance"), ValidArgsFunction: a.completeInstances,
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			docs, err := instances(ctx, conn, words)
			if err != nil {
				return err
			}
			return cli.List(a.App, "instances", docs, []string{"NAME", "STATE", "PRIMARY", "SECONDARY", "ADDRESSES", "DISKS"}, func(d instanceDoc) []string {
				var ips, disks []string
				for _, n := range d.NICs {
					ips = append(ips, strings.TrimSuffix(cmp.Or(n.IP, "-")+" on "+n.Link, " on "))
				}
				for _, size := range d.Disks {
					disks = append(disks, sizeText(size))
				}
				return []string{d.Name, d.State, d.Primary, cmp.Or(d.Secondary, "-"), cmp.Or(strings.Join(ips, ", "), "-"), cmp.Or(strings.Join(disks, ", "), "-")}
			})
		}),
	}
}

// sizeText formats a size in MiB in the form that --disk takes.
func sizeText(mib uint64) string {
	switch {
	case mib%(1<<20) == 0:
		return strconv.FormatUint(mib>>20, 10) + "T"
	case mib%(1<<10) == 0:
		return strconv.FormatUint(mib>>10, 10) + "G"
	}
	return strconv.FormatUint(mib, 10) + "M"
}

// instances fetches all instances, or the one that words names.
func instances(ctx context.Context, conn *client.Conn, words []string) ([]instanceDoc, error) {
	req := &apipb.ClusterInstancesRequest{}
	if len(words) > 0 {
		req.Name = words[0]
	}
	resp, err := conn.Cluster.Instances(ctx, req)
	if err != nil {
		return nil, err
	}
	var docs []instanceDoc
	for _, i := range resp.GetInstances() {
		d := instanceDoc{
			Name: i.GetName(), UUID: i.GetUuid(), Primary: i.GetPrimary(), Secondary: i.GetSecondary(), State: i.GetState(), Serial: i.GetSerial(),
			NICs: []nicDoc{}, Disks: append([]uint64{}, i.GetDisks()...),
		}
		for _, n := range i.GetNics() {
			d.NICs = append(d.NICs, nicDoc{IP: n.GetIp(), Link: n.GetLink()})
		}
		docs = append(docs, d)
	}
	return docs, nil
}

func (a *app) completeInstances(cmd *cobra.Command, words []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(words) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	names, directive := a.Ask(cmd, func(ctx context.Context, conn *client.Conn) ([]string, error) {
		docs, err := instances(ctx, conn, nil)
		var out []string
		for _, d := range docs {
			out = append(out, d.Name)
		}
		return out, err
	})
	return names, directive &^ cobra.ShellCompDirectiveNoSpace
}

// instanceFlags are the flags of instance add and set.
type instanceFlags struct {
	primary, secondary, state string
	nics                      []*apipb.ClusterNIC
	link                      string // a --link that waits for its --ip
	disks                     []string
	noNICs, noDisks           bool
}

// nicFlag is --ip or --link. --ip begins an interface. --link belongs to the previous interface, or to the
// next if the previous one already has a link.
type nicFlag struct {
	f    *instanceFlags
	link bool
}

// String implements pflag.Value.
func (n *nicFlag) String() string { return "" }

// Type implements pflag.Value.
func (n *nicFlag) Type() string { return "string" }

// Set implements pflag.Value.
func (n *nicFlag) Set(s string) error {
	if !n.link {
		ip, err := cluster.ParseAddress(s)
		if err != nil {
			return fmt.Errorf("%q is not a valid IP address for a machine", s)
		}
		n.f.nics = append(n.f.nics, &apipb.ClusterNIC{Ip: ip, Link: n.f.link})
		n.f.link = ""
		return nil
	}
	if last := len(n.f.nics) - 1; last >= 0 && n.f.nics[last].Link == "" {
		n.f.nics[last].Link = s
		return nil
	}
	if n.f.link != "" {
		return fmt.Errorf("each --link needs its own --ip")
	}
	n.f.link = s
	return nil
}

func (a *app) instanceChangeCmd(use string) *cobra.Command {
	var f instanceFlags
	add := use == "add"
	cmd := &cobra.Command{
		Use: "add NAME --primary NODE [--ip IP]… [--disk SIZE]…", Short: "Add an instance",
		Long: `Add records an instance. With a secondary node it gets DRBD disks, whose minors
and ports are chosen for you.`,
		Example: `  # Record an instance with an address
  dominion cluster instance add www --primary web1 --ip 203.0.113.10
  # Record a mirrored one with two disks
  dominion cluster instance add db --primary n1 --secondary n2 --disk 20G --disk 1T`,
		Args: cli.Args(1, 1, "a name for the instance"), ValidArgsFunction: cobra.NoFileCompletions,
	}
	if !add {
		cmd.Use, cmd.Short = "set NAME [--primary NODE] [--ip IP]… [--disk SIZE]…", "Change an instance"
		cmd.Long = `Set changes an instance. --ip replaces all its interfaces, and --disk replaces
all its disks; unchanged disks keep their DRBD minors. If --primary names the
secondary node, the two nodes swap roles. An empty --secondary makes the disks
local.`
		cmd.Example = `  # Record a move to web2
  dominion cluster instance set www --primary web2
  # Mark it as down
  dominion cluster instance set www --admin-state down`
		cmd.Args, cmd.ValidArgsFunction = cli.Args(1, 1, "an instance"), a.completeInstances
	}
	fl := cmd.Flags()
	fl.StringVar(&f.primary, "primary", "", "`NODE` that runs the instance")
	fl.StringVar(&f.secondary, "secondary", "", "`NODE` that mirrors its disks")
	fl.StringVar(&f.state, "admin-state", "", "`STATE` of the instance: up, down or offline (default for a new one: up)")
	fl.Var(&nicFlag{f: &f}, "ip", "`IP` of an interface; may be repeated")
	fl.Var(&nicFlag{f: &f, link: true}, "link", "network `LINK` for the adjacent --ip (default: the cluster's link)")
	fl.StringArrayVar(&f.disks, "disk", nil, "`SIZE` of a disk, such as 512M, 20G or 1T; may be repeated")
	if !add {
		fl.BoolVar(&f.noNICs, "no-ip", false, "remove all interfaces")
		fl.BoolVar(&f.noDisks, "no-disk", false, "remove all disks")
	}
	completeFlag(cmd, "admin-state", "up", "down", "offline")
	for _, name := range []string{"primary", "secondary"} {
		if err := cmd.RegisterFlagCompletionFunc(name, a.completeFlagNode); err != nil {
			panic(err) // a bug: the flag does not exist
		}
	}
	cmd.PreRunE = takeOldState
	cmd.RunE = a.changing(func(ctx context.Context, conn *client.Conn, words []string) (*apipb.ClusterChanged, error) {
		req, err := f.request(words[0], fl.Changed)
		switch {
		case err != nil:
			return nil, err
		case add && req.Primary == nil:
			return nil, cli.Usagef("--primary NODE is required")
		case add:
			return conn.Cluster.AddInstance(ctx, req)
		}
		return conn.Cluster.SetInstance(ctx, req)
	})
	return cmd
}

// takeOldState reads --state as the release did, as --admin-state, unless it names a state directory.
func takeOldState(cmd *cobra.Command, _ []string) error {
	global := cmd.Flag("state")
	value := global.Value.String()
	if _, err := os.Stat(filepath.Join(value, "overlord.sock")); err == nil || !global.Changed || strings.Contains(value, "/") {
		return nil
	}
	return errors.Join(global.Value.Set(""), cmd.Flags().Set("admin-state", value))
}

func (a *app) completeFlagNode(cmd *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
	return a.completeNodes(1, nil)(cmd, nil, word)
}

// request validates the flags and builds the request.
func (f *instanceFlags) request(name string, given func(flag string) bool) (*apipb.ClusterInstanceRequest, error) {
	r := &apipb.ClusterInstanceRequest{Name: name, Nics: f.nics, SetNics: len(f.nics) > 0 || f.noNICs, SetDisks: len(f.disks) > 0 || f.noDisks}
	if f.noNICs && len(f.nics) > 0 || f.noDisks && len(f.disks) > 0 {
		return nil, cli.Usagef("--no-ip cannot be combined with --ip, nor --no-disk with --disk")
	}
	if f.link != "" {
		return nil, cli.Usagef("--link %q: each --link needs its own --ip", f.link)
	}
	for _, x := range []struct {
		name  string
		value *string
		to    **string
	}{{"primary", &f.primary, &r.Primary}, {"secondary", &f.secondary, &r.Secondary}, {"admin-state", &f.state, &r.State}} {
		if given(x.name) {
			*x.to = x.value
		}
	}
	for _, s := range f.disks {
		size, err := cluster.ParseSize(s)
		if err != nil {
			return nil, cli.Usagef("--disk %q: expected a size in MiB, or a size with a unit such as 20G or 1T", s)
		}
		r.Disks = append(r.Disks, size)
	}
	return r, nil
}

func (a *app) instanceRemoveCmd() *cobra.Command {
	return &cobra.Command{
		Use: "remove NAME", Short: "Remove an instance with its disks",
		Long: `Remove deletes an instance and its disks from the cluster data. Nothing changes
on the nodes.`,
		Example: `  # Remove an instance
  dominion cluster instance remove www`,
		Args: cli.Args(1, 1, "an instance"), ValidArgsFunction: a.completeInstances,
		RunE: a.changing(func(ctx context.Context, conn *client.Conn, words []string) (*apipb.ClusterChanged, error) {
			return conn.Cluster.RemoveInstance(ctx, &apipb.ClusterRemoveInstanceRequest{Name: words[0]})
		}),
	}
}
