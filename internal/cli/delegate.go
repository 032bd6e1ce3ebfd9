package cli

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/delegation"
	"dominion/target"
)

// DelegateFlags choose whether an order is routed by the map.
type DelegateFlags struct {
	on   bool
	File string
}

// Register adds --delegate and --map to cmd.
func (f *DelegateFlags) Register(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.on, "delegate", false,
		"also reach the machines below sub-overlords (default: true if there are any)")
	cmd.Flags().StringVar(&f.File, "map", "", "use the map in the local `FILE`; implies --delegate")
}

// Set validates the flags and applies them to o.
func (f *DelegateFlags) Set(cmd *cobra.Command, o *client.Options) error {
	given := cmd.Flags().Changed
	switch {
	case given("map") && f.File == "":
		return Usagef("--map requires a file name; omit --map to use the overlord's own map")
	case given("map") && given("delegate") && !f.on:
		return Usagef("--map cannot be used with --delegate=false")
	}
	o.MapFile = f.File
	if given("map") || given("delegate") {
		o.SetDelegate(f.on || given("map"))
	}
	return nil
}

// TargetNames returns the machines that a command's target may name: the overlord's own, and those of the map if the
// command has --delegate. That flag may be typed later, or be the default, so only --delegate=false leaves them out.
func TargetNames(ctx context.Context, conn *client.Conn, cmd *cobra.Command) ([]string, error) {
	file, _ := cmd.Flags().GetString("map")
	if file != "" {
		m, err := delegation.Load(file)
		if err != nil {
			return nil, err
		}
		return m.Index().Names(), nil
	}
	all := func(byMap bool) ([]string, error) {
		resp, err := conn.Fleet.Resolve(ctx, &apipb.ResolveRequest{Target: "*", Delegate: byMap})
		if err != nil {
			return nil, err
		}
		return target.Unfold(resp.GetNames())
	}
	names, err := all(false)
	if f := cmd.Flags().Lookup("delegate"); err != nil || f == nil || f.Changed && f.Value.String() == "false" {
		return names, err
	}
	mapped, _ := all(true) // there may be no map
	names = append(names, mapped...)
	slices.Sort(names)
	return slices.Compact(names), nil
}
