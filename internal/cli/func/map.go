package funccmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/delegation"
	"dominion/internal/cli"
	"dominion/internal/cli/fleet"
	"dominion/internal/front/admin"
)

const funcBuildMap = "func-build-map"

// funcRoot builds the command func-build-map.
func (a *app) funcRoot() *cobra.Command {
	var (
		f    fleet.MapBuildFlags
		copy string
	)
	cmd := a.toolRoot(&cobra.Command{
		Use:   funcBuildMap,
		Short: "Build the delegation map",
		Long: `Build the delegation map as dominion map build does, and write a copy to the
file in which Func keeps its map. With --append, machines that are only in the
old copy stay in the new copy.

Orders and Python scripts use the overlord's map, not the copy. The copy is for
programs that read the file themselves. If several fleets are used on this host,
only the first fleet that writes the default file may update it; give the others
--copy.`,
		Example: `  # Rebuild the map, and keep its old entries
  func-build-map --append --verbose`,
		Args: cli.Args(0, 0, "flags only"),
	})
	f.On(cmd)
	a.EndpointFlags(cmd)
	cmd.Flags().StringVar(&copy, "copy", funcMapFile, "write the copy to `FILE`")
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, _ []string) error {
		if copy != funcMapFile {
			if err := checkCopyFile(copy); err != nil {
				return err
			}
		}
		m, err := fleet.BuildMap(ctx, a.App, conn, funcBuildMap, &f, false)
		if err != nil {
			return err
		}
		for path, n := range m.All() {
			if n.Overlord && n.Problem != "" && !f.Append {
				a.Note("%s: the machines of %s are missing from the map: %s", funcBuildMap, path, n.Problem)
			}
		}
		if copy == funcMapFile {
			copy, err = a.claimFuncMap(ctx, conn)
		}
		if err == nil {
			err = a.saveFuncMap(copy, m, f.Append)
		}
		if err != nil {
			a.Note("%s: cannot write the copy of the map for Func: %v", funcBuildMap, err)
			return nil
		}
		if f.Verbose {
			return a.Text("%s\n", fmt.Sprintf("wrote a copy to %s", copy))
		}
		return nil
	})
	return cmd
}

// saveFuncMap writes the copy. With merge it keeps the file's old entries.
func (a *app) saveFuncMap(file string, m client.FleetMap, merge bool) error {
	if merge {
		switch old, err := delegation.Load(file); {
		case err == nil:
			m.Map = delegation.Merge(old, m.Map)
			for _, c := range old.Cuts {
				a.Note("%s: %s: %s", funcBuildMap, file, c)
			}
		case !errors.Is(err, fs.ErrNotExist):
			a.Note("%s: the old map could not be read, so the fresh one replaces it: %s",
				funcBuildMap, admin.WithoutMapAdvice(err.Error()))
		}
	}
	return delegation.Save(file, m.Unambiguous())
}
