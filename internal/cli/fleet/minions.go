package fleet

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/access"
	"dominion/internal/front/machinelist"
	"dominion/internal/machine/label"
	"dominion/internal/text/input"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/pki"
)

func (a *app) minionsCmd() *cobra.Command {
	var v minionsView
	cmd := &cobra.Command{
		Use:     "machines [list | show] [TARGET]",
		Aliases: []string{"minions", "machine", "hosts", "agents"},
		Short:   "List machines, show their facts, rename or remove them",
		Long: `List the enrolled machines with their state, agent version and address. Without
TARGET, all machines are listed. "dominion machines show" also prints their
groups, labels and facts.

With --delegate the list includes the machines below sub-overlords, and the
column VIA names the sub-overlord of each. If a sub-overlord does not answer,
its machines are taken from the map and shown as unknown. If only that
sub-overlord knows whether TARGET includes them, the exit status is 3.

A terminal shows the states online, offline, unknown and cloned. In a pipe and
in JSON, the first three are connected, lost and unreachable. --state accepts
both. "--state offline" includes unknown machines, and "--state lost" does not.
In other commands, --state is the overlord's state directory. That works here
too: a value that is not a state is used as the directory.

--fields and --sort accept name, state, since, last_seen, version, address, note,
dial_address, fingerprint, cert_expires, facts_at, overlord, groups, via,
labels, labels.KEY, and these facts, each written as facts.NAME: hostname, os,
version, kernel, architecture, cpu, cpu.model, cpu.count, memory_bytes,
memory_gb, swap_bytes, disks, addresses, interfaces, virtualisation, booted_at,
agent_version, problems, site. facts.site.NAME is a custom fact: the content of
the file /etc/dominion/facts.d/NAME on the machine, or its output if it is a
program.

The overlord does not store facts that change all the time, such as the uptime.
For the uptime, sort by facts.booted_at. For current values, ask the machines:
dominion call '*' facts.all -o csv

` + cli.TargetHelp,
		Example: `  # List all machines
  dominion machines
  # Show one machine with its groups, labels and facts
  dominion machines show web1
  # List those that are offline
  dominion machines --offline
  # Include the machines below sub-overlords
  dominion machines --delegate
  # Find an old package, also on machines that are offline
  dominion machines --where 'source("openssl") < version("3.0.15-1")'
  # Export the list
  dominion machines --fields name,groups,facts.os,facts.memory_gb -o csv
  # Remove a machine
  dominion machines remove db1
  # List the Debian machines, largest first
  dominion machines --where 'facts.os == "debian"' --sort -facts.memory_gb
  # Print all facts of a group
  dominion machines '@db' --facts -o jsonl`,
		Args:              cli.Args(0, 1, "at most one target"),
		ValidArgsFunction: a.CompleteTarget,
	}
	cmd.RunE = a.Action(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		if err := v.settle(a, cmd); err != nil {
			return err
		}
		if len(words) == 1 {
			v.target = words[0]
		}
		return a.minions(ctx, cmd, &v)
	})
	v.register(a, cmd)
	cmd.Flags().Var(stateFlag{a, &v}, "state",
		"only machines in this `STATE`: online, offline, unknown or cloned; also accepts the path of the overlord's state directory, like the global --state flag")
	states := cobra.FixedCompletions(strings.Fields("online offline unknown cloned"), cobra.ShellCompDirectiveDefault)
	if err := cmd.RegisterFlagCompletionFunc("state", states); err != nil {
		panic(err) // a bug: the flag does not exist
	}
	cmd.AddCommand(a.minionsSetCmd(), a.minionsRemoveCmd(), a.minionsRenameCmd(), a.minionsConfirmCmd())
	return cmd
}

func (a *app) minions(ctx context.Context, cmd *cobra.Command, v *minionsView) error {
	name := cmd.CommandPath()
	conn, err := a.Dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	tree, err := askTreeView(ctx, cmd, conn)
	if err != nil {
		return err
	}
	v.opt.SetDelegate(tree.whole)
	tell := func(format string, args ...any) { a.Note(name+": "+format, args...) }
	req, err := v.request(ctx, conn, tell)
	if err != nil {
		return err
	}
	list := v.listOwn
	if tree.whole {
		list = v.listTree
	}
	found, err := list(ctx, conn, req)
	if err != nil {
		return err
	}
	if err := v.show(a, slices.DeleteFunc(slices.Clone(found.docs), v.hides)); err != nil {
		return err
	}
	for _, note := range append(found.notes, v.noteUnusedLabels(found.docs)...) {
		tell("%s", note)
	}
	if found.unknown != "" {
		tell("no machine is named %s", found.unknown)
	}
	a.tellFurtherDown(ctx, name, v.target, tree)
	switch {
	case found.unknown != "", v.undecided.Len() > 0:
		return cli.QuietExit(cli.ExitIncomplete)
	case len(found.docs) == 0 && v.target != "":
		return call.Errorf(call.NoMatch, "no machine matches %q", v.target)
	}
	return nil
}

// minionList is an overlord's answer to dominion machines.
type minionList struct {
	docs    []machinelist.Machine
	unknown string   // It has the folded names that no machine has.
	notes   []string // They say what the list lacks.
}

// listOwn lists the overlord's own machines.
func (v *minionsView) listOwn(ctx context.Context, conn *client.Conn, req *apipb.MinionsRequest) (minionList, error) {
	resp, err := conn.Fleet.Minions(ctx, req)
	if err != nil {
		return minionList{}, err
	}
	out := minionList{docs: machinelist.Of(resp), unknown: resp.GetUnknown()}
	if v.needsGroups() {
		err = machinelist.AddGroups(ctx, conn, out.docs)
	}
	return out, err
}

func (a *app) minionsSetCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "set NAME address=[HOST:PORT]",
		Short: "Set the address at which the overlord dials a machine",
		Long: `Normally the agent connects to the overlord. If an agent listens for connections
instead ("dominion minion --listen"), use set to give the overlord its address.
An empty address restores the normal direction.`,
		Example: `  # Let the overlord dial db1
  dominion machines set db1 address=db1.example.org:51234
  # Stop dialling it
  dominion machines set db1 address=`,
		Args:              cli.Args(2, 2, "a machine's name and address=HOST:PORT"),
		ValidArgsFunction: a.CompleteTarget,
		RunE: a.Action(func(ctx context.Context, _ *cobra.Command, words []string) error {
			name, err := input.Name(words[0])
			if err != nil {
				return cli.Usagef("%v", err)
			}
			key, addr, ok := strings.Cut(words[1], "=")
			if !ok || key != "address" {
				return cli.Usagef("cannot set %q: only address=HOST:PORT is supported", words[1])
			}
			if addr != "" {
				if addr, err = cli.AddressWith(addr, "51234"); err != nil {
					return err
				}
			}
			conn, err := a.Dial(ctx)
			if err != nil {
				return err
			}
			defer conn.Close()
			_, err = conn.Fleet.SetMinion(ctx, &apipb.SetMinionRequest{Name: name, DialAddress: addr})
			return err
		}),
	}
}

func (a *app) minionsRemoveCmd() *cobra.Command {
	cmd := access.RemoveCmd(a.App, &cobra.Command{
		Short: "Remove machines permanently",
		Long: `Remove revokes a machine's certificates and tokens, takes it out of its groups
and closes its events. It deletes the machine's facts, its inventory, and its
network-boot node if it has one. The machine's jobs and audit records are kept.

One name without a filter is removed at once. For any other target you must
confirm the number of machines. Such a target covers only the overlord's own
machines, and skips sub-overlords and the machines on the overlord's host.
With --offline, a machine that reconnects while you confirm is skipped too.

If the revocation list has no room for all the machines, none is removed. If
some machines cannot be removed, the others are, and the exit status is 3. After
a failure or an interruption, the command prints how to remove the rest.

A machine that is offline here and has moved to another overlord of the tree
keeps its key. Removing a sub-overlord revokes its whole branch.

To give a machine's name and groups to a new machine, use this instead:
  dominion token create --name NAME --replace --install

` + cli.TargetHelp,
		Example: `  # Remove a machine
  dominion machines remove db1 --reason 'sold'
  # See which web servers are offline, and what their removal would cancel
  dominion machines remove 'web*' --offline --dry-run
  # In a cron job, remove the machines that have been offline for a month
  dominion machines remove '*' --offline-for 30d --max-machines 50 --yes`,

		ValidArgsFunction: a.CompleteTarget,
	}, pki.Minion, func(ctx context.Context, conn *client.Conn, name string, _ *apipb.RevokeCertResponse) error {
		what := "its facts and inventory"
		if nodes, err := conn.Nodes.Nodes(ctx, &apipb.NodesRequest{Target: name}); err == nil && len(nodes.GetNodes()) > 0 {
			if _, err := conn.Nodes.DeleteNodes(ctx, &apipb.DeleteNodesRequest{Target: name}); err != nil {
				return fmt.Errorf("delete the machine's network-boot node: %w", err)
			}
			what += ", and its node"
		}
		a.Note("removed %s with %s; its history is kept; see: dominion job list %[1]s", name, what)
		return nil
	})
	return access.AcceptTargets(a.App, cmd)
}

// stateFlag is --state of dominion machines. In other commands that flag names the overlord's state
// directory, so here it takes either a machine state or a directory, and may be given twice.
type stateFlag struct {
	a *app
	v *minionsView
}

// String implements pflag.Value.
func (stateFlag) String() string { return "" }

// Type implements pflag.Value.
func (stateFlag) Type() string { return "string" }

// Set implements pflag.Value.
func (f stateFlag) Set(text string) error {
	_, err := os.Stat(filepath.Join(text, "overlord.sock"))
	states := strings.Fields("online unknown cloned connected lost unreachable")
	switch word := strings.ToLower(text); {
	case err != nil && (word == "away" || word == "offline"):
		f.v.away = true
	case err != nil && slices.Contains(states, word):
		f.v.state = phrase.ForPeople.MachineState(word)
	default:
		if _, err := os.Stat(text); err != nil && !strings.Contains(text, "/") {
			return errors.New("specify online, offline, unknown or cloned, or the overlord's state directory")
		}
		f.a.State = text
	}
	return nil
}

func (v *minionsView) hides(d machinelist.Machine) bool {
	hasOtherState := v.state != "" && phrase.ForPeople.MachineState(d.State()) != v.state
	return hasOtherState || (v.away && d.Connected)
}

// needsGroups reports whether a field asks for the groups of machines.
func (v *minionsView) needsGroups() bool {
	return slices.Contains(v.fields, "groups") || strings.TrimPrefix(v.sort, "-") == "groups"
}

// noteUnusedLabels names the labels among the fields that no machine of the list has.
func (v *minionsView) noteUnusedLabels(docs []machinelist.Machine) (notes []string) {
	used := machinelist.LabelPaths(docs)
	for _, name := range append(slices.Clone(v.fields), strings.TrimPrefix(v.sort, "-")) {
		if key, ok := strings.CutPrefix(name, label.Prefix); ok && !slices.Contains(used, name) {
			notes = append(notes, "none of these machines has the label "+key+"; see: dominion label list")
		}
	}
	return slices.Compact(notes)
}
