package host

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/deploy/setup"
	"dominion/internal/front/ui"
	"dominion/internal/overlord/server/backuparchive"
	"dominion/internal/overlord/server/backupstatus"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/store"
	"dominion/internal/store/pgurl"
	"dominion/internal/text/errkind"
	"dominion/internal/text/shellword"
)

// restoreDoc is the JSON outcome of restore.
type restoreDoc struct {
	Backup      backuparchive.Summary    `json:"backup"`
	State       string                   `json:"state"`
	Config      string                   `json:"config"`
	Store       string                   `json:"store,omitempty"` // It is empty for SQLite.
	StoreKept   bool                     `json:"store_kept"`
	Aside       string                   `json:"aside,omitempty"`
	AsideSchema string                   `json:"aside_schema,omitempty"`
	Missing     []backuparchive.Omission `json:"missing,omitempty"`
	Started     bool                     `json:"started"`
	Start       string                   `json:"start,omitempty"` // This command starts the overlord.
	Next        string                   `json:"next,omitempty"`  // It is the command that follows once it runs.
}

func (a *app) restoreCmd() *cobra.Command {
	var opt backuparchive.RestoreOptions
	var identities []string
	var noStart bool
	cmd := &cobra.Command{
		Use: "restore FILE", Short: "Restore an overlord from an archive, and start it",
		Long: `Restore puts back what dominion backup has saved, and starts the service and the
daily backup. A new host needs only the Dominion package, and the address at
which the machines look for their overlord. The overlord keeps its name. If FILE
is -, the archive comes from standard input.

Restore checks the whole archive first. It replaces existing data only if you
use --replace or --replace-store, and then it moves the old files or tables
aside. If it is interrupted, run it again.

The restored overlord is on hold: it suspends its unfinished jobs and its
tokens, and serves only root on its host. The next step is: dominion recover

If you choose another directory with --state, the configuration is written into
that directory, and no service is started.

Restore only archives that you trust, because the hooks in an archive run as
root.`,
		Example: `  # Restore on an empty host
  sudo dominion restore dominion.tar.gz
  # Go back to a backup on the same host
  sudo dominion restore dominion.tar.gz --replace
  # Restore one host of several, and leave their database as it is
  sudo dominion restore dominion.tar.gz --keep-store
  # Decrypt, and restore into another database
  sudo dominion restore dominion.tar.gz.age --identity key --store postgres://db2/dominion`,
		Args: cli.Args(1, 1, "the archive's file"),
	}
	cmd.RunE = a.Action(func(ctx context.Context, _ *cobra.Command, words []string) (err error) {
		switch {
		case a.Overlord != "" || a.Context != "":
			return cli.Usagef("restore works on this machine only; omit --overlord and --context")
		case opt.Store != "" && !pgurl.IsURL(opt.Store):
			return cli.Usagef("--store: %v", pgurl.CheckURL(opt.Store))
		case opt.SQLite && opt.Store != "":
			return cli.Usagef("--sqlite and --store cannot be used together")
		case opt.KeepStore && opt.ReplaceStore:
			return cli.Usagef("--keep-store and --replace-store cannot be used together")
		}
		bar := a.Bar()
		defer bar.Clear()
		if opt.Archive, err = a.nameArchive(words[0], identities, bar); err != nil {
			return err
		}
		opt.State, opt.Config, opt.Note = absolute(a.DaemonState()), absolute(opt.Config), a.Note
		err = a.restore(ctx, opt, bar, noStart)
		if errors.Is(err, fs.ErrPermission) && os.Geteuid() != 0 {
			return fmt.Errorf("%w; run this with sudo", err)
		}
		return adviseIdentity(err)
	})
	identityFlag(cmd, &identities)
	fl := cmd.Flags()
	fl.BoolVar(&opt.Replace, "replace", false, "restore over the overlord on this host, and move its files aside")
	fl.StringVar(&opt.Store, "store", "",
		"restore into the PostgreSQL database at `URL` (default: the store that was backed up)")
	fl.BoolVar(&opt.SQLite, "sqlite", false, "restore into a SQLite file, even if the store was in PostgreSQL")
	fl.BoolVar(&opt.KeepStore, "keep-store", false,
		"do not change the PostgreSQL database (the default if the archive comes from a standby host)")
	fl.BoolVar(&opt.ReplaceStore, "replace-store", false,
		"restore over the store in PostgreSQL, and move its tables aside")
	fl.StringVar(&opt.Config, "config", "", "write the configuration to `FILE` (default: its original path)")
	fl.BoolVar(&noStart, "no-start", false, "do not start the service")
	return cmd
}

func (a *app) restore(ctx context.Context, opt backuparchive.RestoreOptions, bar *ui.Progress, noStart bool) error {
	r, err := backuparchive.PrepareRestore(ctx, opt)
	if err != nil {
		return err
	}
	defer r.Close()
	bar.Clear()
	service := setup.Service{Unit: "dominion-overlord.service", Did: a.Note, Then: "restart it"}
	managed := r.To.Config == settings.DefaultConfig && setup.HasSystemd() && os.Geteuid() == 0
	err = applyRestore(ctx, r, service, managed)
	bar.Clear()
	if err != nil && r.Begun {
		a.Note("the restore is unfinished, and the overlord will not start; run this again")
	}
	if err != nil {
		return err
	}
	r.Close()
	doc := describeRestore(r)
	if managed && r.Role == backuparchive.RoleSub { // setup may have prepared this host for an overlord without an agent
		if err := service.Unconfine(); err != nil {
			return err
		}
	}
	switch {
	case managed && noStart:
		err = installUnits(ctx, a.Note, service.Unit, backupUnit, backupstatus.Timer)
	case managed:
		err, doc.Started = startRestored(ctx, service, r.To.State), true
	}
	if err != nil {
		return fmt.Errorf("the backup was restored, but setting up the service failed (to continue, run systemctl "+
			"restart dominion-overlord, then %s): %w",
			doc.Next, err)
	}
	return a.showRestore(doc, managed)
}

// applyRestore stops the service if it is managed here, and starts it again if the restore has changed nothing.
func applyRestore(ctx context.Context, r *backuparchive.Restore, service setup.Service, managed bool) error {
	if !managed || service.Property(ctx, "LoadState") != "loaded" {
		return r.Apply(ctx)
	}
	wasUp := strings.HasPrefix(service.Property(ctx, "ActiveState"), "activ") // or activating, after a failed start
	if err := service.Systemctl(ctx, "stop"); err != nil {
		return err
	}
	err := r.Apply(ctx)
	if err != nil && wasUp && !r.Begun {
		err = errors.Join(err, service.Systemctl(context.WithoutCancel(ctx), "start"))
	}
	return err
}

func startRestored(ctx context.Context, service setup.Service, state string) error {
	if err := enableDailyBackup(ctx, service.Did); err != nil {
		return err
	}
	if err := service.FitIn(ctx, service.Did); err != nil {
		return err
	}
	if err := service.Start(ctx, true); err != nil {
		return err
	}
	return service.Await(ctx, func() bool {
		_, err := overlordAt(ctx, state)
		return err == nil || errkind.Is(err, errkind.Standby)
	})
}

const backupUnit = "dominion-backup.service"

// installUnits installs the units that no package has installed.
func installUnits(ctx context.Context, did func(format string, args ...any), units ...string) error {
	for _, unit := range units {
		if err := (setup.Service{Unit: unit, Did: did}).Install(ctx); err != nil {
			return err
		}
	}
	return nil
}

// enableDailyBackup enables and starts the timer.
func enableDailyBackup(ctx context.Context, did func(format string, args ...any)) error {
	if err := installUnits(ctx, did, backupUnit); err != nil {
		return err
	}
	return setup.Service{Unit: backupstatus.Timer, Did: did}.Start(ctx, false)
}

func describeRestore(r *backuparchive.Restore) restoreDoc {
	doc := restoreDoc{
		Backup: r.Summary, State: r.To.State, Config: r.To.Config, Store: r.To.Store, StoreKept: r.To.KeepStore,
		Aside: r.Aside, AsideSchema: r.AsideSchema, Missing: r.Missing, Next: "dominion recover",
	}
	if doc.StoreKept {
		doc.Next = "dominion status"
	}
	if doc.State != settings.DefaultState {
		doc.Next += " --state " + shellword.Quote(doc.State)
	}
	return doc
}

func (a *app) showRestore(doc restoreDoc, managed bool) error {
	switch {
	case doc.Started:
	case managed:
		doc.Start = "systemctl enable --now dominion-overlord " + backupstatus.Timer
	default:
		doc.Start = "dominion overlord --config " + shellword.Quote(doc.Config)
	}
	if p := doc.Backup.AuditProblem; p != "" && !doc.StoreKept {
		a.Note("warning: the audit log was damaged before the backup: %s", p)
	}
	for _, m := range doc.Missing {
		a.Note("warning: %s is missing on this host; %s", m.Path, m.Why)
	}
	if a.Output != cli.OutText {
		return a.Document(doc)
	}
	t := append(ui.Table{{"restored", doc.Backup.File}}, archiveRows(&doc.Backup)...)
	t = append(t, []string{"now in", doc.State + ", " + doc.Config})
	if doc.StoreKept {
		t = append(t, []string{"database", store.NameOf(doc.Store) + " is unchanged"})
	} else if doc.Store != "" {
		t = append(t, []string{"database", store.NameOf(doc.Store)})
	}
	if doc.Aside != "" {
		t = append(t, []string{"old files", doc.Aside})
	}
	if doc.AsideSchema != "" {
		t = append(t, []string{"old tables", "in the schema " + doc.AsideSchema})
	}
	end := "The overlord " + doc.Backup.Name + " runs."
	if !doc.Started {
		end = "No service was started. Start the overlord with:\n\n  " + ui.EscapeLine(doc.Start) + "\n"
	}
	if !doc.StoreKept {
		end += "\nIt is on hold: unfinished jobs and tokens are suspended, and it serves only root on this host."
	}
	return a.Text("%s\n%s\nNext: %s\n", a.FormatPairs(t), end, ui.EscapeLine(doc.Next))
}
