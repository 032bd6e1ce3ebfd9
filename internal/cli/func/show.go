package funccmd

import (
	"context"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/funccall"
)

func (l *funcLine) showCmd() *cobra.Command {
	cmd := cli.ParentCommand("show", "Show details of machines", "Show prints the hardware of machines.", `  # Show the hardware of all machines
  func '*' show hardware`, l.hardwareCmd())
	fl := cmd.Flags()
	fl.SetInterspersed(false)
	fl.BoolP("verbose", "v", false, "accepted")
	fl.Float64VarP(&l.seconds, "timeout", "t", 0, "give up on a machine after `SECONDS`, as func -t does")
	fl.VarP(&l.exclude, "exclude", "e", "exclude the machines that match `TARGET`, as func -e does")
	fl.StringVarP(&l.conf, "conf", "c", "", "ignored: `FILE` is not read")
	return cmd
}

func (l *funcLine) hardwareCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use: "hardware [KEY...]", Short: "Show the hardware of machines",
		Long: `Hardware prints each machine's name and the answer of hardware.info. With KEYs
it prints only their values, one on each line.`,
		Example: `  # Show everything
  func '*' show hardware
  # Show two values
  func 'web*' show hardware systemMemory cpuModel`,
		Args: cobra.ArbitraryArgs,
	}
	cmd.RunE = l.order(func(ctx context.Context, conn *client.Conn, in *jobview.Interrupts, keys []string) error {
		values, err := l.values(ctx, conn, in, false, "hardware.info")
		if err != nil {
			return err
		}
		for _, name := range slices.Sorted(maps.Keys(values)) {
			if err := l.showHardware(name, values[name], keys); err != nil {
				return err
			}
		}
		return funcVerdict(funcErrors(values), len(values))
	})
	cmd.Flags().SetInterspersed(false)
	cmd.Flags().BoolP("verbose", "v", false, "accepted")
	return cmd
}

func (l *funcLine) showHardware(name string, v any, keys []string) error {
	if err := l.a.Text("%s:\n", name); err != nil {
		return err
	}
	info, ok := v.(map[string]any)
	if !ok || len(keys) == 0 {
		return l.print(funccall.Pretty, v)
	}
	for _, k := range keys {
		value, ok := info[k]
		if !ok {
			continue
		}
		text, is := value.(string)
		if !is {
			var err error
			if text, err = funccall.Raw.Text(value); err != nil {
				return err
			}
		}
		if err := l.a.Text("%s\n", text); err != nil {
			return err
		}
	}
	return nil
}
