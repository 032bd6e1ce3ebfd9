package backuparchive_test

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"
	"github.com/google/go-cmp/cmp"
	"golang.org/x/crypto/ssh"

	"dominion/api/apipb"
	"dominion/internal/overlord"
	"dominion/internal/overlord/server/backuparchive"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/testing/fleettest"
)

const policy = "- {operators: alice, methods: test.ping, targets: \"*\"}\n"

// A host is a folder with all files of an overlord that runs in this process.
type host struct {
	*fleettest.Fleet
	t       *testing.T
	dir     string
	archive string // It lies outside dir.
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, path, text string, mode fs.FileMode) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path, []byte(text), mode))
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("error %v; want %q", err, text)
	}
}

// newHost starts an overlord with a policy, hooks, node scripts and a capsule. more goes into its configuration.
func newHost(t *testing.T, dir, more string) *host {
	t.Helper()
	h := &host{t: t, dir: dir, archive: filepath.Join(t.TempDir(), "backup.tar.gz")}
	const config = "state: DIR/state\npolicy: DIR/etc/rights.yaml\n" +
		"hooks: {dir: DIR/hooks}\ngroups: {dir: DIR/groups}\nmodules_dir: DIR/modules\n"
	write(t, dir+"/etc/overlord.yaml", strings.ReplaceAll(config, "DIR", dir)+more, 0o644)
	write(t, dir+"/etc/rights.yaml", policy, 0o640)
	write(t, dir+"/groups/rack", "#!/opt/no/python -u\n", 0o755)
	write(t, dir+"/modules/uptime", "#!/bin/sh\n", 0o755)
	write(t, dir+"/hooks/sign/pre/10-check", "#!/bin/sh\n", 0o755)
	must(t, os.Symlink("/bin/true", dir+"/hooks/sign/pre/20-link"))
	write(t, dir+"/state/perceus/nodescripts/init/all/10-disk", "#!/bin/sh\n", 0o755)
	write(t, dir+"/state/perceus/vnfs/debian/rootfs.tar.gz", "capsule", 0o644)
	h.start()
	h.setGroup("before")
	return h
}

func (h *host) config() settings.Config {
	h.t.Helper()
	cfg, err := settings.LoadConfig(h.dir + "/etc/overlord.yaml")
	must(h.t, err)
	cfg.File = h.dir + "/etc/overlord.yaml"
	return cfg
}

func (h *host) start() { h.Fleet = fleettest.Start(h.t, h.config()) }

func (h *host) setGroup(name string) {
	h.t.Helper()
	_, err := h.Conn.Fleet.SetGroup(h.t.Context(),
		&apipb.SetGroupRequest{Name: name, Members: "web1"})
	must(h.t, err)
}

// wantGroups checks which state the running overlord has.
func (h *host) wantGroups(want ...string) {
	h.t.Helper()
	resp, err := h.Conn.Fleet.Groups(h.t.Context(), &apipb.GroupsRequest{})
	must(h.t, err)
	var got []string
	for _, g := range resp.Groups {
		got = append(got, g.Name)
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		h.t.Fatalf("groups %q; want %q", got, want)
	}
}

func quiet(int64, int64, string) {}

func (h *host) backUp(opt backuparchive.Options) (*backuparchive.Made, error) {
	opt.State, opt.Progress, opt.Note = h.State, quiet, h.t.Logf
	opt.Root = h.Settings().Root
	return backuparchive.Make(h.t.Context(), opt)
}

func (h *host) mustBackUp() *backuparchive.Made {
	h.t.Helper()
	made, err := h.backUp(backuparchive.Options{File: h.archive})
	must(h.t, err)
	return made
}

func (h *host) restoreWith(ctx context.Context, opt backuparchive.RestoreOptions) (*backuparchive.Restore, error) {
	opt.File, opt.Note = h.archive, h.t.Logf
	if opt.Progress == nil {
		opt.Progress = quiet
	}
	r, err := backuparchive.PrepareRestore(ctx, opt)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return r, r.Apply(ctx)
}

func (h *host) restore(opt backuparchive.RestoreOptions) error {
	_, err := h.restoreWith(h.t.Context(), opt)
	return err
}

// files returns mode and content of everything on the host.
func (h *host) files() map[string]string {
	all := make(map[string]string)
	filepath.WalkDir(h.dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil {
			info, _ := d.Info()
			text, notLink := os.Readlink(path)
			if notLink != nil {
				b, _ := os.ReadFile(path)
				text = string(b)
			}
			all[strings.TrimPrefix(path, h.dir)] = fmt.Sprint(info.Mode(), " ", text)
		}
		return nil
	})
	return all
}

func (h *host) wantUnchanged(before map[string]string) {
	h.t.Helper()
	if diff := cmp.Diff(before, h.files()); diff != "" {
		h.t.Fatalf("the host has changed:\n%.2000s", diff)
	}
}

func TestRestoreReplacesOnlyOnRequest(t *testing.T) {
	t.Parallel()
	h := newHost(t, t.TempDir(), "")
	write(t, h.State+"/revocations", "old list", 0o600)
	h.mustBackUp()
	h.setGroup("later")
	wantError(t, h.restore(backuparchive.RestoreOptions{Replace: true}), "is running")
	h.wantGroups("before", "later")
	h.Down()
	kept := []string{"/state/revocations", "/state/store.mark", "/state/minion/journal/journal", "/hooks/sign/pre/new"}
	for _, name := range append(kept, "/etc/rights.yaml") {
		write(t, h.dir+name, "newer", 0o600)
	}
	before := h.files()
	wantError(t, h.restore(backuparchive.RestoreOptions{}), "already contains an overlord's state")
	wantError(t, h.restore(backuparchive.RestoreOptions{State: h.dir + "/other/state"}),
		"different versions of "+h.dir+"/etc/rights.yaml")
	whole, _ := os.ReadFile(h.archive)
	write(t, h.archive, string(whole[:len(whole)-1]), 0o600)
	wantError(t, h.restore(backuparchive.RestoreOptions{Replace: true}), "truncated")
	h.wantUnchanged(before)

	write(t, h.archive, string(whole), 0o600)
	r, err := h.restoreWith(t.Context(), backuparchive.RestoreOptions{Replace: true})
	must(t, err)
	after, aside := h.files(), strings.TrimPrefix(r.Aside, h.dir)
	for _, name := range append(kept, "/state/perceus/vnfs/debian/rootfs.tar.gz") {
		if after[name] != before[name] {
			t.Errorf("%s is %q; want it kept", name, after[name])
		}
	}
	for old, now := range map[string]string{
		"/state/store.db": "/store.db", "/state/ca/root.key": "/ca/root.key",
		"/etc/rights.yaml": "/files" + h.dir + "/etc/rights.yaml",
	} {
		if after[aside+now] != before[old] {
			t.Errorf("%s is not in %s", old, aside)
		}
	}
	if !strings.HasSuffix(after["/etc/rights.yaml"], policy) {
		t.Errorf("the policy is %q", after["/etc/rights.yaml"])
	}
}

func TestUnstoredStopsAreInNoArchiveAndOutlastARestore(t *testing.T) {
	t.Parallel()
	h := newHost(t, t.TempDir(), "")
	write(t, h.State+"/stops", "older", 0o600)
	h.mustBackUp()
	h.Down()

	write(t, h.State+"/stops", "newer", 0o600)
	must(t, h.restore(backuparchive.RestoreOptions{Replace: true}))
	if got := h.files()["/state/stops"]; !strings.HasSuffix(got, "newer") {
		t.Errorf("after a restore in place the stops are %q; want them kept", got)
	}

	must(t, os.RemoveAll(h.State))
	must(t, h.restore(backuparchive.RestoreOptions{}))
	if fleettest.Exists(h.State + "/stops") {
		t.Error("the archive has the stops")
	}
}

func TestAnotherFleetMovesAsideAsAWhole(t *testing.T) {
	t.Parallel()
	h := newHost(t, t.TempDir(), "")
	h.mustBackUp()
	other := fleettest.Start(t, fleettest.Config())
	other.Down()
	write(t, other.State+"/revocations", "of another root key", 0o600)
	write(t, other.State+"/stops", "[]", 0o600)
	r, err := h.restoreWith(t.Context(), backuparchive.RestoreOptions{State: other.State, Replace: true})
	must(t, err)
	if fleettest.Exists(other.State+"/revocations") || !fleettest.Exists(r.Aside+"/revocations") {
		t.Error("the other fleet's revocations were kept")
	}
	if fleettest.Exists(other.State + "/stops") {
		t.Error("the other fleet's stops were kept")
	}
	cfg, err := settings.LoadConfig(other.State + "/overlord.yaml")
	if err != nil || cfg.State != other.State || cfg.Policy != h.config().Policy {
		t.Errorf("the configuration in the new state directory has state %q and policy %q, %v", cfg.State, cfg.Policy,
			err)
	}
}

// The restore is interrupted after each of its steps in turn, on an empty host and over an overlord.
func TestInterruptedRestoreStartsNothingAndCanBeRepeated(t *testing.T) {
	t.Parallel()
	for _, over := range []bool{false, true} {
		h := newHost(t, t.TempDir(), "")
		h.mustBackUp()
		h.Down()
		cfg, old := h.config(), h.files()["/state/store.db"]
		if cfg.Listen = "127.0.0.1:0"; !over {
			must(t, os.RemoveAll(h.dir))
		}
		steps := 1
		for ; ; steps++ {
			ctx, stop := context.WithCancel(t.Context())
			left := steps
			opt := backuparchive.RestoreOptions{Replace: over && steps == 1}
			opt.Progress = func(_, _ int64, what string) {
				if strings.HasPrefix(what, "files ") {
					if left--; left == 0 {
						stop()
					}
				}
			}
			_, err := h.restoreWith(ctx, opt)
			if stop(); err == nil {
				break
			}
			if !errors.Is(err, context.Canceled) {
				t.Fatal(err)
			}
			ctx, stop = context.WithCancel(t.Context())
			cfg.Ready = func(string) { stop() }
			wantError(t, overlord.Run(ctx, cfg, slog.New(slog.DiscardHandler)), "was interrupted")
			stop()
		}
		stores, _ := filepath.Glob(h.State + "/replaced-*/store.db")
		if steps < 10 || over && h.files()[strings.TrimPrefix(stores[0], h.dir)] != old {
			t.Errorf("after %d interruptions the old store is not the first of %q", steps, stores)
		}
		h.start()
		h.wantGroups("before")
	}
}

func TestKeysAndStoreMustBelongTogether(t *testing.T) {
	t.Parallel()
	h, other := newHost(t, t.TempDir(), ""), newHost(t, t.TempDir(), "")
	other.Down()
	for name, want := range map[string]string{
		"ca/root.key": "ca/root.key does not match the certificate ca/root.crt",
		"ca/root.crt": "was not signed by the root key",
		"log.key":     "audit log fails verification",
		"store.db":    "audit log fails verification",
		"checkpoint":  "audit log fails verification",
	} {
		h.mustBackUp()
		backuparchive.Repack(t, h.archive, "state/"+name, other.State+"/"+name)
		_, err := backuparchive.Verify(t.Context(), backuparchive.Archive{File: h.archive, Progress: quiet}, t.TempDir())
		wantError(t, err, want)
	}
}

func TestEncryptedArchiveNeedsItsKey(t *testing.T) {
	t.Parallel()
	h, keys := newHost(t, t.TempDir(), ""), t.TempDir()
	ours, _ := age.GenerateX25519Identity()
	other, _ := age.GenerateX25519Identity()
	public, private, _ := ed25519.GenerateKey(rand.Reader)
	sshPublic, _ := ssh.NewPublicKey(public)
	block, err := ssh.MarshalPrivateKeyWithPassphrase(private, "", []byte("phrase"))
	must(t, err)
	for name, text := range map[string]string{
		"age": ours.String(), "other": other.String(), "ssh": string(pem.EncodeToMemory(block)),
		"ssh.pub": "# alice\n" + string(ssh.MarshalAuthorizedKey(sshPublic)),
	} {
		write(t, keys+"/"+name, text, 0o600)
	}
	for _, secret := range []string{ours.String(), keys + "/age", keys + "/ssh"} {
		if _, err := backuparchive.ParseRecipients([]string{secret}); err == nil ||
			strings.Contains(err.Error(), "AGE-SECRET") {
			t.Errorf("a private key as a recipient: %v", err)
		}
	}
	to, err := backuparchive.ParseRecipients([]string{ours.Recipient().String(), keys + "/ssh.pub"})
	must(t, err)
	_, err = h.backUp(backuparchive.Options{File: h.archive, Recipients: to})
	must(t, err)
	verify := func(files ...string) error {
		ids, err := backuparchive.ReadIdentities(files, func(string) ([]byte, error) { return []byte("phrase"), nil })
		must(t, err)
		archive := backuparchive.Archive{File: h.archive, Identities: ids, Progress: quiet}
		_, err = backuparchive.Verify(t.Context(), archive, t.TempDir())
		return err
	}
	must(t, verify(keys+"/age"))
	must(t, verify(keys+"/other", keys+"/ssh"))
	wantError(t, verify(), "the backup is encrypted")
	wantError(t, verify(keys+"/other"), "none of the specified keys")
	whole, _ := os.ReadFile(h.archive)
	write(t, h.archive, string(whole[:len(whole)-1]), 0o600)
	wantError(t, verify(keys+"/age"), "not a valid backup")
}

func TestDailyBackupRemovesOnlyItsOwn(t *testing.T) {
	t.Parallel()
	folder := filepath.Join(t.TempDir(), "daily")
	h := newHost(t, t.TempDir(), "backup: {dir: "+folder+"}\n")
	first, err := h.backUp(backuparchive.Options{})
	must(t, err)
	prefix, _, _ := strings.Cut(filepath.Base(first.File), first.Time.Format("20060102T"))
	must(t, os.Remove(first.File))
	want := []string{
		"mine.tar.gz", "overlord-00000000-19990101T000000Z.tar.gz", prefix + "19990101T000000Z.tar.gz.keep",
	}
	for day := 1; day <= 9; day++ { // they lie ahead, as after a wrong clock
		name := fmt.Sprintf("%s2999010%dT000000Z.tar.gz", prefix, day)
		if write(t, folder+"/"+name, "", 0o600); day > 3 {
			want = append(want, name)
		}
	}
	for _, name := range want {
		write(t, folder+"/"+name, "", 0o600)
	}
	made, err := h.backUp(backuparchive.Options{})
	must(t, err)
	want = append(want, filepath.Base(made.File))
	slices.Sort(want)
	if got, _ := fs.Glob(os.DirFS(folder), "*"); !slices.Equal(got, want) {
		t.Errorf("the folder has\n%q; want\n%q", got, want)
	}
}

func TestTrialRestoreRevivesNoHookOfTheLiveOverlord(t *testing.T) {
	t.Parallel()
	h := newHost(t, t.TempDir(), "")
	h.mustBackUp()
	hook := h.dir + "/hooks/sign/pre/10-check"
	must(t, os.Remove(hook))

	wantError(t, h.restore(backuparchive.RestoreOptions{State: filepath.Join(t.TempDir(), "trial")}), "it recreates "+
		hook)
	if _, err := os.Stat(hook); err == nil {
		t.Error("the hook is back")
	}
}
