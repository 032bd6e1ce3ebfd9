package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/front/support"
	"dominion/internal/front/ui"
)

// bundleWait is how long a support bundle waits for its sources. An overlord reports a hanging store after 15 s.
const bundleWait = 20 * time.Second

// bundleFlags holds the options of dominion status --bundle.
type bundleFlags struct {
	a       *app
	file    string
	include []string
}

func (b *bundleFlags) register(a *app, cmd *cobra.Command) {
	b.a = a
	cmd.Flags().StringVar(&b.file, "bundle", "", "write a support bundle to the new `FILE`, as a tar.gz archive")
	cmd.Flags().StringArrayVar(&b.include, "include", nil,
		"with --bundle: also collect a daemon's log or its .yaml configuration from `FILE`, without secrets; "+
			"may be repeated")
}

func (b *bundleFlags) write(ctx context.Context, cmd *cobra.Command, _ []string) error {
	switch given := cmd.Flags().Changed; {
	case b.file == "" || b.file == "-":
		return cli.Usagef("specify a file name for the archive, such as --bundle support.tar.gz")
	case given("strict") || given("delegate"):
		return cli.Usagef("--bundle cannot be used with --strict or --delegate; create a separate bundle on each " +
			"overlord")
	}

	// The file comes first, so that a name that cannot be used fails at once. O_EXCL also refuses a symbolic link.
	out, err := os.OpenFile(b.file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s already exists; delete it, or choose another name", b.file)
	}
	if err != nil {
		return err
	}

	files := support.Collect(ctx, support.Sources{
		Version: b.a.Program.Version, Dial: b.a.Dial, State: b.a.DaemonState(), Include: b.include, Wait: bundleWait,
		Root: b.a.Program.Root,
	})
	if err := cmp.Or(ctx.Err(), support.WriteArchive(out, files), out.Sync(), out.Close()); err != nil {
		return errors.Join(fmt.Errorf("write %s: %w", b.file, err), os.Remove(b.file))
	}
	return b.show(files)
}

// bundleDoc is the JSON form of what a support bundle has.
type bundleDoc struct {
	File      string            `json:"file"`
	Collected []string          `json:"collected"`
	Missing   map[string]string `json:"missing"` // Missing has the reason for each file that was not collected.
}

func (b *bundleFlags) show(files []support.File) error {
	doc, table := bundleDoc{File: b.file, Collected: []string{}, Missing: map[string]string{}}, ui.Table{}
	for _, f := range files {
		if f.Err != nil {
			doc.Missing[f.Name] = f.Err.Error()
			table = append(table, []string{"not collected", f.Name + ": " + f.Err.Error()})
		} else {
			doc.Collected = append(doc.Collected, f.Name)
			table = append(table, []string{"collected", f.Name})
		}
	}

	if b.a.Output != cli.OutText {
		return b.a.Document(doc)
	}
	if err := b.a.Write([]byte(b.a.FormatAdvice(table))); err != nil {
		return err
	}
	return b.a.Text("wrote %s; it contains names and addresses from your fleet, so review it before you share it\n",
		b.file)
}
