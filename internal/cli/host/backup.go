package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/ui"
	"dominion/internal/overlord/server/backuparchive"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/store/pgurl"
	"dominion/internal/store/snapshot"
	"dominion/internal/text/phrase"
)

func (a *app) backupCmd() *cobra.Command {
	var opt backuparchive.Options
	var daily bool
	var keys []string
	cmd := &cobra.Command{
		Use: "backup FILE | --daily", Short: "Write the overlord's keys, store and files to one archive",
		Long: `Backup writes one archive with everything that dominion restore needs: keys,
store, policy, configuration, map, hooks, group programs, modules and node
scripts. It lists the files that it skips. Run it as root on the overlord's
host. The overlord may be running or stopped, on SQLite or on PostgreSQL.

The archive contains the fleet's root key. Protect it as well as the overlord's
host, or encrypt it with --to-key. The keys of backup.to_keys in overlord.yaml
apply to every archive. A FILE that ends in .age needs a key.

If FILE is -, the archive goes to standard output, and the report to standard
error. Restore and verify read - from standard input.

--daily is what dominion-backup.timer runs. It writes to /var/backups/dominion
and keeps seven archives; the key backup in overlord.yaml changes that.

To restore a backup (disaster recovery), see: dominion help backups`,
		Example: `  # Back up the overlord
  sudo dominion backup /mnt/backup/dominion.tar.gz
  # Encrypt the archive for an ssh key
  sudo dominion backup dominion.tar.gz.age --to-key ~/.ssh/id_ed25519.pub
  # Back up a pod, into a file that only you can read
  (umask 077; kubectl exec POD -- dominion backup - >dominion.tar.gz)
  # Check an archive
  sudo dominion backup verify /mnt/backup/dominion.tar.gz`,
		Args: cli.Args(0, 1, "an archive file"),
	}
	cmd.RunE = a.Action(func(ctx context.Context, cmd *cobra.Command, words []string) (err error) {
		switch {
		case a.Overlord != "" || a.Context != "":
			return cli.Usagef("a backup reads the overlord's local files; run this command as root on the " +
				"overlord's host")
		case daily == (len(words) == 1):
			return cli.Usagef("specify either an archive file or --daily; see: dominion backup --help")
		case !daily && (words[0] == "" || words[0] == "-" && a.OutTerm):
			return cli.Usagef("specify a file name, or use - with a pipe; an archive cannot be written to a terminal")
		case !daily && words[0] == "-":
			opt.File, opt.Output = "standard output", a.OutFile
			a.Stdout.Reset(a.Stderr)
			signal.Ignore(syscall.SIGPIPE) // It would leave the scratch files behind, and hide the failure from status.
		case !daily && strings.HasSuffix(words[0], "/"):
			return fmt.Errorf("%[1]s names a directory; create it if it is missing, and specify a file in it, such "+
				"as %[1]sdominion.tar.gz", words[0])
		case !daily:
			opt.File = absolute(words[0])
		}
		if opt.Store != "" {
			if err := pgurl.CheckURL(opt.Store); err != nil {
				return cli.Usagef("--store: %v", err)
			}
		}
		if opt.Recipients, err = backuparchive.ParseRecipients(keys); err != nil {
			return cli.Usagef("--to-key: %v", err)
		}
		return a.makeBackup(ctx, cmd, opt)
	})
	fl := cmd.Flags()
	fl.StringArrayVar(&keys, "to-key", nil,
		"encrypt for this age or ssh public `KEY`, or for the public keys in the file of that name; may be repeated")
	fl.BoolVar(&opt.Capsules, "capsules", false, "include the capsules, and other large files for nodes")
	fl.BoolVar(&daily, "daily", false, "write the next daily archive, and remove the oldest")
	fl.StringVar(&opt.Config, "config", "",
		"configuration `FILE` (default: the one that the overlord last started with)")
	fl.StringVar(&opt.Store, "store", "",
		"`URL` of the database (default: the store that the overlord last started with)")
	cmd.AddCommand(a.backupListCmd(), a.backupVerifyCmd())
	return cmd
}

// findBackupState completes the paths by which a backup finds its overlord.
func (a *app) findBackupState(opt *backuparchive.Options) error {
	opt.State, opt.Config, opt.Version = absolute(a.DaemonState()), absolute(opt.Config), a.Program.Version
	opt.Root = a.Program.Root
	if opt.State == "" && opt.Config != "" {
		cfg, err := settings.LoadConfig(opt.Config)
		if err != nil {
			return cli.BadConfig(err)
		}
		opt.State = absolute(cmp.Or(cfg.State, a.HostPath(settings.DefaultState)))
	}
	if opt.State == "" {
		opt.State = backuparchive.StateOfDefaultConfig(opt.Root)
	}
	return nil
}

func (a *app) makeBackup(ctx context.Context, cmd *cobra.Command, opt backuparchive.Options) error {
	if err := a.findBackupState(&opt); err != nil {
		return err
	}

	bar := a.Bar()
	opt.Progress, opt.Note = showProgress(bar), a.Note
	made, err := backuparchive.Make(ctx, opt)
	bar.Clear()
	if made == nil {
		return err
	}
	if err := a.recordBackup(ctx, cmd, made); err != nil {
		_, why := cli.Verdict(err)
		a.Note("this backup was not recorded in the audit log: %s", why)
	}
	if a.Output != cli.OutText {
		return errors.Join(err, a.Document(made))
	}
	t := append(ui.Table{{"written", made.File + ", " + ui.ShortSize(uint64(made.Size))}}, archiveRows(&made.Summary)...)
	for _, file := range made.Removed {
		t = append(t, []string{"removed", file})
	}
	return errors.Join(err, a.Write([]byte(a.FormatPairs(t))))
}

// recordBackup puts a backup on the audit log of the overlord that runs on this host, and names its sites.
func (a *app) recordBackup(ctx context.Context, cmd *cobra.Command, made *backuparchive.Made) error {
	ctx, stop := context.WithTimeout(ctx, time.Minute)
	defer stop()
	conn, err := client.Dial(ctx, client.Endpoint{State: made.State})
	if err != nil {
		return err
	}
	defer conn.Close()
	file := strings.ToValidUTF8(made.File, "?")
	request := &apipb.RecordBackupRequest{File: file, Sha256: made.SHA256, Encrypted: made.Encrypted}
	_, err = conn.Backups.RecordBackup(ctx, request)
	if call.CodeOf(err) == call.Unavailable && client.IsBroken(err) {
		return errors.New("the overlord is not running")
	}

	check := cli.SiteCheck{Command: cmd, Words: func(string) []string { return cmd.Flags().Args() }}
	_ = a.NoteOmittedSites(ctx, conn, check) // The archive is good all the same.
	return err
}

// showProgress returns a function that draws the progress of a backup or a restore.
func showProgress(bar *ui.Progress) snapshot.Progress {
	return func(done, total int64, what string) {
		if verb, bytes := strings.CutPrefix(what, "bytes "); bytes {
			bar.ShowText(fmt.Sprintf("%s/%s %s", ui.ShortSize(uint64(done)), ui.ShortSize(uint64(total)), verb))
		} else {
			bar.ShowText(fmt.Sprintf("%d/%d %s", done, total, what))
		}
	}
}

// archiveRows describes what an archive holds.
func archiveRows(s *backuparchive.Summary) ui.Table {
	keys := "the root key and all other keys"
	if s.Role != backuparchive.RoleOverlord {
		keys = "this overlord's own keys, without the root key"
	}
	if s.Encrypted {
		keys += "; encrypted"
	} else {
		keys += "; not encrypted"
	}
	t := ui.Table{
		{"of", fmt.Sprintf("the %s %s, at %s on the host %s", s.Role, s.Name, phrase.Stamp(s.Time.UnixMilli()), s.Host)},
		{"keys", keys},
		{"store", fmt.Sprintf("%s, %s, %s verified",
			phrase.Plural(int(s.Machines), "machine"), phrase.Plural(int(s.Jobs), "job"), phrase.Plural(int(s.Records), "audit record"))},
		{"policy", cmp.Or(s.Policy, "none")},
	}
	for _, path := range append([]string{s.State, s.Config}, s.Paths...) {
		if path != "" && path != s.Policy {
			t = append(t, []string{"files", path})
		}
	}
	for _, o := range s.LeftOut {
		t = append(t, []string{"left out", o.Path + ": " + o.Why})
	}
	return t
}

func (a *app) backupVerifyCmd() *cobra.Command {
	var identities []string
	cmd := &cobra.Command{
		Use: "verify FILE", Short: "Check that an archive can be restored, and show its contents",
		Long: `Verify restores an archive into a temporary directory, verifies the audit log
there, and checks that the keys and the store belong together. Then it removes
the directory. It needs no overlord, and does not change a running one.

The directory is in TMPDIR, or else in /var/tmp, and needs room for the store.`,
		Example: `  # Check an archive
  sudo dominion backup verify /mnt/backup/dominion.tar.gz
  # Check an encrypted one
  dominion backup verify dominion.tar.gz.age --identity ~/.ssh/id_ed25519`,
		Args: cli.Args(1, 1, "an archive file"),
	}
	cmd.RunE = a.Action(func(ctx context.Context, _ *cobra.Command, words []string) error {
		bar := a.Bar()
		archive, err := a.nameArchive(words[0], identities, bar)
		if err != nil {
			return err
		}
		s, err := backuparchive.Verify(ctx, archive, cmp.Or(a.Getenv("TMPDIR"), "/var/tmp"))
		bar.Clear()
		if err != nil {
			return adviseIdentity(err)
		}
		if s.AuditProblem != "" {
			err = fmt.Errorf("the archive can be restored, but its audit log was damaged before the backup: %s",
				s.AuditProblem)
		}
		if a.Output != cli.OutText {
			return errors.Join(err, a.Document(s))
		}
		return errors.Join(err, a.Write([]byte(a.FormatPairs(append(ui.Table{{"whole", s.File}}, archiveRows(s)...)))))
	})
	identityFlag(cmd, &identities)
	return cmd
}

func identityFlag(cmd *cobra.Command, files *[]string) {
	cmd.Flags().StringArrayVar(files, "identity", nil,
		"decrypt with the age or ssh private key in `FILE`; may be repeated")
}

// nameArchive reads the identities for an archive.
func (a *app) nameArchive(file string, identities []string, bar *ui.Progress) (backuparchive.Archive, error) {
	ids, err := backuparchive.ReadIdentities(identities, func(key string) ([]byte, error) {
		if !a.InTerm {
			return nil, fmt.Errorf("%s is protected by a passphrase; run this command on a terminal, and read the "+
				"archive from a file", key)
		}
		return a.askPassphrase(key)
	})
	if err != nil {
		return backuparchive.Archive{}, cli.Usagef("--identity: %v", err)
	}

	archive := backuparchive.Archive{File: file, Identities: ids, Progress: showProgress(bar)}
	if file == "-" {
		if a.InTerm {
			return archive, cli.Usagef("cannot read an archive from a terminal; specify a file name, or use - with " +
				"a pipe")
		}
		archive.File, archive.Input = "standard input", a.Stdin
	}
	return archive, nil
}

// askPassphrase reads a line without echo. The terminal is raw meanwhile, so that Ctrl-C ends the question.
func (a *app) askPassphrase(key string) ([]byte, error) {
	fd := int(a.Stdin.Fd())
	before, err := term.MakeRaw(fd)
	if err != nil {
		return nil, err
	}
	defer func() { _ = term.Restore(fd, before) }() // it fails only without a terminal
	text, err := term.NewTerminal(struct {
		io.Reader
		io.Writer
	}{a.Stdin, a.Stderr}, "").ReadPassword("Passphrase of " + ui.EscapeLine(key) + ": ")
	return []byte(text), err
}

func adviseIdentity(err error) error {
	if errors.Is(err, backuparchive.ErrEncrypted) {
		return fmt.Errorf("%w; specify the private key with --identity FILE", err)
	}
	return err
}

func (a *app) backupListCmd() *cobra.Command {
	var opt backuparchive.Options
	cmd := &cobra.Command{
		Use: "list [DIR]...", Aliases: []string{"ls"}, Short: "List the archives on this host",
		Long: `List shows the archives in two directories: that of the daily backups, and that
of the most recent backup. The oldest archive comes first. Every file that is
encrypted with age is assumed to be an archive. To check an archive, use
dominion backup verify.

TIME is when the archive was made. For an encrypted archive it comes from the
name, as in dc1-55dd9042-20270103T152524Z.tar.gz.age. If the name has no time,
it is when the file was last written.`,
		Example: `  # List the overlord's archives
  sudo dominion backup list
  # List those in another directory
  dominion backup list /mnt/backup`,
		Args: cli.Args(0, -1, "directories"),
	}
	cmd.RunE = a.Action(func(_ context.Context, _ *cobra.Command, folders []string) (err error) {
		if a.Overlord != "" || a.Context != "" {
			return cli.Usagef("this command reads the overlord's local files; run it as root on the overlord's host")
		}
		if len(folders) == 0 {
			if err := a.findBackupState(&opt); err != nil {
				return err
			}
			if folders, err = backuparchive.FindFolders(opt); err != nil {
				return err
			}
		}

		archives, err := backuparchive.FindArchives(folders)
		if err != nil {
			return err
		}
		head := []string{"FILE", "TIME", "SIZE", "ENCRYPTED"}
		return cli.List(a.App, "archives", archives, head, func(f backuparchive.Found) []string {
			encrypted := map[bool]string{true: "yes", false: "no"}[f.Encrypted]
			return []string{f.File, phrase.StampOf(&f.Time), ui.ShortSize(uint64(f.Size)), encrypted}
		})
	})
	cmd.Flags().StringVar(&opt.Config, "config", "",
		"configuration `FILE` (default: the one that the overlord last started with)")
	return cmd
}
