package fleet

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/delegation"
	"dominion/internal/cli"
	"dominion/internal/front/admin"
	"dominion/internal/front/document"
	"dominion/internal/front/machinelist"
	"dominion/internal/front/picture"
	"dominion/internal/text/input"
	"dominion/internal/wire/mapchoice"
)

func (a *app) mapCmd() *cobra.Command {
	return cli.ParentCommand("map", "Build and show the map of sub-overlords and their machines",
		`The map lists the tree of sub-overlords and machines below an overlord, which
keeps it up to date by itself. Only Func's programs need a built map. That is
the file "map" in the overlord's state directory, in the format of
func-build-map.`,
		`  # Write the map for Func's programs
  dominion map build
  # Show the tree
  dominion map show
  # Show how orders reach some machines
  dominion map route 'web*'`,
		a.mapBuildCmd(), a.mapShowCmd(), a.mapRouteCmd(), a.mapDiffCmd())
}

// Seconds is a flag's value: a number of seconds, or a duration such as 2m.
type Seconds time.Duration

// String implements pflag.Value.
func (s *Seconds) String() string { return time.Duration(*s).String() }

// Type implements pflag.Value.
func (s *Seconds) Type() string { return "SECONDS" }

// Set implements pflag.Value.
func (s *Seconds) Set(text string) error {
	d, err := input.Duration(text)
	if err != nil || d <= 0 || d > 24*time.Hour {
		return fmt.Errorf("expected a number of seconds such as 60, or a duration such as 2m; the limit is 24h")
	}
	*s = Seconds(d)
	return nil
}

// MapBuildFlags are the flags of map build and func-build-map.
type MapBuildFlags struct {
	Append, onlyAlive, Verbose bool
	timeout                    Seconds
	file                       string
}

// On adds the flags to cmd.
func (f *MapBuildFlags) On(cmd *cobra.Command) {
	f.timeout = Seconds(delegation.DefaultTimeout)
	fl := cmd.Flags()
	fl.BoolVarP(&f.Append, "append", "a", false, "keep the entries of the old map that are not found again")
	short := "o"
	if cmd.Name() == "build" { // help does not offer -o, which is --output in all other commands of dominion
		fl.BoolVarP(&f.onlyAlive, "only-alive", short, false, "the same as --onlyalive")
		fl.Lookup("only-alive").Hidden, short = true, ""
	}
	fl.BoolVarP(&f.onlyAlive, "onlyalive", short, false, "ping all machines, and omit those that do not respond")
	fl.BoolVarP(&f.Verbose, "verbose", "v", false, "show each step")
	fl.VarP(&f.timeout, "timeout", "t", "wait `SECONDS` for each overlord's response")
}

// BuildMap has the overlord build its map; with -v each step goes to standard output.
func BuildMap(ctx context.Context, a *cli.App, conn *client.Conn, name string, f *MapBuildFlags, dry bool) (client.FleetMap, error) {
	return conn.BuildMap(ctx, client.MapOptions{
		Append: f.Append, OnlyAlive: f.onlyAlive, Timeout: time.Duration(f.timeout), File: f.file, Dry: dry,
		Observe: func(line string, warning bool) {
			switch {
			case warning:
				a.Note("%s: %s", name, admin.WithoutMapAdvice(line))
			case f.Verbose && a.Output == cli.OutText:
				_ = a.Text("%s\n", line) // the last flush reports any error
				_ = a.Stdout.Flush()
			case f.Verbose:
				a.Note("%s", line)
			}
		},
	})
}

// mapSummary is the JSON output of map build.
type mapSummary struct {
	Machines  int                       `json:"machines"`
	Overlords int                       `json:"overlords"`
	Silent    []document.SilentOverlord `json:"silent"`    // sub-overlords that did not answer
	Conflicts []string                  `json:"conflicts"` // names shared by several machines; not routed
	Cut       []string                  `json:"cut"`       // what was left out, and why
}

func mapSummaryOf(m client.FleetMap) mapSummary {
	n := m.Count()
	s := mapSummary{Machines: n.Machines, Overlords: n.Overlords, Silent: []document.SilentOverlord{}, Conflicts: m.Barred(), Cut: m.Cut}
	if s.Conflicts == nil {
		s.Conflicts = []string{}
	}
	if s.Cut == nil {
		s.Cut = []string{}
	}
	for path, n := range m.All() {
		if n.Overlord && n.Problem != "" {
			s.Silent = append(s.Silent, document.SilentOverlord{Path: path.String(), Problem: n.Problem})
		}
	}
	return s
}

func (a *app) mapBuildCmd() *cobra.Command {
	var f MapBuildFlags
	cmd := &cobra.Command{
		Use:   "build",
		Short: "Ask all sub-overlords for their machines, and write the map",
		Long: `Build asks all sub-overlords for their machines and replaces the map. If the
build is interrupted, the old map stays in place.

By default, a sub-overlord that does not answer appears in the map without
machines. With --append it keeps the machines that it had in the old map. With
--onlyalive it is omitted. With both flags, everything that answers is added to
the old map. --onlyalive also pings each machine, and waits 5 seconds or half of
--timeout for the answer, whichever is less.

If two machines with different keys have the same name, the command reports
that, and no order is routed to that name. If a sub-overlord appears below
itself, the loop is cut at that point.

A sub-overlord that keeps sending its answer gets four times --timeout. If an
overlord has just restarted, --onlyalive waits for its machines to reconnect: 30
seconds at the top, and 5 seconds at a sub-overlord.

An agent with the same name as its overlord is assumed to run on that overlord's
host. For a sub-overlord, a delegated order to that name reaches its built-in
agent, and not the separate one.

In this command, --output has no short form.`,
		Example: `  # Rebuild the map
  dominion map build
  # Keep the machines of sub-overlords that do not answer
  dominion map build --append --verbose
  # Write a local map of the machines that answer
  dominion map build --onlyalive --timeout 10 --map ./map`,
		Args: cli.Args(0, 0, "flags only"),
	}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, _ []string) error {
		m, err := BuildMap(ctx, a.App, conn, cmd.CommandPath(), &f, false)
		if err != nil {
			return err
		}
		m.Cut = admin.ListMapCuts(m)
		out := admin.DescribeBuiltMap(m, a.Wording().State("silent"))
		out.Document = mapSummaryOf(m)
		return a.ShowOutcome(cmd, out, nil)
	})
	f.On(cmd)
	cmd.Flags().StringVar(&f.file, "map", "", "write the map to the local `FILE` (default: the overlord's state directory)")
	// Redefine --output without -o, which means --onlyalive here.
	cmd.Flags().StringVar(&a.Output, "output", cli.OutText, "print as `FORMAT`: text, json or jsonl")
	cli.CompleteOutput(cmd)
	return cmd
}

// loadMap returns the map in file, or the overlord's map if file is empty.
func (a *app) loadMap(ctx context.Context, file string) (client.FleetMap, error) {
	if file != "" {
		m, err := delegation.Load(file)
		if err != nil {
			return client.FleetMap{}, err
		}
		out := client.FleetMap{Map: m}
		out.Cut = admin.ListMapCuts(out)
		return out, nil
	}
	conn, err := a.Dial(ctx)
	if err != nil {
		return client.FleetMap{}, err
	}
	defer conn.Close()
	return conn.Map(ctx)
}

func mapFileFlag(cmd *cobra.Command, file *string) {
	cmd.Flags().StringVar(file, "map", "", "read the local `FILE` (default: the overlord's map)")
}

// drawMap writes the picture of a map's file, or of the tree as it answers now.
func (a *app) drawMap(ctx context.Context, file, to string) error {
	root, err := a.findTree(ctx, file)
	if err != nil {
		return err
	}
	var svg bytes.Buffer
	if err := picture.DrawMap(&svg, root, false, picture.Options{}); err != nil {
		return err
	}
	if to == "-" {
		return a.Write(svg.Bytes())
	}
	return cli.ReplaceFile(to, svg.Bytes())
}

func (a *app) findTree(ctx context.Context, file string) (*delegation.Node, error) {
	if file != "" {
		m, err := a.loadMap(ctx, file)
		m.Self.Name = cmp.Or(m.Self.Name, "map")
		return &m.Self, err
	}

	conn, err := a.Dial(ctx)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	status, err := conn.Fleet.Status(ctx, &apipb.StatusRequest{})
	if err != nil {
		return nil, err
	}
	s, err := machinelist.Take(ctx, conn, status, false)
	return s.Map(status.GetName()), err
}

func (a *app) mapShowCmd() *cobra.Command {
	var file, svg string
	var isBuilt bool
	cmd := &cobra.Command{
		Use: "show", Aliases: []string{"list"},
		Short: "Show the map as a tree",
		Long: `Show draws each overlord with its machines. A machine that did not answer when
the map was built is shown with the reason. Below the tree, the command lists
the names that occur more than once, and the entries that were left out of the
map.

--svg writes a picture instead, the same as in the web console. It shows the
overlords in their current state, each with its number of machines. With --map,
the picture shows the content of that file.`,
		Example: `  # Show the overlord's map
  dominion map show
  # Show a local map
  dominion map show --map ./map
  # Print it as JSON
  dominion map show -o json
  # Draw it
  dominion map show --svg map.svg`,
		Args: cli.Args(0, 0, "flags only"),
		RunE: a.Action(func(ctx context.Context, _ *cobra.Command, _ []string) error {
			if svg != "" {
				return a.drawMap(ctx, file, svg)
			}
			if isBuilt {
				ctx = mapchoice.With(ctx, mapchoice.File)
			}
			m, err := a.loadMap(ctx, file)
			if err != nil {
				return err
			}
			switch a.Output {
			case cli.OutJSON:
				return a.Document(document.MapOf(m))
			case cli.OutJSONL:
				for path, n := range m.All() {
					if err := a.JSONLine(document.MapPlaceOf(path, n)); err != nil {
						return err
					}
				}
				return nil
			}
			return a.Write([]byte(renderMap(m, a.Wording().State("silent"))))
		}),
	}
	cmd.Flags().BoolVar(&isBuilt, "built", false, "show the map of the last build, which Func's programs follow")
	cmd.Flags().StringVar(&svg, "svg", "", "write a picture to `FILE`; - is standard output")
	mapFileFlag(cmd, &file)
	return cmd
}
