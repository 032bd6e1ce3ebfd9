package prune

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"dominion/call"
	"dominion/internal/trust/pki"
)

func TestOnlyAnOlderCopyThatMeetsADeletionUndoesAnother(t *testing.T) {
	now := time.Now()
	deployment := Copy{Path: "/a/site", Deletes: true, Spare: []string{"/.env", "uploads/"}}
	lateDeployment := Copy{Path: "/a/site", Deletes: true, LateSince: now}
	for name, tt := range map[string]struct {
		one, other Copy
		want       bool
	}{
		"two deployments":         {deployment, deployment, true},
		"a file inside":           {deployment, Copy{Path: "/a/site/x"}, true},
		"a tree around":           {deployment, Copy{Path: "/a"}, true},
		"a neighbour":             {deployment, Copy{Path: "/a/site2", Deletes: true}, false},
		"two without delete":      {Copy{Path: "/a/site"}, Copy{Path: "/a/site"}, false},
		"an excluded file":        {deployment, Copy{Path: "/a/site/.env"}, false},
		"in an excluded folder":   {deployment, Copy{Path: "/a/site/uploads/x", Deletes: true}, false},
		"an excluded name, lower": {deployment, Copy{Path: "/a/site/x/.env"}, true},
		"both are late":           {lateDeployment, lateDeployment, false},
		"one is late":             {lateDeployment, deployment, true},
	} {
		for _, pair := range [][2]Copy{{tt.one, tt.other}, {tt.other, tt.one}} {
			older, newer := pair[0], pair[1]
			older.Job, newer.Job = call.NewJobID(time.Now()), call.NewJobID(time.Now().Add(time.Second))
			older.EndedAt, newer.EndedAt = now, now
			if got := older.wouldUndo(newer, now); got != tt.want {
				t.Errorf("%s: %+v.wouldUndo(%+v) = %t; want %t", name, older, newer, got, tt.want)
			}
			if newer.wouldUndo(older, now) {
				t.Errorf("%s: the newer copy would undo the older one", name)
			}
		}
	}
}

func TestOlderCopyIsRefusedForAMinuteAfterANewerOneEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := WithHistory(t.Context(), new(History))
		older := Copy{Job: call.NewJobID(time.Now()), Path: "/a", Deletes: true}
		end, err := CheckHistory(ctx, Copy{Job: call.NewJobID(time.Now().Add(time.Second)), Path: "/a"})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		end()

		if _, err := CheckHistory(ctx, older); call.CodeOf(err) != call.Failed {
			t.Errorf("after the newer copy, the older gets %v; want a refusal", err)
		}
		time.Sleep(2 * historyLife)
		if _, err := CheckHistory(ctx, older); err != nil {
			t.Errorf("much later, as with --at, the older gets %v", err)
		}
	})
}

func TestOlderCopyIsRefusedAfterARestart(t *testing.T) {
	for _, finishes := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			dir, err := pki.OpenDir(t.TempDir() + "/state")
			if err != nil {
				t.Fatal(err)
			}
			defer dir.Close()
			checkAfterRestart := func(ordered time.Time) (func(), error) {
				history := new(History)
				history.KeepIn(dir, slog.New(slog.DiscardHandler))
				ctx := WithHistory(t.Context(), history)
				return CheckHistory(ctx, Copy{Job: call.NewJobID(ordered), Path: "/a", Deletes: true})
			}

			older := time.Now()
			end, _ := checkAfterRestart(older.Add(time.Second))
			if finishes {
				end()
			}
			if _, err := checkAfterRestart(older); err == nil {
				t.Errorf("the older copy runs; the newer one had finished: %t", finishes)
			}
			time.Sleep(2 * historyLife)
			if _, err := checkAfterRestart(older); finishes && err != nil {
				t.Errorf("much later, as with --at, the older gets %v", err)
			}
		})
	}
}
