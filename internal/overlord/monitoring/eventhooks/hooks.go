// Package eventhooks finds the site's programs in hooks.dir, and runs those of events. The registrar runs the others.
package eventhooks

import (
	"cmp"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"dominion/api/apipb"
	"dominion/internal/machine/notify"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/sys/hook"
	"dominion/internal/wire/enrol"
)

// Keeper runs the hooks for each stored event.
type Keeper struct {
	*core.Core

	// Runner is nil until Prepare has read the configuration.
	Runner *hook.Runner

	events       *eventstore.Keeper
	failed, late prometheus.Counter

	mu       sync.Mutex
	failedAt time.Time // failedAt is zero unless the last run has failed.
}

// New returns a Keeper.
func New(co *core.Core, events *eventstore.Keeper) *Keeper {
	return &Keeper{
		Core: co, events: events,
		failed: co.Counter("dominion_event_hooks_failed_total", "Events for which a hook failed."),
		late: co.Counter("dominion_event_hooks_skipped_total", "Events that were not passed to any hook because "+
			"they waited too long."),
	}
}

// Part adds the hooks of events to the daemon.
func (hk *Keeper) Part() core.Part { return core.Part{Run: hk.Run, Notices: hk.ListNotices} }

// Prepare sets Runner from the configuration, and warns of stray programs.
func (hk *Keeper) Prepare() {
	hk.Runner = hook.New(cmp.Or(hk.Config.Hooks.Dir, hk.Config.Root+hook.DefaultDir), hk.Log)
	hk.Runner.Must = hk.Config.Hooks.Dir != ""
	if state, err := filepath.Abs(hk.Config.State); err == nil {
		hk.Runner.Env = []string{"DOMINION_STATE=" + state} // so that dominion, called by a hook, finds this overlord
	}
	if t := time.Duration(hk.Config.Hooks.Timeout); t > 0 {
		hk.Runner.Timeout = t
	}
	hk.Runner.Skip = func(file string) bool { // Package alerts has queues for the files of dominion alert add.
		if filepath.Dir(file) != hk.Runner.Dir(PointEvent) {
			return false
		}
		_, plain, _ := notify.ReadFile(file) // A file that cannot be read is run, which reports the error.
		return plain
	}
	hk.WarnOfStrays()
}

func hookPoints() []string { return append(enrol.HookPoints(), PointEvent) }

// WarnOfStrays warns of programs that belong to no hook point: they look like checks but never run.
func (hk *Keeper) WarnOfStrays() {
	points := hookPoints()
	files, err := hk.Runner.Strays(points...)
	if err != nil {
		hk.Log.Warn("cannot check the hooks", "error", err)
	}
	if len(files) > 0 {
		hk.Log.Warn("some hook programs never run, because they are not in the directory of a hook point", "programs",
			len(files), "such_as", files[0], "points", points)
	}
}

// ListNotices names the hooks that are set up and never run. A run that failed is only information: many scripts
// skip an event with a status other than 0, and an event about a hook would run that hook again.
func (hk *Keeper) ListNotices() (out []*apipb.Notice) {
	hk.mu.Lock()
	failedAt := hk.failedAt
	hk.mu.Unlock()
	if !failedAt.IsZero() {
		text := "a hook failed for the last event, at " + failedAt.UTC().Format("2006-01-02 15:04 MST") +
			"; the overlord's log has its output"
		out = append(out, &apipb.Notice{Subject: "hooks", Level: apipb.NoticeInfo, Text: text})
	}
	problems := hk.Runner.Problems(hookPoints()...)
	if len(problems) == 0 {
		return out
	}
	text := problems[0]
	if len(problems) > 1 {
		text += fmt.Sprintf(" (and %d more)", len(problems)-1)
	}
	return append(out, &apipb.Notice{Subject: "hooks", Level: apipb.NoticeWarning, Text: text})
}
