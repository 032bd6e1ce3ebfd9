package nodes

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/provision/vnfs"
	"dominion/internal/text/phrase"
)

// unpackDoc is the JSON output of vnfs unpack.
type unpackDoc struct {
	Name      string   `json:"name"`
	Directory string   `json:"directory"`
	Files     int      `json:"files"`
	Verified  bool     `json:"verified"`
	Warnings  []string `json:"warnings,omitempty"`
}

func (a *app) vnfsUnpackCmd() *cobra.Command {
	var f statedirFlag
	cmd := &cobra.Command{
		Use: "unpack NAME DIR", Short: "Unpack a capsule's root file system as a node does",
		Long: `Unpack writes the root file system of a capsule into DIR, which must be new or empty.
Then it compares every file with the capsule's manifest. A node runs the same code.
Run it as root, so that it can restore owners, devices and capabilities.

On a node, vnfs-unpack unpacks while it downloads, and needs no memory for the
archive. It fails if the file system refuses a capability or an ACL. Before
Linux 6.6, a root in memory cannot store the attributes user.*, which is only a
warning.

A node script that uses busybox's tar instead loses extended attributes, and
fills the holes of sparse files; it fails if they reach 8 GiB. To switch,
install the current example 20-capsule, and build a new initramfs.`,
		Example: `  # Unpack an image
  dominion vnfs unpack debian13 /srv/chroots/work
  # Change it
  chroot /srv/chroots/work apt-get install -y chrony
  # Import the result under a new name
  dominion vnfs import /srv/chroots/work debian13-2`,
		Args: cli.Args(2, 2, "a capsule and a directory"),
	}
	cmd.RunE = a.vnfsDo(&f, func(ctx context.Context, s *vnfs.Store, words []string) error {
		done, err := s.Unpack(ctx, words[0], words[1])
		for _, warning := range done.Warnings {
			a.Note("%s", warning)
		}
		switch {
		case errors.Is(err, fs.ErrPermission) && os.Geteuid() != 0:
			return fmt.Errorf("%w; run the command as root", err)
		case err != nil:
			return err
		case a.Output != cli.OutText:
			return a.Document(unpackDoc{words[0], words[1], done.Entries, done.Verified, done.Warnings})
		case !done.Verified:
			return a.Text("%s unpacked; the capsule has no manifest to verify them\n", phrase.Plural(done.Entries, "file"))
		}
		return a.Text("%s unpacked and verified\n", phrase.Plural(done.Entries, "file"))
	})
	f.on(cmd)
	capsules := a.completeCapsules(&f, 1)
	cmd.ValidArgsFunction = func(cmd *cobra.Command, words []string, prefix string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(words) == 1 {
			return nil, cobra.ShellCompDirectiveFilterDirs
		}
		return capsules(cmd, words, prefix)
	}
	return cmd
}
