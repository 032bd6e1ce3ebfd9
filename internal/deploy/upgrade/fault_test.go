package upgrade

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// obstruct puts a folder that cannot be removed in the place of a file.
func obstruct(t *testing.T, path string) {
	t.Helper()
	must(t, errors.Join(os.RemoveAll(path), os.MkdirAll(filepath.Join(path, "full"), 0o700)))
}

func TestPrepareNamesTheFileThatIsInItsWay(t *testing.T) {
	for want, change := range map[string]func(agent Process){
		"write beside": func(a Process) {
			must(t, errors.Join(os.Mkdir(a.trialDir(), 0o700), os.Chmod(a.trialDir(), 0o777)))
		},
		"stat ":                     func(a Process) { must(t, os.Remove(a.Program)) },
		"/dominion: removeat":       func(a Process) { obstruct(t, filepath.Join(a.trialDir(), fileNew)) },
		"/plan: removeat":           func(a Process) { obstruct(t, filepath.Join(a.trialDir(), filePlan)) },
		"lock state directory":      func(a Process) { obstruct(t, filepath.Join(a.trialDir(), "lock")) },
		"no such file or directory": func(a Process) { must(t, os.Remove(filepath.Join(a.Dir, "new"))) },
	} {
		agent := installAgent(t)
		write(t, agent.Dir, "new", onTrial(":"))
		change(agent)
		_, err := Prepare(t.Context(), agent, sumOf(onTrial(":")), fromFile(filepath.Join(agent.Dir, "new")))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Prepare = %v; want %q", err, want)
		}
	}
}

func TestTrialHoldsItsLockUntilItBegins(t *testing.T) {
	agent := installAgent(t)
	trial, err := lock(agent)
	must(t, err)
	defer trial.Discard()
	must(t, os.Remove(agent.Program))
	if err := trial.Begin([16]byte{1}, Settings{}, "v1", sumOf(oldProgram)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Begin without an installed program = %v", err)
	}
	if _, err := lock(agent); !errors.Is(err, ErrBusy) {
		t.Errorf("lock = %v; want %v", err, ErrBusy)
	}
	if _, err := readPlan(agent); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("readPlan = %v; want no plan", err)
	}
}

func TestProgramThatCannotStartCountsAsACrash(t *testing.T) {
	agent := installAgent(t)
	beginTrial(t, agent, onTrial(reportsSession))
	w := openWatchdog(t, agent)
	defer w.Discard()
	must(t, os.Chmod(w.path(fileNew), 0o600))
	if err := w.runOnce(t.Context()); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("runOnce = %v; want %v", err, fs.ErrPermission)
	}
}

func TestProgramThatCannotBeInstalledHasFailed(t *testing.T) {
	agent := installAgent(t)
	beginTrial(t, agent, onTrial(`rm "$0"; `+reportsSession))
	w := openWatchdog(t, agent)
	defer w.Discard()
	if err := w.decide(t.Context()); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("decide = %v; want %v", err, fs.ErrNotExist)
	}
	wantInstalled(t, agent, oldProgram)
}

func TestOldProgramStaysThoughNothingCanBeRecorded(t *testing.T) {
	agent := installAgent(t)
	beginTrial(t, agent, onTrial(":"))
	w, log := openWatchdog(t, agent), new(strings.Builder)
	w.log = slog.New(slog.NewTextHandler(log, nil))
	obstruct(t, w.path(filePlan))
	must(t, os.Chmod(agent.Dir, 0o777))
	w.finish(errNoSession)
	wantInstalled(t, agent, oldProgram)
	for _, want := range []string{"cannot save the state of the upgrade", "cannot save the result of the upgrade"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("the log lacks %q:\n%s", want, log)
		}
	}
}

func TestDamagedOutcomeCountsAsNone(t *testing.T) {
	t.Parallel()
	state := t.TempDir()
	write(t, state, FileOutcome.Name, `{"job": "a", "from": 1}`)
	if o := LastOutcome(state); o != (Outcome{}) {
		t.Errorf("LastOutcome = %+v; want none", o)
	}
}

func TestCopyNeedsItsSourceAndItsFolder(t *testing.T) {
	t.Parallel()
	dir := folder(t, map[string]string{"program": "amd64"})
	missing := filepath.Join(dir, "missing")
	for to, from := range map[string]string{missing: filepath.Join(dir, "program"), dir: missing} {
		if _, err := CopyTo(to, from); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("CopyTo(%s, %s) = %v; want %v", to, from, err, fs.ErrNotExist)
		}
	}
}

func TestSecondPackageIsRefused(t *testing.T) {
	t.Parallel()
	p, dir := Programs{}, folder(t, map[string]string{"dominion": "amd64"})
	must(t, p.Add(dir))
	if err := p.Add(dir); err == nil || !strings.Contains(err.Error(), "already specified as the program for amd64") {
		t.Errorf("Add = %v; want it refused", err)
	}
}

func TestRunningProgramIsItsOwnWhateverItsName(t *testing.T) {
	t.Parallel()
	dir := folder(t, map[string]string{"dominion": "amd64 v2", "renamed": "amd64, compressed"})
	own, outdated := OwnPrograms(filepath.Join(dir, "renamed"), "v2")
	if filepath.Base(own["amd64"]) != "renamed" || len(outdated) > 0 {
		t.Errorf("OwnPrograms = %v, %v; want the running program", own, outdated)
	}
}
