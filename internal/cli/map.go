package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/delegation"
	"dominion/internal/input"
)

func (a *App) mapCmd() *cobra.Command {
	return ParentCommand("map", "Find out and show what is below sub-overlords",
		`The map is the tree of sub-overlords and machines below an overlord. Orders with
--delegate find their way by it; a machine that is not in it is not reached by
them. It is the file map in the overlord's state directory, in the form of Func's
func-build-map.`,
		`  dominion map build
  dominion map show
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
		return fmt.Errorf("give seconds, such as 60, or a duration such as 2m; at most 24h")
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
	fl.BoolVarP(&f.Append, "append", "a", false, "keep what only the old map knows")
	fl.BoolVarP(&f.onlyAlive, "onlyalive", "o", false, "leave out what does not answer, at every level")
	fl.BoolVarP(&f.Verbose, "verbose", "v", false, "say what is asked, what answers, what is merged, and where the map is written")
	fl.VarP(&f.timeout, "timeout", "t", "how long each overlord may take to answer, in `SECONDS`")
}

// BuildMap has the overlord build its map; with -v each step goes to standard output.
func (a *App) BuildMap(ctx context.Context, conn *client.Conn, name string, f *MapBuildFlags, dry bool) (client.FleetMap, error) {
	return conn.BuildMap(ctx, client.MapOptions{
		Append: f.Append, OnlyAlive: f.onlyAlive, Timeout: time.Duration(f.timeout), File: f.file, Dry: dry,
		Observe: func(line string, warning bool) {
			switch {
			case warning:
				a.Note("%s: %s", name, WithoutMapAdvice(line))
			case f.Verbose && a.Output == OutText:
				_ = a.Text("%s\n", line) // the last flush reports any error
				_ = a.Stdout.Flush()
			case f.Verbose:
				a.Note("%s", line)
			}
		},
	})
}

// WithoutMapAdvice cuts the advice of delegation.Load off a warning about a map that a build replaces. The
// overlord sends such warnings as text.
func WithoutMapAdvice(warning string) string {
	return strings.TrimSuffix(warning, "; mend it, or write a fresh one: dominion map build")
}

// mapSummary is the JSON output of map build.
type mapSummary struct {
	Machines  int         `json:"machines"`
	Overlords int         `json:"overlords"`
	Silent    []silentDoc `json:"silent"`    // sub-overlords that did not answer
	Conflicts []string    `json:"conflicts"` // names shared by several machines; not routed
	Cut       []string    `json:"cut"`       // what was left out, and why
}

type silentDoc struct {
	Path    string `json:"path"`
	Problem string `json:"problem"`
}

func mapSummaryOf(m client.FleetMap) mapSummary {
	n := m.Count()
	s := mapSummary{Machines: n.Machines, Overlords: n.Overlords, Silent: []silentDoc{}, Conflicts: m.Barred(), Cut: m.Cut}
	if s.Conflicts == nil {
		s.Conflicts = []string{}
	}
	if s.Cut == nil {
		s.Cut = []string{}
	}
	for path, n := range m.All() {
		if n.Overlord && n.Problem != "" {
			s.Silent = append(s.Silent, silentDoc{path.String(), n.Problem})
		}
	}
	return s
}

func (a *App) mapBuildCmd() *cobra.Command {
	var f MapBuildFlags
	cmd := &cobra.Command{
		Use:   "build",
		Short: "Ask all sub-overlords who is below them, and write the map",
		Long: `Build asks every sub-overlord below, at every level and at the same time, for its
machines, and writes the map. The new file takes the old one's place as a whole;
a build that does not come to its end leaves the old one. A sub-overlord that
does not answer costs only its own time-out, and is in the map with nobody below
it; -a keeps what was known to be there, -o leaves the silent out. With both, what
answers is added to the old map.

Two machines of one name with different keys are in conflict: they are named, and
not routed. So is a sub-overlord that stands below itself, which is cut.

With --map the file is one of this machine, for use with --map of other commands.
Here -o is --onlyalive; --output has no short form.`,
		Example: `  dominion map build
  dominion map build --append --verbose
  dominion map build --onlyalive --timeout 10 --map ./map`,
		Args: Args(0, 0, "flags only"),
	}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, _ []string) error {
		m, err := a.BuildMap(ctx, conn, cmd.CommandPath(), &f, false)
		if err != nil {
			return err
		}
		m.Cut = allCuts(m)
		s := mapSummaryOf(m)
		for _, d := range s.Silent {
			a.Note("%s: %s: %s", cmd.CommandPath(), d.Path, d.Problem)
		}
		for _, c := range m.Conflicts {
			a.Note("%s: %s is not routed, machines with different keys bear the name: %s", cmd.CommandPath(), c.Name, strings.Join(c.Places, ", "))
		}
		for _, c := range s.Cut {
			a.Note("%s: %s", cmd.CommandPath(), c)
		}
		if s.Machines == 0 {
			a.Note("%s: nobody is below this overlord; machines and sub-overlords that enrol with it will be", cmd.CommandPath())
		}
		if a.Output != OutText {
			return a.Document(s)
		}
		return a.Text("%s\n", mapHeadline(m))
	})
	f.On(cmd)
	cmd.Flags().StringVar(&f.file, "map", "", "write the map to `FILE` on this machine instead of the overlord's state directory")
	// Redefine --output without -o, which means --onlyalive here.
	cmd.Flags().StringVar(&a.Output, "output", OutText, "output as `FORMAT`: text, json, jsonl")
	completeOutput(cmd)
	return cmd
}

// mapHeadline sums a map up: "40 machines, 13 overlords among them, 3 levels".
func mapHeadline(m client.FleetMap) string {
	n := m.Count()
	s := Plural(n.Machines, "machine")
	if n.Overlords > 0 {
		s += fmt.Sprintf(", %s among them, %s", Plural(n.Overlords, "overlord"), Plural(n.Depth, "level"))
	}
	if n.Silent > 0 {
		s += fmt.Sprintf("; %d silent", n.Silent)
	}
	return s
}

// loadMap returns the map in file, or the overlord's map if file is empty.
func (a *App) loadMap(ctx context.Context, file string) (client.FleetMap, error) {
	if file != "" {
		m, err := delegation.Load(file)
		if err != nil {
			return client.FleetMap{}, err
		}
		out := client.FleetMap{Map: m}
		out.Cut = allCuts(out)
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
	cmd.Flags().StringVar(file, "map", "", "`FILE` of this machine instead of the overlord's map")
}

func (a *App) mapShowCmd() *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use:   "show",
		Short: "Show the map as a tree",
		Long: `Show draws the map: each overlord with the number of machines below it, and its
machines, those that are alike on one line. Who was silent when the map was built
is shown with the reason. Names of several machines, which are not routed, and
what was cut out come below the tree.`,
		Example: `  dominion map show
  dominion map show --map ./map
  dominion map show -o json`,
		Args: Args(0, 0, "flags only"),
		RunE: a.Action(func(ctx context.Context, _ *cobra.Command, _ []string) error {
			m, err := a.loadMap(ctx, file)
			if err != nil {
				return err
			}
			switch a.Output {
			case outJSON:
				return a.Document(mapDocOf(m))
			case outJSONL:
				for path, n := range m.All() {
					if err := a.line(placeDocOf(path, n)); err != nil {
						return err
					}
				}
				return nil
			}
			return a.Write([]byte(renderMap(m)))
		}),
	}
	mapFileFlag(cmd, &file)
	return cmd
}
