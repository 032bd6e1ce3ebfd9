package upgrade

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/deploy/fapolicyd"
	"dominion/internal/sys/fileop"
	"dominion/internal/sys/selinux"
	"dominion/internal/text/release"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/dial"
)

// Files in the directory of a trial.
const (
	filePlan = "plan"     // the trial is pending while it exists
	fileNew  = "dominion" // the kernel names the process after it
)

// Settings are the parts of an agent's configuration that the watchdog needs.
type Settings struct {
	State     string     `json:"state"`     // absolute
	Overlords []string   `json:"overlords"` // host:port
	Proxy     dial.Proxy `json:"proxy,omitzero"`
	Listen    string     `json:"listen"`
	LogFormat string     `json:"log_format"`
	// KnowsRosters is always true. It is part of the answer that other releases read.
	KnowsRosters bool `json:"knows_rosters,omitempty"`
}

// plan is the state of a trial. It survives a reboot.
type plan struct {
	Settings Settings
	Job      string
	From, To string // versions
	// Old is the program that ran, New the one on trial, and Installed the file at the start of the trial.
	Old, New, Installed blob.Digest
	Counted             time.Duration // without a session, while an overlord was active
	Failure             string        // the trial has failed for this reason
}

// Trial is a new program beside the installed one. Only one process has it open at a time.
type Trial struct {
	agent Process
	dir   *pki.Dir
	plan  plan
}

// ErrBusy means that another process has the agent's trial open.
var ErrBusy = errors.New("another upgrade of this agent is in progress")

// lock creates or opens the directory of an agent's trial. It refuses one that others can write.
func lock(agent Process) (*Trial, error) {
	path := agent.trialDir()
	if info, err := os.Lstat(path); err == nil && !info.IsDir() {
		return nil, fmt.Errorf("%s is not a directory", path)
	}
	dir, err := pki.OpenDir(path)
	if err != nil {
		return nil, fmt.Errorf("write beside %s: %w", agent.Program, err)
	}
	if err := dir.Lock(); err != nil {
		dir.Close()
		if errors.Is(err, pki.ErrLocked) {
			err = ErrBusy
		}
		return nil, err
	}
	return &Trial{agent: agent, dir: dir}, nil
}

// Prepare stores the program that fetch writes, and checks its digest and that it accepts the agent's
// configuration. It runs nothing whose digest is wrong. The caller ends the trial with Begin or Discard.
func Prepare(ctx context.Context, agent Process, want blob.Digest, fetch func(io.Writer) error) (*Trial, error) {
	t, err := lock(agent)
	if err != nil {
		return nil, err
	}
	t.plan.New = want
	if err = t.dir.Remove(filePlan); err == nil {
		err = t.storeNew(want, fetch)
	}
	if err == nil {
		err = t.checkNew(ctx)
	}
	if err != nil {
		t.Discard()
		return nil, err
	}
	return t, nil
}

func (t *Trial) path(name string) string { return filepath.Join(t.dir.Path(), name) }

// storeNew writes the new program durably, with the owner, mode and SELinux label of the installed one.
func (t *Trial) storeNew(want blob.Digest, fetch func(io.Writer) error) error {
	installed, err := os.Stat(t.agent.Program)
	if err != nil {
		return err
	}
	if err := t.dir.Remove(fileNew); err != nil {
		return err
	}
	f, err := t.dir.Root().OpenFile(fileNew, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	sum := sha256.New()
	if err := fetch(io.MultiWriter(f, sum)); err != nil {
		return fmt.Errorf("download the new program: %w", err)
	}
	if blob.Digest(sum.Sum(nil)) != want {
		return errors.New("the downloaded program does not match the digest in the order")
	}
	if owner, ok := installed.Sys().(*syscall.Stat_t); ok && os.Geteuid() == 0 {
		err = f.Chown(int(owner.Uid), int(owner.Gid))
	}
	return errors.Join(err, selinux.CopyLabel(t.agent.Program, f), f.Chmod(installed.Mode().Perm()), f.Sync())
}

// fromFile returns a fetch function that copies a file.
func fromFile(path string) func(io.Writer) error {
	return func(to io.Writer) error {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		_, err = io.Copy(to, f)
		return err
	}
}

func (t *Trial) checkNew(ctx context.Context) (err error) {
	t.plan.To, err = askVersion(ctx, t.path(fileNew))
	if errors.Is(err, syscall.EPERM) && fapolicyd.IsRunning() && !fapolicyd.IsListed(t.agent.Program) {
		return fmt.Errorf(`fapolicyd does not let the agent start the new program; run "%s" there to trust the agent`,
			fapolicyd.DescribeStep(t.agent.Program))
	}
	if err != nil {
		return fmt.Errorf("the new program does not run here: %w", err)
	}
	if release.IsUnsupported(t.plan.To) {
		return fmt.Errorf("the new program has version %s, but %s or later is required", t.plan.To, release.Oldest)
	}
	if _, err := settingsOf(ctx, t.agent, t.path(fileNew)); err != nil {
		return fmt.Errorf("the new program rejects the configuration: %w", err)
	}
	return nil
}

// Version returns the version of the new program.
func (t *Trial) Version() string { return t.plan.To }

// askVersion has a program print its version.
func askVersion(ctx context.Context, path string) (string, error) {
	out, err := output(ctx, &exec.Cmd{Path: path, Args: []string{"dominion", StepCommand, "version"}})
	if err == nil && (len(out) == 0 || len(out) > maxWords) {
		err = errors.New("the program did not print a valid version")
	}
	return string(out), err
}

// settingsOf has a program read the agent's configuration.
func settingsOf(ctx context.Context, agent Process, path string) (s Settings, err error) {
	out, err := output(ctx, agent.command(path, ModeCheck))
	if err == nil {
		err = json.Unmarshal(out, &s)
	}
	return s, err
}

// Settings returns what this program makes of the agent's configuration files now. After an error no
// watchdog could bring the agent back.
func (t *Trial) Settings(ctx context.Context) (Settings, error) {
	s, err := settingsOf(ctx, t.agent, Process{PID: os.Getpid()}.proc("exe"))
	if err != nil {
		err = fmt.Errorf("the agent would fail to restart: %w", err)
	}
	return s, err
}

// Begin makes the agent's next start a trial, and closes t. from and old describe the running program.
func (t *Trial) Begin(job call.JobID, s Settings, from string, old blob.Digest) (err error) {
	t.plan.Job, t.plan.Settings, t.plan.From, t.plan.Old = job.String(), s, from, old
	t.plan.Installed, err = digestOf(t.agent.Program)
	if err == nil {
		err = t.save()
	}
	if err == nil {
		t.dir.Close()
	}
	return err
}

func (t *Trial) save() error {
	b, err := json.Marshal(t.plan)
	if err != nil {
		return err
	}
	return cmp.Or(t.dir.WriteFile(filePlan, b), fileop.SyncDir(os.Open, filepath.Dir(t.agent.Program)))
}

func readPlan(agent Process) (p plan, err error) {
	b, err := os.ReadFile(filepath.Join(agent.trialDir(), filePlan))
	if err == nil {
		err = json.Unmarshal(b, &p)
	}
	return p, err
}

// installNew moves the new program into the place of the installed one.
func (t *Trial) installNew() error {
	if err := os.Rename(t.path(fileNew), t.agent.Program); err != nil {
		return err
	}
	_ = fileop.SyncDir(os.Open, filepath.Dir(t.agent.Program)) // at worst, a power cut brings the other program back
	return nil
}

// Discard removes the trial and closes t.
func (t *Trial) Discard() {
	_ = t.dir.Remove(filePlan) // first, so that a crash leaves no plan without its programs
	_ = os.RemoveAll(t.dir.Path())
	t.dir.Close()
}
