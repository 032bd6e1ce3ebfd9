package process

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"dominion/internal/sys/process/processtest"
	"dominion/internal/testing/fleettest/wait"
)

// withoutCgroups is the runner of a machine that has no cgroups.
var withoutCgroups = Runner{Grace: 50 * time.Millisecond, Cancel: 50 * time.Millisecond, Idle: 20 * time.Millisecond}

func openTrackerIn(t *testing.T, dir string) *Tracker {
	t.Helper()
	root, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	tracker, err := OpenTracker(root, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(tracker.Close)
	return tracker
}

// startTracked runs a script until stop, and returns when it has n processes that run "sleep NAP".
func startTracked(t *testing.T, tracker *Tracker, script string, n int) (sleeping func() []int, stop func()) {
	t.Helper()
	seconds, sleeping := processtest.Nap(t)
	ctx, cancel := context.WithCancel(WithTracker(t.Context(), tracker))
	var running sync.WaitGroup
	running.Go(func() {
		_, _ = withoutCgroups.Run(ctx, Tool(nil, "/bin/sh", "-c", strings.ReplaceAll(script, "NAP", seconds)))
	})
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	wait.Until(t, "all sleep", func() bool { return len(sleeping()) == n })
	return sleeping, stop
}

func TestNextTrackerKillsOnlyWhatItsOwnFileListsForThisBoot(t *testing.T) {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		t.Skipf("SKIPPED: it needs Linux: %v", err)
	}
	for _, test := range []struct {
		name     string
		isCopy   bool
		old, new string
		left     int
	}{
		{name: "the same file"},
		{name: "a copy", isCopy: true, left: 2},
		{name: "another boot", old: string(boot[:36]), new: "another", left: 2},
		{name: "a damaged file", old: "}}}", left: 2},
	} {
		t.Run(test.name, func(t *testing.T) {
			dir := t.TempDir()
			first := openTrackerIn(t, dir)
			sleeping, _ := startTracked(t, first, "setsid sleep NAP & exec sleep NAP", 2)
			var content []byte
			wait.Until(t, "the leader is listed", func() bool {
				content, _ = os.ReadFile(filepath.Join(dir, FileRunning.Name))
				return bytes.Contains(content, []byte(`"pid"`))
			})
			first.Close()

			if test.isCopy {
				dir = t.TempDir()
			}
			content = bytes.Replace(content, []byte(test.old), []byte(test.new), 1)
			if err := os.WriteFile(filepath.Join(dir, FileRunning.Name), content, 0o600); err != nil {
				t.Fatal(err)
			}
			openTrackerIn(t, dir)
			if got := sleeping(); len(got) != test.left {
				t.Errorf("the processes %v sleep; want %d", got, test.left)
			}
		})
	}
}

func TestStopWithoutCgroupKillsOtherSessions(t *testing.T) {
	needProc(t)
	sleeping, stop := startTracked(t, openTrackerIn(t, t.TempDir()), "(setsid sleep NAP &); sleep NAP", 2)
	stop()
	if left := sleeping(); len(left) > 0 {
		t.Errorf("the processes %v still sleep", left)
	}
}

func TestEndedProgramsAreNotTracked(t *testing.T) {
	tracker := openTrackerIn(t, t.TempDir())
	for _, file := range []string{"/bin/sh", "/no/such/program"} {
		_, _ = System.Run(WithTracker(t.Context(), tracker), Tool(nil, file))
		if left := tracker.running.Programs; len(left) > 0 {
			t.Errorf("after %s the tracker has %v", file, left)
		}
	}
}

func TestNextTrackerSparesDetachedPrograms(t *testing.T) {
	needProc(t)
	dir := t.TempDir()
	first := openTrackerIn(t, dir)
	seconds, sleeping := processtest.Nap(t)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		_, _ = Detached(WithTracker(t.Context(), first), Tool(nil, "/bin/sh", "-c", "exec sleep "+seconds))
	})
	wait.Until(t, "it sleeps", func() bool { return len(sleeping()) == 1 })

	openTrackerIn(t, dir)
	if len(sleeping()) != 1 {
		t.Error("the detached program is gone")
	}
}

func needProc(t *testing.T) {
	t.Helper()
	if _, err := os.Stat("/proc/self"); err != nil {
		t.Skipf("SKIPPED: it needs Linux: %v", err)
	}
}
